"""Decide which storage systems on the machines need an answer for data that has no bound volume. No I/O.

For example, a Ceph that serves only buckets has no PersistentVolume, yet a rollout would wipe its disks. If
rollout.yaml says nothing about such a system, the user gets a `StorageQuestion` about the system itself, and answers
it with a `storage` entry or a line under `volumes`.
"""

from collections.abc import Collection, Iterable

from guards.shared.preconditions import is_waived
from guards.shared.storage import StorageKind
from guards.storage.unguarded.drivers import CephLocations, StorageBackend, identify_backend
from guards.storage.unguarded.model import BoundVolume, StorageQuestion
from guards.storage.unguarded.policy import UNGUARDED_RULE, VolumePolicy, VolumeSelector
from guards.storage.volumes import VolumeSource


def find_system_questions(
    systems: Iterable[StorageBackend],
    volumes: Collection[BoundVolume],
    volume_questions: Iterable[StorageQuestion],
    policy: VolumePolicy,
) -> list[StorageQuestion]:
    """Return the questions about these systems, which have no entry. `volume_questions` are those about the volumes."""
    systems_in_question = set()
    for question in volume_questions:
        # A question about a system's volumes already proposes its entry, so a second question is not needed. One about
        # node-local volumes does not count, because a run drops it unless their machines are to be replaced.
        if not question.is_node_local and not is_waived(policy.waivers, UNGUARDED_RULE, question.waiver_name):
            systems_in_question.add(question.backend.system_name)

    questions = []
    for backend in systems:
        drivers = {bound.backend.driver for bound in volumes if bound.backend.system_name == backend.system_name}
        if backend.system_name not in systems_in_question and not _is_answered(backend, drivers, policy):
            questions.append(
                StorageQuestion(selector=VolumeSelector(driver=backend.driver), backend=backend, volumes=())
            )
    return questions


def _is_answered(backend: StorageBackend, drivers_in_use: Collection[str], policy: VolumePolicy) -> bool:
    """Return whether the system's data is covered by a line of `volumes`, or by the questions about its volumes."""
    # Ceph can also serve objects and other clusters, so giving up its volumes does not give up all its data.
    has_only_volumes = backend.storage_kind is not StorageKind.ROOK
    if has_only_volumes and drivers_in_use:
        return True  # all its data is in volumes, which `decision` examines

    for line in policy.declarations:
        if not line.driver or line.storage_class is not None:
            continue
        line_backend = identify_backend(VolumeSource(driver=line.driver), frozenset(), CephLocations())
        selects_system = line.driver in drivers_in_use or line_backend.system_name == backend.system_name
        covers_all_data = line.check in policy.cluster_check_names or (has_only_volumes and line.data)
        if selects_system and covers_all_data:
            return True
    return False
