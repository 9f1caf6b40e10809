"""Decide which data rollout.yaml does not account for, and whether that blocks a run. No I/O.

A *declaration* is a line in rollout.yaml that selects volumes by driver, by StorageClass or by both:

    volumes:
      - {driver: nfs, data: external}
      - {storageClass: scratch, data: disposable}
      - {driver: io.openebs.csi-mayastor, check: mayastor}

Volumes that lack one are grouped into *questions*, each of which the user can answer with one more declaration. A
question either holds (blocks) the whole run or is a warning. A node-local volume, which has `node_names`, can also hold
its own machine.

Data need not have a volume. A Ceph that serves only buckets has no PersistentVolume, yet a rollout would wipe its
disks. The user then gets a question about the system itself, and answers it with a `storage` entry or a declaration.
"""

from collections.abc import Collection, Iterable, Mapping, Set
from dataclasses import replace
from typing import NamedTuple

from guards.shared.preconditions import is_waived
from guards.shared.storage import Data, StorageKind, VolumeDeclaration
from guards.storage.unguarded.drivers import (
    NFS_IN_CLUSTER,
    CephLocations,
    DataLocation,
    Replicas,
    StorageBackend,
    identify_backend,
)
from guards.storage.unguarded.model import BoundVolume, StorageQuestion, UnguardedVolumes
from guards.storage.unguarded.policy import UNGUARDED_RULE, VolumePolicy, VolumeSelector
from guards.storage.volumes import VolumeSource

_EVERY_POOL = ""  # the `pool` of a check that is not limited to one pool


class _QuestionKey(NamedTuple):
    """The properties that volumes must share to belong to the same question."""

    selector: VolumeSelector
    namespace: str
    is_on_existing_node: bool
    is_single_replica: bool
    is_retained: bool
    is_count_unknown: bool


def classify_volumes(volumes: Iterable[BoundVolume], policy: VolumePolicy, covered: Set[str]) -> UnguardedVolumes:
    """Group the unguarded volumes into questions, and list the node-local ones that hold their machine.

    `covered` has the claims whose node-local volumes a `storage` entry looks after.
    """
    declarations = policy.declarations_by_selector
    candidates = _volumes_to_classify(volumes, policy, covered)
    groups: dict[_QuestionKey, list[BoundVolume]] = {}
    holding_their_machine = []
    disposable = []

    for bound in candidates:
        declaration = _declaration_for(bound, declarations, policy)
        if bound.node_names and not _releases_its_machine(bound, declaration):
            holding_their_machine.append(bound)
        is_disposable = declaration is not None and declaration.data is Data.DISPOSABLE
        if policy.compares_workloads and bound.node_names and is_disposable and not bound.volume.is_retained:
            disposable.append(bound)

        if _needs_an_answer(bound, declaration, policy):
            groups.setdefault(_question_key(bound, declaration), []).append(bound)

    questions = _build_questions(groups, _volumes_by_selector(candidates, declarations))
    return UnguardedVolumes(questions, tuple(holding_their_machine), tuple(disposable))


def holds_rollout(question: StorageQuestion, policy: VolumePolicy, pools: Iterable[str]) -> bool:
    """Return whether the question holds a rollout of the pools with these keys. Otherwise it is a warning."""
    if policy.guards_all_volumes:
        return True
    if not policy.guards_local_volumes:
        return False
    if question.is_single_replica:
        return True
    if question.backend.data_location is not DataLocation.MACHINES:
        return False
    if any(bound.replicas is not Replicas.SEVERAL for bound in question.volumes):
        return True  # a storage system's check passes until a single replica is wiped

    # A config without `volumes` does not say which check protects which volumes, so any check is accepted if all
    # the pools have one.
    checked_pools = {check.pool for check in policy.user_checks}
    if _EVERY_POOL in checked_pools:
        return False
    return not checked_pools.issuperset(pools)


