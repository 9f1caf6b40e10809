"""Decide which bound volumes nothing accounts for, and whether they hold a run. No I/O.

rollout.yaml accounts for a volume with a `storage` entry for its system, or with a *line* (a `VolumeDeclaration`) that
selects it by driver, by StorageClass or by both. The most specific line applies:

    volumes:
      - {driver: nfs, data: external}
      - {storageClass: scratch, data: disposable}
      - {driver: io.openebs.csi-mayastor, check: mayastor}

The remaining volumes are grouped into *questions*, each of which the user can answer with one more line. A question
either holds the whole run or is a warning. Apart from that, a node-local volume can hold the machine that it is on.

A volume's `backend` is what is known about its driver, such as whether it replicates data, and whether that data is on
the cluster's machines (`place`). A volume that is tied to Nodes is *located* if one of them exists. It is *unplaced* if
its data is on a single machine but nothing shows on which, as with a hostPath volume without node affinity.

`classify_volumes` comes first, and takes each volume through these steps:

1. It is skipped if its data is outside the cluster, or if it is node-local and a `storage` entry covers its claim.
2. `_declaration_for` finds its line: by driver and StorageClass, else by StorageClass, else by driver.
3. If it is node-local, it holds its machine unless that line allows the removal (`_releases_its_machine`).
4. If it is still unaccounted for (`_needs_an_answer`), it joins the question of the volumes that need the same line.

The caller then asks `holds_rollout` about each question.

A line with a `check` is not always enough. With the last line above, a Mayastor volume that has one replica looks
healthy until its machine is wiped. Such a volume needs a line for its StorageClass.
"""

from collections.abc import Iterable, Mapping, Set
from dataclasses import dataclass, replace
from typing import NamedTuple

from guards.parameters import Parameters
from guards.shared.check_specs import Check, decode_checks
from guards.shared.preconditions import Probe, is_waived, parse_probes
from guards.shared.rules import RuleId
from guards.shared.storage import StorageEntry, parse_storage
from guards.shared.volumes import Data, VolumeDeclaration, parse_volumes
from guards.storage.unguarded.drivers import NFS_IN_CLUSTER, DataLocation, StorageBackend, system_name
from guards.storage.volumes import Volume

UNGUARDED_RULE: RuleId = "unguarded-volume"
CLAIM_WAIVER_PREFIX = f"{UNGUARDED_RULE}/claim/"
"""The start of a waiver for single claims."""
_NO_STORAGE_CLASS = ""
_EVERY_POOL = ""
"""The `pool` of a check that is not limited to one pool."""


class VolumeSelector(NamedTuple):
    """The volumes that a line of `volumes` applies to. A field that is None matches any value."""

    driver: str | None = None
    storage_class: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class VolumePolicy:
    """What the config file states about the volumes of one cluster."""

    guards_local_volumes: bool = False
    """Whether the precondition for node-local volumes is on."""
    guards_all_volumes: bool = False
    """Whether every volume must be accounted for, so that each question holds the run."""
    storage_entries: tuple[StorageEntry, ...] = ()
    declarations: tuple[VolumeDeclaration, ...] = ()
    user_checks: tuple[Check, ...] = ()
    """The user's own checks. The checks of a `storage` entry are left out, as they cover only that system."""
    waivers: tuple[str, ...] = ()
    compares_workloads: bool = False
    """Whether runs compare a successor's workloads with the baseline."""

    @classmethod
    def from_parameters(cls, parameters: Parameters) -> "VolumePolicy":
        # Only the checks that a `storage` entry adds have a slash in their name.
        return cls(
            guards_local_volumes=Probe.LOCAL_VOLUMES in parse_probes(parameters.preconditions),
            guards_all_volumes=parameters.all_volumes,
            storage_entries=parse_storage(parameters.storage),
            declarations=parse_volumes(parameters.volumes),
            user_checks=tuple(check for check in decode_checks(parameters.checks) if "/" not in check.name),
            waivers=parameters.waive,
            compares_workloads=parameters.compares_workloads,
        )

    @property
    def cluster_check_names(self) -> list[str]:
        """The names of the checks that hold every pool."""
        return [check.name for check in self.user_checks if not check.pool]

    @property
    def declarations_by_selector(self) -> dict[VolumeSelector, VolumeDeclaration]:
        return {VolumeSelector(line.driver, line.storage_class): line for line in self.declarations}

    def has_storage_entry(self, system: str) -> bool:
        return any(system_name(entry.kind, entry.namespace) == system for entry in self.storage_entries)

    def waives_claim(self, claim: str) -> bool:
        """Return whether a waiver for single claims matches this claim.

        Other waivers are ignored, so that a pattern for drivers or classes, such as `c*`, cannot match `claim/...`.
        """
        claim_waivers = [waiver for waiver in self.waivers if waiver.startswith(CLAIM_WAIVER_PREFIX)]
        return is_waived(claim_waivers, UNGUARDED_RULE, f"claim/{claim}")


