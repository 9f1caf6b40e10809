"""Decide which bound volumes nothing accounts for, and whether they hold a run. No I/O."""

from collections.abc import Iterable, Mapping, Set
from dataclasses import dataclass, replace

from guards.parameters import Parameters
from guards.shared.check_specs import Check, decode
from guards.shared.preconditions import Probe, is_waived, parse_probes
from guards.shared.rules import RuleId
from guards.shared.storage import Entry, StorageKind, parse_storage
from guards.shared.volumes import Data, Declaration, parse_volumes
from guards.storage.unguarded.drivers import NFS_IN_CLUSTER, Backend, Place
from guards.storage.volumes import Volume

RULE: RuleId = "unguarded-volume"
Selector = tuple[str | None, str | None]
"""The driver and the StorageClass of a line of `volumes`. None matches any."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Policy:
    """What the config file states about the volumes of one cluster."""

    local_volumes: bool = False
    all_volumes: bool = False
    entries: tuple[Entry, ...] = ()
    declarations: tuple[Declaration, ...] = ()
    checks: tuple[Check, ...] = ()
    """The user's own checks. That of a `storage` entry proves nothing about another system."""
    waivers: tuple[str, ...] = ()

    @classmethod
    def of(cls, parameters: Parameters) -> "Policy":
        return cls(
            local_volumes=Probe.LOCAL_VOLUMES in parse_probes(parameters.preconditions),
            all_volumes=parameters.all_volumes,
            entries=parse_storage(parameters.storage),
            declarations=parse_volumes(parameters.volumes),
            checks=tuple(check for check in decode(parameters.checks) if "/" not in check.name),
            waivers=parameters.waive,
        )

    @property
    def cluster_checks(self) -> list[str]:
        """The names of the checks that hold every pool."""
        return [check.name for check in self.checks if not check.pool]


@dataclass(frozen=True, slots=True)
class BoundVolume:
    volume: Volume
    backend: Backend
    nodes: frozenset[str] = frozenset()
    """The Nodes that have a node-local volume. Empty for any other volume."""
    is_located: bool = False
    """Whether one of those Nodes exists. Otherwise `nodes` is a guess, and any machine may have the data."""

    @property
    def is_unplaced(self) -> bool:
        """Whether it is on a single machine, but nothing shows on which."""
        if self.is_located or self.backend.replicates:
            return False
        return self.volume.is_path or bool(self.nodes)


@dataclass(frozen=True, slots=True)
class Question:
    """Volumes that nothing accounts for, and that one line of the config file would cover."""

    selector: Selector
    backend: Backend
    volumes: tuple[BoundVolume, ...]

    @property
    def name(self) -> str:
        """The name by which it is waived. A waiver for some volumes of a driver must not match the others."""
        driver, storage_class = self.selector
        if self.is_node_local:
            return storage_class or f"{driver}/node-local"
        if self.is_unplaced:
            return f"{storage_class or driver}/unplaced"
        return driver or ""

    @property
    def is_node_local(self) -> bool:
        return self.volumes[0].is_located

    @property
    def is_unplaced(self) -> bool:
        return self.volumes[0].is_unplaced


@dataclass(frozen=True, slots=True)
class Unguarded:
    questions: tuple[Question, ...] = ()
    local: tuple[BoundVolume, ...] = ()
    """The node-local volumes that hold their own machine unless they are waived. Some are in a question too."""

    def local_outside(self, questions: Iterable[Question], policy: Policy) -> list[BoundVolume]:
        """Return the node-local volumes for which none of these questions holds the run already."""
        asked: set[str] = set()
        for question in questions:
            if policy.all_volumes and not is_waived(policy.waivers, RULE, question.name):
                asked.update(bound.volume.name for bound in question.volumes)
        return [bound for bound in self.local if bound.volume.name not in asked]


def unguarded(volumes: Iterable[BoundVolume], policy: Policy, covered: Set[str]) -> Unguarded:
    """Sort the volumes. `covered` has the claims whose node-local volumes a `storage` entry looks after."""
    declarations = {(line.driver, line.storage_class): line for line in policy.declarations}
    groups: dict[tuple[Selector, str, bool], list[BoundVolume]] = {}
    local = []
    for bound in sorted(volumes, key=lambda bound: bound.volume.claim):
        declaration = _declaration_for(bound, declarations, policy)
        if bound.nodes:
            if bound.volume.claim in covered or _releases_its_machine(bound, declaration):
                continue
            local.append(bound)
            may_have_moved = bound.backend.replicates and not bound.is_located
            if not (policy.all_volumes or may_have_moved):
                continue  # it holds only its machine
            if is_waived(policy.waivers, "local-volume", bound.volume.claim):
                continue  # it may be lost
        if declaration or bound.backend.place is Place.EXTERNAL or _has_entry(bound.backend, policy):
            continue  # it is accounted for
        group = (_selector(bound), bound.backend.namespace, bound.is_located)
        groups.setdefault(group, []).append(bound)
    questions = [_question(selector, members) for (selector, _, _), members in groups.items()]
    return Unguarded(tuple(sorted(questions, key=lambda question: question.name)), tuple(local))


def holds(question: Question, policy: Policy, pools: Iterable[str]) -> bool:
    """Return whether the question holds a rollout of the pools with these keys. Otherwise it is a warning."""
    if policy.all_volumes:
        return True
    if not policy.local_volumes or question.backend.place is not Place.MACHINES:
        return False
    # A config from before `volumes` could not state what a check is for, so any check may be the one.
    checked = {check.pool for check in policy.checks}
    return "" not in checked and not checked.issuperset(pools)


def _selector(bound: BoundVolume) -> Selector:
    """Return what a line for this volume selects.

    A driver that spreads data protects all its classes alike. Node-local data depends on the application, so its line
    is narrower.
    """
    if not (bound.is_located or bound.is_unplaced):
        return bound.backend.driver, None
    if bound.volume.storage_class:
        return None, bound.volume.storage_class
    return bound.backend.driver, ""


def _question(selector: Selector, members: list[BoundVolume]) -> Question:
    backend = members[0].backend
    if any(bound.backend.place is Place.MACHINES for bound in members):
        backend = replace(backend, place=Place.MACHINES)
    return Question(selector, backend, tuple(members))


def _declaration_for(bound: BoundVolume, lines: Mapping[Selector, Declaration], policy: Policy) -> Declaration | None:
    """Return the most specific line that selects the volume. None also if that line's check does not exist."""
    drivers = [bound.backend.driver]
    if bound.backend.driver != NFS_IN_CLUSTER:
        drivers.insert(0, bound.volume.source.driver)
    selectors: list[Selector] = [(driver, bound.volume.storage_class) for driver in (*drivers, None)]
    selectors += [(driver, None) for driver in drivers]
    for selector in selectors:
        if line := lines.get(selector):
            return line if line.data or line.check in policy.cluster_checks else None
    return None


def _releases_its_machine(bound: BoundVolume, declaration: Declaration | None) -> bool:
    if declaration is None:
        return False
    if declaration.data is Data.DISPOSABLE or declaration.storage_class is not None:
        return True
    # A storage system may pin a volume that has one replica. It is healthy until its machine is wiped, so a line about
    # the whole system does not speak for it.
    return not bound.backend.replicates


def _has_entry(backend: Backend, policy: Policy) -> bool:
    for entry in policy.entries:
        # Only Rook can run several systems in one cluster.
        if entry.kind is backend.kind and (entry.kind is not StorageKind.ROOK or entry.namespace == backend.namespace):
            return True
    return False