def _volumes_to_classify(volumes: Iterable[BoundVolume], policy: VolumePolicy, covered: Set[str]) -> list[BoundVolume]:
    """Return the volumes in the order of their claims, without the external and the covered ones."""
    candidates = []
    for bound in sorted(volumes, key=lambda bound: bound.key):
        if bound.volume.is_retained:  # a covered claim of that name is another one
            is_covered = policy.has_storage_entry(bound.backend.system_name)
        else:
            is_covered = bool(bound.node_names) and bound.key in covered
        if bound.backend.data_location is DataLocation.EXTERNAL or is_covered:
            continue
        candidates.append(bound)
    return candidates


def _needs_an_answer(bound: BoundVolume, declaration: VolumeDeclaration | None, policy: VolumePolicy) -> bool:
    """Return whether the volume belongs in a question to the user.

    A storage entry or a waiver settles the matter. A node-local volume normally holds only its own machine, unless the
    policy guards all volumes or its data may have moved to other Nodes. Any other volume needs a declaration. Even with
    one, an unprotected single replica is asked about if it is on no existing Node whose machine could be held.
    """
    if policy.has_storage_entry(bound.backend.system_name) or policy.waives_claim(bound.key):
        return False
    if bound.node_names:
        may_have_moved = bound.backend.is_known_to_replicate and not bound.is_on_existing_node
        if not (policy.guards_all_volumes or may_have_moved):
            return False  # it holds only its machine
        if is_waived(policy.waivers, "local-volume", bound.key):
            return False  # it may be lost
        if bound.volume.is_retained and not (bound.is_on_existing_node or may_have_moved):
            return False  # it is left over from an earlier machine, or holds the one that has lost its Node
    if declaration is None:
        return True
    return _is_unprotected_single_replica(bound, declaration) and not bound.is_on_existing_node


def _volumes_by_selector(
    volumes: Iterable[BoundVolume], declarations: Mapping[VolumeSelector, VolumeDeclaration]
) -> dict[VolumeSelector, list[BoundVolume]]:
    """Return the volumes to which a declaration with each selector would apply."""
    volumes_by_selector: dict[VolumeSelector, list[BoundVolume]] = {}
    for bound in volumes:
        for selector in _deciding_selectors(bound, declarations):
            volumes_by_selector.setdefault(selector, []).append(bound)
    return volumes_by_selector


def _question_key(bound: BoundVolume, declaration: VolumeDeclaration | None) -> _QuestionKey:
    is_single_replica = _is_unprotected_single_replica(bound, declaration)
    selector = bound.class_selector if is_single_replica else _proposed_selector(bound)
    return _QuestionKey(
        selector=selector,
        namespace=bound.backend.namespace,
        is_on_existing_node=bound.is_on_existing_node,
        is_single_replica=is_single_replica,
        is_retained=bound.volume.is_retained and selector.storage_class is not None,
        is_count_unknown=is_single_replica and bound.replicas is Replicas.UNKNOWN,
    )


def _build_questions(
    groups: Mapping[_QuestionKey, list[BoundVolume]], volumes_by_selector: Mapping[VolumeSelector, list[BoundVolume]]
) -> tuple[StorageQuestion, ...]:
    """Return a question for each group of volumes, sorted by waiver name."""
    questions = []
    for key, members in groups.items():
        question = StorageQuestion(
            selector=key.selector,
            backend=_group_backend(members),
            volumes=tuple(members),
            selected_volumes=tuple(volumes_by_selector.get(key.selector, members)),
            is_single_replica=key.is_single_replica,
        )
        questions.append(question)
    return tuple(sorted(questions, key=lambda question: question.waiver_name))


def _proposed_selector(bound: BoundVolume) -> VolumeSelector:
    """Return the selector of the declaration to propose for this volume.

    A driver that spreads data protects all its classes alike, so the whole driver is selected. Whether node-local data
    survives depends on the application, so only the volume's StorageClass is selected.
    """
    if bound.is_on_existing_node or bound.is_on_unknown_node:
        return bound.class_selector
    return VolumeSelector(driver=bound.backend.driver)


