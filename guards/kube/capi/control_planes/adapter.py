"""The interface between a control-plane provider and everything else. Adapters are pure: they do no I/O."""

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime

from guards.kube.access import TALOS_CONFIG, Kind, pluralized
from guards.kube.capi.conditions import Condition
from guards.kube.capi.templates import Fingerprints
from guards.kube.ports import Object
from guards.values import Deletion, Reference

Path = tuple[str, ...]
Release = tuple[int, int, int]


@dataclass(frozen=True, slots=True)
class AnnotationGate:
    """The provider sets the Machine's etcd-leaving annotation before it does anything else."""

    releases: tuple[Release, Release]
    """The first release that does so, and the first one of which that is no longer known."""


@dataclass(frozen=True, slots=True)
class DeleteGate:
    """The provider deletes the Machine first, and removes its etcd member in a pre-terminate hook.

    Never use it for a provider that leaves etcd first: a rejected DELETE would leave the machine without its member.
    """

    hook: str
    """The hook's annotation on a Machine."""
    service_account: str
    """NAMESPACE/NAME in a default installation."""


@dataclass(frozen=True, slots=True)
class State:
    """What a control-plane object says by itself. It holds no configuration, which may contain secrets."""

    version: str
    infrastructure: Reference
    """The template of its infrastructure machines."""
    etcd_healthy: bool = False
    held_up: tuple[str, ...] = ()
    blocked: str = ""
    """These three as in guards.core.model.Pool."""
    config: Fingerprints | None = None
    """The bootstrap configuration that its machines should have, if the adapter compares it."""
    rollout_after: datetime | None = None
    stale: str = ""
    """Why the provider's conditions may describe an earlier generation."""
    rolling_out: bool = False
    """The provider reports machines that are not up to date."""
    external_etcd: bool = False


@dataclass(frozen=True, slots=True)
class Member:
    """One Machine of the control plane."""

    name: str
    created_at: datetime
    version: str = ""
    deleting: bool = False
    has_node: bool = False
    failure_domain: str = ""
    annotations: frozenset[str] = frozenset()
    """Their keys."""
    conditions: Mapping[str, Condition] = field(default_factory=dict)
    """The v1beta2 conditions by type."""
    origin: Reference | None = None
    """The template of its infrastructure machine; None if that is not known."""
    config: Fingerprints | None = None
    """Its bootstrap configuration; None if that is not known."""
    deleting_since: datetime | None = None
    hooks_since: datetime | None = None
    """When its deletion reached the pre-terminate hooks, if Cluster API records that."""
    drain_limited: bool = False
    """It has a drain timeout."""


@dataclass(frozen=True, slots=True)
class MachineEvent:
    """A Kubernetes event about a Machine."""

    last_seen: datetime
    note: str


@dataclass(frozen=True, slots=True)
class ControlPlane:
    """A control plane with its Machines, at one poll."""

    name: str
    state: State
    members: Sequence[Member]
    now: datetime
    """By the API server's clock."""
    failure_domains: Sequence[str] = ()
    paused: str = ""
    """The control plane or its Cluster as `Kind name`, if one is paused."""
    events: Mapping[str, MachineEvent] | None = None
    """Machine name -> its `explaining_event`. None if events cannot be read."""


@dataclass(frozen=True, slots=True)
class Assessment:
    """What the provider will do. The fields after `notes` are those of guards.core.model.Pool."""

    outdated: Mapping[str, tuple[str, ...]]
    """Machine name -> why the provider replaces it."""
    notes: tuple[str, ...] = ()
    """Lines for the log."""
    unknown: tuple[str, ...] = ()
    removal_order: tuple[str, ...] = ()
    expendable: tuple[str, ...] | None = None
    deletions: tuple[Deletion, ...] = ()
    ungated: str = ""


@dataclass(frozen=True, kw_only=True)
class Adapter(ABC):
    """One control-plane kind at one API version."""

    provider: str
    """Its value of `controlPlaneProvider` in rollout.yaml. Several API versions may share one."""
    kind: Kind
    """With exactly one version."""
    bootstrap: Kind
    bootstrap_template: Kind
    compares_origins: bool
    """Whether `assess` needs each Member's `origin` and `config`. Only then are the bootstrap kinds granted."""
    strategy_path: Path
    infrastructure_path: Path
    version_path: Path = ("spec", "version")
    replicas_path: Path = ("spec", "replicas")
    config_path: Path
    """The bootstrap configuration of its machines. A change replaces them."""
    rollout_after_path: Path = ()
    never_rolls: tuple[Path, ...] = ()
    """Fields whose change replaces no machine, although they are in the configuration."""
    may_roll: tuple[Path, ...] = ()
    """Fields whose change replaces machines or not, depending on what exists. `plan` cannot evaluate them."""
    immutable: tuple[Path, ...] = ()
    """Fields whose change the provider's webhook rejects."""
    immutable_bootstrap: bool = False
    """The webhook of `bootstrap_template` rejects changes."""
    image: str
    """Its controller's image, without registry, path and tag."""
    gate: AnnotationGate | DeleteGate | None
    """Where the admission policy intercepts a removal; None if it cannot."""
    remediable: bool
    """Whether runs may reboot and delete the Cluster's machines, which needs the Talos API."""
    remediates_itself: bool = False
    """The provider deletes Machines that fail a MachineHealthCheck. The gate lets those through."""
    event: str
    """Prefix of its event names in the EventSource."""
    labelled: bool = True
    """The trigger finds its Cluster by the cluster-name label; otherwise by the owner reference."""

    @property
    def version(self) -> str:
        return self.kind.versions[0]

    @property
    def template(self) -> Kind:
        """The kind from which a ClusterClass creates it. Its spec.template has the same paths."""
        name = f"{self.kind.name}Template"
        return Kind(name, self.kind.group, pluralized(name), self.kind.versions)

    @property
    def kinds(self) -> tuple[Kind, ...]:
        """The kinds that a run reads."""
        return (self.kind, self.bootstrap) if self.compares_origins else (self.kind,)

    @property
    def uses_talos(self) -> bool:
        return self.bootstrap.name == TALOS_CONFIG.name

    @property
    def granted(self) -> tuple[Kind, ...]:
        """The kinds that the steps' Role grants."""
        return (*self.kinds, self.bootstrap_template) if self.compares_origins else self.kinds

    def explaining_event(self, member: Member) -> str:
        """Return the reason of an event that `assess` needs to explain this Machine's state; empty for none."""
        return ""

    @abstractmethod
    def read(self, item: Object) -> State:
        """Parse a control-plane object. Raises Malformed."""

    @abstractmethod
    def assess(self, control_plane: ControlPlane) -> Assessment:
        """Tell which machines are outdated and which goes next, as the provider does."""
