"""The interface that hides the differences between control-plane providers, such as Talos and kubeadm.

An adapter works in two steps, neither of which does any I/O. `read` parses the provider's control-plane object into a
`ControlPlaneState`. `assess` takes that state together with the Machines, and predicts which of them the provider will
replace. The adapter's fields describe the provider for the code that generates RBAC rules and the admission policy.
"""

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from guards.kube.access import TALOS_CONFIG, Kind, pluralize_kind
from guards.kube.capi.conditions import MISSING_CONDITION, Condition
from guards.kube.capi.fingerprints import Fingerprints
from guards.kube.ports import Object
from guards.shared.values import MachineDeletion, Reference

Path = tuple[str, ...]
"""The keys that lead to a field of an API object, such as `("spec", "version")`."""
Release = tuple[int, int, int]
"""A provider's version as (major, minor, patch)."""


@dataclass(frozen=True, slots=True)
class AnnotationGate:
    """Describes how to gate a control-plane provider that annotates a Machine as the first step of removing it.

    The annotation, `etcd-leaving`, announces that the Machine will leave etcd. The admission policy blocks the removal
    by rejecting that write.
    """

    releases: tuple[Release, Release]
    """The range of provider releases that are known to set the annotation first. The upper bound is exclusive."""
    newest_release: Release
    """The newest published release in that range. A later patch is gated too, but reported as not checked."""


@dataclass(frozen=True, slots=True)
class DeleteGate:
    """The settings for gating a control-plane provider by rejecting its Machine DELETE until there is a permit.

    The provider must delete the Machine first and remove the etcd member afterwards, in a pre-terminate hook. Never use
    this class for a provider that works in the opposite order: a rejected DELETE would leave the machine outside etcd.
    """

    hook: str
    """The annotation key of the provider's pre-terminate hook on a Machine."""
    service_account: str
    """The NAMESPACE/NAME of the provider's ServiceAccount in a default installation."""


@dataclass(frozen=True, slots=True)
class ControlPlaneState:
    """The values parsed from a control-plane object, such as its version and etcd health, without reading its Machines.

    The machine configuration itself is not kept, because it may contain secrets.
    """

    version: str
    infrastructure: Reference
    """The infrastructure template of the control plane's machines."""
    etcd_healthy: bool = False
    health_problems: tuple[str, ...] = ()
    """A message for each health condition of the control plane that reports a problem."""
    blocked_reason: str = ""
    """The reason that the control-plane provider gives for being unable to create or remove a Machine.

    Empty if it gives none.
    """
    config: Fingerprints | None = None
    """The bootstrap configuration that the control plane's Machines should have, as field hashes.

    None if this provider's adapter does not compare configurations.
    """
    config_hash: str = ""
    """A hash of the bootstrap configuration, without the fields that outdate no machine. It varies by API version."""
    rollout_after: datetime | None = None
    stale_reason: str = ""
    """The reason why the control plane's conditions may not reflect its current spec yet. Empty if they do."""
    rolling_out: bool = False
    """Whether the provider reports machines that are not up to date."""
    external_etcd: bool = False
    rotates_before: timedelta = timedelta(0)
    """How long before its certificates expire the provider replaces a machine. Zero if it does not."""


@dataclass(frozen=True, slots=True)
class ControlPlaneMachine:
    """One Machine of the control plane."""

    name: str
    created_at: datetime
    version: str = ""
    deleting: bool = False
    has_node: bool = False
    failure_domain: str = ""
    annotation_keys: frozenset[str] = frozenset()
    """The keys of the Machine's annotations."""
    conditions: Mapping[str, Condition] = field(default_factory=dict)
    """The v1beta2 conditions by type."""
    source_template: Reference | None = None
    """The template that the Machine's infrastructure machine was cloned from. None if unknown."""
    config_hashes: Fingerprints | None = None
    """The hashes of the fields in the Machine's bootstrap configuration. None if unknown."""
    deleting_since: datetime | None = None
    pre_terminate_since: datetime | None = None
    """The time at which the Machine's deletion reached the pre-terminate hooks, if Cluster API records it."""
    has_drain_timeout: bool = False
    """Whether the Machine has a drain timeout."""

    def condition(self, condition_type: str) -> Condition:
        """Return the condition of this type. A missing one has the status Unknown."""
        return self.conditions.get(condition_type, MISSING_CONDITION)


@dataclass(frozen=True, slots=True)
class MachineEvent:
    """A Kubernetes event about a Machine."""

    last_seen_at: datetime
    message: str


@dataclass(frozen=True, slots=True)
class ControlPlane:
    """A control plane with its Machines, at one poll."""

    name: str
    state: ControlPlaneState
    machines: Sequence[ControlPlaneMachine]
    now: datetime
    """The time of the poll on the API server's clock."""
    failure_domains: Sequence[str] = ()
    paused_object_name: str = ""
    """The paused object as `Kind name`: the control plane or its Cluster. Empty if neither is paused."""
    machine_events: Mapping[str, MachineEvent] | None = None
    """For each Machine, by name, the Kubernetes Event in which the provider explains why that Machine is waiting.

    None if Events cannot be read. `Adapter.explaining_event` determines which Event is used.
    """