@dataclass(frozen=True, slots=True)
class BoundVolume:
    """A PersistentVolume that has a claim, with what is known about the location of its data."""

    volume: Volume
    backend: StorageBackend
    node_names: frozenset[str] = frozenset()
    """The Nodes that have a node-local volume. Empty for any other volume."""
    is_on_existing_node: bool = False
    """Whether one of those Nodes exists. Otherwise `nodes` is a guess, and any machine may have the data."""

    @property
    def is_on_unknown_node(self) -> bool:
        """Whether it is on a single machine, but nothing shows on which."""
        if self.is_on_existing_node or self.backend.is_known_to_replicate:
            return False
        return self.volume.is_local_or_host_path or bool(self.node_names)

    @property
    def can_be_external(self) -> bool:
        return self.backend.can_be_external(is_pinned=self.is_on_existing_node)

    @property
    def class_selector(self) -> VolumeSelector:
        """The narrowest line that selects it."""
        if self.volume.storage_class:
            return VolumeSelector(storage_class=self.volume.storage_class)
        return VolumeSelector(self.backend.driver, _NO_STORAGE_CLASS)


@dataclass(frozen=True, slots=True)
class StorageQuestion:
    """Volumes that nothing accounts for, and that one line of the config file would cover."""

    selector: VolumeSelector
    backend: StorageBackend
    volumes: tuple[BoundVolume, ...]
    """Empty if the question is about a storage system itself."""
    selected_volumes: tuple[BoundVolume, ...] = ()
    """All volumes that the line would decide. It can select more than the question is about."""
    is_single_replica: bool = False
    """Whether the volumes have one replica each, so that the check declared for their driver cannot protect them."""

    @property
    def waiver_name(self) -> str:
        """The name by which it is waived. A waiver for some volumes of a driver must not match the others."""
        driver, storage_class = self.selector
        if not self.volumes:
            return f"system/{self.backend.system_name}"
        if self.is_single_replica:
            return f"{storage_class or driver}/single-replica"
        if self.is_node_local:
            return storage_class or f"{driver}/node-local"
        if self.is_on_unknown_node:
            return f"{storage_class or driver}/unplaced"
        return driver or ""

    @property
    def is_node_local(self) -> bool:
        return bool(self.volumes) and self.volumes[0].is_on_existing_node

    @property
    def is_on_unknown_node(self) -> bool:
        return bool(self.volumes) and self.volumes[0].is_on_unknown_node