def _group_backend(members: list[BoundVolume]) -> StorageBackend:
    """Return the backend of a group of volumes. It counts as on the machines if any of the volumes is."""
    if any(bound.backend.data_location is DataLocation.MACHINES for bound in members):
        return replace(members[0].backend, data_location=DataLocation.MACHINES)
    return members[0].backend


def _declaration_for(
    bound: BoundVolume, lines: Mapping[VolumeSelector, VolumeDeclaration], policy: VolumePolicy
) -> VolumeDeclaration | None:
    """Return the most specific line that selects the volume. None also if that line's check does not exist."""
    matching_lines = [lines[selector] for selector in _matching_selectors(bound) if selector in lines]
    if not matching_lines:
        return None
    line = matching_lines[0]
    if line.data or line.check in policy.cluster_check_names:
        return line
    return None


def _deciding_selectors(bound: BoundVolume, lines: Mapping[VolumeSelector, VolumeDeclaration]) -> list[VolumeSelector]:
    """Return the selectors with which a line would apply to the volume, because no existing line is more specific."""
    selectors = []
    for selector in _matching_selectors(bound):
        selectors.append(selector)
        if selector in lines:
            break
    return selectors


def _matching_selectors(bound: BoundVolume) -> list[VolumeSelector]:
    """Return every selector that matches the volume, the most specific one first."""
    # A volume of `nfs.csi.k8s.io` matches both that name and its backend's name, `nfs`. If the cluster itself serves
    # the volume, it matches only NFS_IN_CLUSTER, so that a line about a file server does not cover it.
    source_driver = bound.volume.source.driver
    drivers = [bound.backend.driver]
    if bound.backend.driver not in (NFS_IN_CLUSTER, source_driver):
        drivers.insert(0, source_driver)

    storage_class = bound.volume.storage_class
    selectors = [VolumeSelector(driver, storage_class) for driver in drivers]
    selectors.append(VolumeSelector(storage_class=storage_class))
    selectors += [VolumeSelector(driver=driver) for driver in drivers]
    return selectors


def may_be_lost(bound: BoundVolume, policy: VolumePolicy) -> bool:
    """Return whether the config file declares a node-local volume disposable, or waives its loss."""
    declaration = _declaration_for(bound, policy.declarations_by_selector, policy)
    if declaration and declaration.data:
        return declaration.data is Data.DISPOSABLE  # external data outlives the machine, whatever is waived
    return is_waived(policy.waivers, "local-volume", bound.key)


def _releases_its_machine(bound: BoundVolume, declaration: VolumeDeclaration | None) -> bool:
    """Return whether this line of `volumes` allows the machine that has a node-local volume to be removed."""
    if declaration is None or _is_unprotected_single_replica(bound, declaration):
        return False
    if declaration.check and bound.volume.is_retained:
        return False
    if declaration.data is Data.DISPOSABLE or declaration.storage_class is not None:
        return True
    # A storage system may pin a volume that has one replica. It is healthy until its machine is wiped, so a line about
    # the whole system does not cover that volume.
    return not bound.backend.is_known_to_replicate


def _is_unprotected_single_replica(bound: BoundVolume, declaration: VolumeDeclaration | None) -> bool:
    """Return whether the volume may have a single replica, and only a check that cannot protect it.

    A check for a whole driver passes until the replica is wiped. A line for the volume's StorageClass is trusted,
    because with it the user states that the application keeps copies of its own. No application uses a retained volume.
    """
    if declaration is None or not declaration.check:
        return False
    return bound.replicas is not Replicas.SEVERAL and (declaration.storage_class is None or bound.volume.is_retained)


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
        return True  # all its data is in volumes, which `classify_volumes` examines

    for line in policy.declarations:
        if not line.driver or line.storage_class is not None:
            continue
        line_backend = identify_backend(VolumeSource(driver=line.driver), frozenset(), CephLocations())
        selects_system = line.driver in drivers_in_use or line_backend.system_name == backend.system_name
        covers_all_data = line.check in policy.cluster_check_names or (has_only_volumes and line.data)
        if selects_system and covers_all_data:
            return True
    return False