@dataclass(frozen=True, slots=True)
class Assessment:
    """A prediction of which Machines the control-plane provider will replace, and in which order."""

    outdated: Mapping[str, tuple[str, ...]]
    """Maps each Machine's name to the reasons why the control-plane provider will replace it."""
    notes: tuple[str, ...] = ()
    """Informational messages for the log."""
    unknown: tuple[str, ...] = ()
    """The reasons why `outdated` may be incomplete or wrong."""
    removal_order: tuple[str, ...] = ()
    """The names of the Machines in the order in which the provider removes them. Empty if it is not predicted."""
    expendable: tuple[str, ...] | None = None
    """The names of the Machines that etcd can safely lose. None if the adapter does not determine them."""
    deletions: tuple[MachineDeletion, ...] = ()
    """For each Machine, how far its deletion has come and whether deleting it is safe, if the adapter knows."""
    ungated: str = ""
    """The reason why the gate cannot hold this control plane's removals. Empty if it can."""


@dataclass(frozen=True, kw_only=True)
class Adapter(ABC):
    """The base class of adapters, each of which reads one control-plane kind at one API version."""

    provider: str
    """The adapter's `controlPlaneProvider` value in rollout.yaml. Several API versions may share one."""
    kind: Kind
    """The control-plane kind, with exactly one API version."""
    bootstrap: Kind
    """The kind of a Machine's bootstrap configuration, such as TalosConfig."""
    bootstrap_template: Kind
    compares_origins: bool
    """Whether the adapter finds outdated machines by comparing their template and bootstrap config with the spec.

    If true, `assess` needs each Machine's `source_template` and `config_hashes`, and the workflow's Role includes read
    access to the bootstrap kinds.
    """
    strategy_path: Path
    infrastructure_path: Path
    version_path: Path = ("spec", "version")
    replicas_path: Path = ("spec", "replicas")
    config_path: Path
    """The path of the machines' bootstrap configuration. A change to it replaces them."""
    rollout_after_path: Path = ()
    """The path of the time before which machines count as outdated. Empty if the provider has no such field."""
    immutable: tuple[Path, ...] = ()
    """Fields whose change the provider's webhook rejects."""
    immutable_bootstrap: bool = False
    """Whether a webhook rejects changes to this provider's bootstrap config templates."""
    image: str
    """The name of the provider's controller image, without registry, path and tag."""
    gate: AnnotationGate | DeleteGate | None
    """The API request that the admission policy blocks to stop this provider from removing a Machine.

    It is either setting the etcd-leaving annotation or deleting the Machine. None if the policy cannot stop this
    provider.
    """
    remediable: bool
    """Whether a run may remediate this provider's stuck machines, by rebooting or deleting them.

    Remediation works only for machines that have the Talos API.
    """
    remediates_itself: bool = False
    """Whether the provider deletes Machines that fail a MachineHealthCheck. The gate admits those deletes."""
    event: str
    """The prefix of the names under which the EventSource publishes changes to control planes of this kind."""
    labelled: bool = True
    """True if the Argo Events Sensor reads the Cluster's name from the control plane's cluster-name label.

    False if it reads the name from the control plane's owner reference.
    """

    @property
    def version(self) -> str:
        return self.kind.versions[0]

    @property
    def template(self) -> Kind:
        """Return the template kind from which a ClusterClass creates the control plane.

        Such a template has the control plane's fields nested under `spec.template`.
        """
        name = f"{self.kind.name}Template"
        return Kind(name, self.kind.group, pluralize_kind(name), self.kind.versions)

    @property
    def kinds(self) -> tuple[Kind, ...]:
        """Return the Kubernetes kinds that a run reads for this control-plane provider."""
        if self.compares_origins:
            return (self.kind, self.bootstrap)
        return (self.kind,)

    @property
    def uses_talos(self) -> bool:
        return self.bootstrap.name == TALOS_CONFIG.name

    @property
    def granted(self) -> tuple[Kind, ...]:
        """Return the Kubernetes kinds of this provider that the workflow's pods get RBAC permission to read."""
        if self.compares_origins:
            return (*self.kinds, self.bootstrap_template)
        return self.kinds

    def explaining_event(self, machine: ControlPlaneMachine) -> str:
        """Return the `reason` of the Kubernetes Event that `assess` needs to explain this Machine's state.

        Empty if it needs no Event.
        """
        return ""

    @abstractmethod
    def read(self, control_plane: Object) -> ControlPlaneState:
        """Parse a control-plane object. Raises Malformed."""

    @abstractmethod
    def assess(self, control_plane: ControlPlane) -> Assessment:
        """Determine which machines are outdated and which is removed next, using the provider's logic."""