@dataclass(frozen=True, slots=True)
class UnguardedVolumes:
    """The volumes of a cluster that the user must be told about."""

    questions: tuple[StorageQuestion, ...] = ()
    local_volumes: tuple[BoundVolume, ...] = ()
    """The node-local volumes that hold their own machine unless they are waived. Some are in a question too."""
    disposable_volumes: tuple[BoundVolume, ...] = ()
    """With `preconditions.workloads`, the node-local volumes that are declared disposable."""

    def local_volumes_outside(self, questions: Iterable[StorageQuestion], policy: VolumePolicy) -> list[BoundVolume]:
        """Return the node-local volumes for which none of these questions holds the run already."""
        held_volume_names: set[str] = set()
        for question in questions:
            if policy.guards_all_volumes and not is_waived(policy.waivers, UNGUARDED_RULE, question.waiver_name):
                held_volume_names.update(bound.volume.name for bound in question.volumes)
        return [bound for bound in self.local_volumes if bound.volume.name not in held_volume_names]


class _QuestionKey(NamedTuple):
    """The properties that volumes must share to belong to the same question."""

    selector: VolumeSelector
    namespace: str
    is_located: bool
    is_single_replica: bool


def classify_volumes(volumes: Iterable[BoundVolume], policy: VolumePolicy, covered: Set[str]) -> UnguardedVolumes:
    """Group the unguarded volumes into questions, and list the node-local ones that hold their machine.

    `covered` has the claims whose node-local volumes a `storage` entry looks after.
    """
    lines = policy.declarations_by_selector
    candidates = _volumes_to_classify(volumes, covered)
    groups: dict[_QuestionKey, list[BoundVolume]] = {}
    local = []
    disposable = []

    for bound in candidates:
        declaration = _declaration_for(bound, lines, policy)
        if bound.node_names and not _releases_its_machine(bound, declaration):
            local.append(bound)
        is_disposable = declaration is not None and declaration.data is Data.DISPOSABLE
        if policy.compares_workloads and bound.node_names and is_disposable:
            disposable.append(bound)

        if _needs_an_answer(bound, declaration, policy):
            groups.setdefault(_question_key(bound, declaration), []).append(bound)

    questions = _build_questions(groups, _volumes_by_selector(candidates, lines))
    return UnguardedVolumes(questions, tuple(local), tuple(disposable))


def _volumes_to_classify(volumes: Iterable[BoundVolume], covered: Set[str]) -> list[BoundVolume]:
    """Return the volumes in the order of their claims, without the external and the covered ones."""
    candidates = []
    for bound in sorted(volumes, key=lambda bound: bound.volume.claim_key):
        is_covered = bool(bound.node_names) and bound.volume.claim_key in covered
        if bound.backend.data_location is DataLocation.EXTERNAL or is_covered:
            continue
        candidates.append(bound)
    return candidates


def _volumes_by_selector(
    volumes: Iterable[BoundVolume], lines: Mapping[VolumeSelector, VolumeDeclaration]
) -> dict[VolumeSelector, list[BoundVolume]]:
    """Return the volumes to which a line with each selector would apply."""
    volumes_by_selector: dict[VolumeSelector, list[BoundVolume]] = {}
    for bound in volumes:
        for selector in _deciding_selectors(bound, lines):
            volumes_by_selector.setdefault(selector, []).append(bound)
    return volumes_by_selector


def _question_key(bound: BoundVolume, declaration: VolumeDeclaration | None) -> _QuestionKey:
    is_single_replica = _is_unprotected_single_replica(bound, declaration)
    selector = bound.class_selector if is_single_replica else _proposed_selector(bound)
    return _QuestionKey(selector, bound.backend.namespace, bound.is_on_existing_node, is_single_replica)


def _build_questions(
    groups: Mapping[_QuestionKey, list[BoundVolume]], selected: Mapping[VolumeSelector, list[BoundVolume]]
) -> tuple[StorageQuestion, ...]:
    """Return a question for each group, sorted by name. `selected` has the volumes that each line would affect."""
    questions = []
    for key, members in groups.items():
        question = StorageQuestion(
            selector=key.selector,
            backend=_group_backend(members),
            volumes=tuple(members),
            selected_volumes=tuple(selected.get(key.selector, members)),
            is_single_replica=key.is_single_replica,
        )
        questions.append(question)
    return tuple(sorted(questions, key=lambda question: question.waiver_name))


def may_be_lost(bound: BoundVolume, policy: VolumePolicy) -> bool:
    """Return whether the config file declares a node-local volume disposable, or waives its loss."""
    declaration = _declaration_for(bound, policy.declarations_by_selector, policy)
    if declaration and declaration.data:
        return declaration.data is Data.DISPOSABLE  # external data outlives the machine, whatever is waived
    return is_waived(policy.waivers, "local-volume", bound.volume.claim_key)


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
    if any(bound.volume.source.has_one_replica for bound in question.volumes):
        return True  # a storage system's check passes until a single replica is wiped

    # A config that predates `volumes` cannot say which check protects which volumes, so any check is accepted if all
    # the pools have one.
    checked_pools = {check.pool for check in policy.user_checks}
    if _EVERY_POOL in checked_pools:
        return False
    return not checked_pools.issuperset(pools)


def _needs_an_answer(bound: BoundVolume, declaration: VolumeDeclaration | None, policy: VolumePolicy) -> bool:
    """Return whether the volume belongs in a question to the user."""
    if policy.has_storage_entry(bound.backend.system_name) or policy.waives_claim(bound.volume.claim_key):
        return False
    if bound.node_names:
        may_have_moved = bound.backend.is_known_to_replicate and not bound.is_on_existing_node
        if not (policy.guards_all_volumes or may_have_moved):
            return False  # it holds only its machine
        if is_waived(policy.waivers, "local-volume", bound.volume.claim_key):
            return False  # it may be lost
    if declaration is None:
        return True
    return _is_unprotected_single_replica(bound, declaration) and not bound.is_on_existing_node


def _is_unprotected_single_replica(bound: BoundVolume, declaration: VolumeDeclaration | None) -> bool:
    """Return whether the volume has a single replica, and only a check for its whole driver to protect it.

    Such a check passes until the replica is wiped. A line for the volume's StorageClass is trusted, because with it the
    user states that the application keeps copies of its own.
    """
    if declaration is None or not declaration.check:
        return False
    has_one_replica = bound.volume.source.has_one_replica or bound.backend.never_replicates
    return declaration.storage_class is None and has_one_replica


def _proposed_selector(bound: BoundVolume) -> VolumeSelector:
    """Return what a line for this volume selects.

    A driver that spreads data protects all its classes alike. Node-local data depends on the application, so its line
    is narrower.
    """
    if bound.is_on_existing_node or bound.is_on_unknown_node:
        return bound.class_selector
    return VolumeSelector(driver=bound.backend.driver)


def _group_backend(members: list[BoundVolume]) -> StorageBackend:
    """Return the backend of a group of volumes. It counts as on the machines if any of the volumes is."""
    if any(bound.backend.data_location is DataLocation.MACHINES for bound in members):
        return replace(members[0].backend, data_location=DataLocation.MACHINES)
    return members[0].backend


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


def _deciding_selectors(bound: BoundVolume, lines: Mapping[VolumeSelector, VolumeDeclaration]) -> list[VolumeSelector]:
    """Return the selectors with which a line would apply to the volume, because no existing line is more specific."""
    selectors = []
    for selector in _matching_selectors(bound):
        selectors.append(selector)
        if selector in lines:
            break
    return selectors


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


def _releases_its_machine(bound: BoundVolume, declaration: VolumeDeclaration | None) -> bool:
    """Return whether this line of `volumes` allows the machine that has a node-local volume to be removed."""
    if declaration is None or _is_unprotected_single_replica(bound, declaration):
        return False
    if declaration.data is Data.DISPOSABLE or declaration.storage_class is not None:
        return True
    # A storage system may pin a volume that has one replica. It is healthy until its machine is wiped, so a line about
    # the whole system does not cover that volume.
    return not bound.backend.is_known_to_replicate
