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
from guards.kube.capi.templates import INFRASTRUCTURE, VERSION, ReplacingField
from guards.kube.ports import Object
from guards.shared.releases import Component
from guards.shared.values import MachineDeletion, Ready, Reference

Path = tuple[str, ...]  # the keys that lead to a field, such as `("spec", "version")`


@dataclass(frozen=True, slots=True)
class AnnotationGate:
    """Describes how to gate a control-plane provider that annotates a Machine as the first step of removing it.

    The annotation, `etcd-leaving`, announces that the Machine will leave etcd. The admission policy blocks the removal
    by rejecting that write. Only the lines of the adapter's `component` are known to set it first.
    """


@dataclass(frozen=True, slots=True)
class DeleteGate:
    """The settings for gating a control-plane provider by rejecting its Machine DELETE until there is a permit.

    The provider must delete the Machine first and remove the etcd member afterwards, in a pre-terminate hook. Never use
    this class for a provider that works in the opposite order: a rejected DELETE would leave the machine outside etcd.
    """

    hook: str  # the annotation key of the provider's pre-terminate hook on a Machine


@dataclass(frozen=True, slots=True)
class ControlPlaneState:
    """The values parsed from a control-plane object, such as its version and etcd health, without reading its Machines.

    The machine configuration itself is not kept, because it may contain secrets.
    """

    version: str
    infrastructure: Reference  # the template of the control plane's machines
    etcd_healthy: bool = False
    etcd_unhealthy_since: datetime | None = None  # only if the Machines do not report their own members
    health_problems: tuple[str, ...] = ()  # one message for each health condition that reports a problem
    blocked_reason: str = ""  # why the provider says that it cannot create or remove a Machine
    config: Fingerprints | None = None  # the wanted bootstrap configuration; None if the adapter does not compare it
    config_hash: str = ""  # of the bootstrap configuration's fields that outdate a machine; varies by API version
    rollout_after: datetime | None = None
    stale_reason: str = ""  # why the conditions may not reflect the current spec yet
    rolling_out: bool = False  # the provider reports machines that are not up to date
    is_converted: bool = False  # the object shows that the provider stores it at a newer API version
    external_etcd: bool = False
    rotates_before: timedelta = timedelta(0)  # how long before its certificates expire a machine is replaced, or 0
    remediation_target: str = ""  # the Machine whose remediation the provider has recorded, if that needs a permit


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
    conditions: Mapping[str, Condition] = field(default_factory=dict)  # the v1beta2 conditions by type
    source_template: Reference | None = None  # what its infrastructure machine was cloned from; None if unknown
    config_hashes: Fingerprints | None = None  # of its bootstrap configuration; None if unknown
    deleting_since: datetime | None = None
    pre_terminate_since: datetime | None = None  # when its deletion reached those hooks, if Cluster API records it
    has_drain_timeout: bool = False

    def condition(self, condition_type: str) -> Condition:
        """Return the condition of this type. A missing one has the status Unknown."""
        return self.conditions.get(condition_type, MISSING_CONDITION)

    @property
    def is_marked_for_remediation(self) -> bool:
        """Whether a MachineHealthCheck has asked the control plane to replace this Machine."""
        return all(self.condition(name).status is Ready.FALSE for name in ("HealthCheckSucceeded", "OwnerRemediated"))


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
    now: datetime  # on the API server's clock
    failure_domains: Sequence[str] = ()  # those that are marked for the control plane
    all_failure_domains: Sequence[str] = ()
    paused_object_name: str = ""  # `Kind name` of the control plane or its Cluster, if either is paused
    machine_events: Mapping[str, MachineEvent] | None = None
    """By Machine name, the Event that `Adapter.explaining_event` selects. None if Events cannot be read."""
    has_configs: bool = True  # false if the machines' bootstrap configurations were not read
    spec_changed_at: datetime | None = None


@dataclass(frozen=True, slots=True)
class Assessment:
    """A prediction of which Machines the control-plane provider will replace, and in which order."""

    outdated: Mapping[str, tuple[str, ...]]  # by Machine name, why the provider will replace it
    notes: tuple[str, ...] = ()  # for the log
    unknown: tuple[str, ...] = ()  # why `outdated` may be incomplete or wrong
    removal_order: tuple[str, ...] = ()  # Machine names; empty if the order is not predicted
    expendable: tuple[str, ...] | None = None  # the Machines that etcd can safely lose; None if not determined
    deletions: tuple[MachineDeletion, ...] = ()  # how far each Machine's deletion has come, and whether it is safe
    ungated: str = ""  # why the gate cannot hold this control plane's removals
    remediation_due: str = ""  # the Machine that it is trying to remove for a MachineHealthCheck, which needs a permit


@dataclass(frozen=True, kw_only=True)
class Adapter(ABC):
    """The base class of adapters, each of which reads one provider's control plane at one API version."""

    provider: str  # its `controlPlaneProvider` in rollout.yaml; several API versions may share one
    exported: bool = True  # whether `export` uses this API version; true for one adapter of each provider
    component: Component  # its known releases
    finalizer: str = ""  # that the provider puts on a control plane; needed only if providers share the kind
    kind: Kind  # of the control plane, with exactly one API version
    bootstrap: Kind  # of a Machine's bootstrap configuration, such as TalosConfig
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
    config_path: Path  # of the machines' bootstrap configuration; a change to it replaces them
    rollout_after_path: Path = ()  # of the time before which machines count as outdated, if there is such a field
    immutable: tuple[Path, ...] = ()  # the fields whose change the provider's webhook rejects
    immutable_bootstrap: bool = False  # a webhook rejects changes to the bootstrap config templates
    image: str  # the name of the provider's controller image, without registry, path and tag
    gate: AnnotationGate | DeleteGate | None  # how the admission policy stops a removal; None if it cannot
    remediable: bool  # whether a run may reboot or delete stuck machines, which needs the Talos API
    remediates_itself: bool = False  # it deletes Machines that fail a MachineHealthCheck, which the gate admits
    gates_remediation: bool = False  # it removes such Machines by the gated write, and reports `remediation_due`
    backs_off: bool = True  # it waits longer and longer between retries while the gate rejects its write
    withdraws_removals: bool = False  # it takes `etcd-leaving` away again if the member has not left
    event: str  # the prefix of the names under which the EventSource publishes changes to this kind
    labelled: bool = True  # the Sensor reads the Cluster's name from the cluster-name label, not the owner reference

    @property
    def version(self) -> str:
        return self.kind.versions[0]

    @property
    def template(self) -> Kind:
        """The kind from which a ClusterClass creates the control plane. It nests the fields under `spec.template`."""
        name = f"{self.kind.name}Template"
        return Kind(name, self.kind.group, pluralize_kind(name), self.kind.versions)

    @property
    def kinds(self) -> tuple[Kind, ...]:
        """Return the Kubernetes kinds that a run reads for this control-plane provider."""
        if self.compares_origins:
            return (self.kind, self.bootstrap)
        return (self.kind,)

    @property
    def replacing_fields(self) -> tuple[ReplacingField, ...]:
        """The fields whose change replaces the machines, apart from the configuration at `config_path`."""
        return VERSION._replace(path=self.version_path), INFRASTRUCTURE._replace(path=self.infrastructure_path)

    @property
    def uses_talos(self) -> bool:
        return self.bootstrap.name == TALOS_CONFIG.name

    @property
    def granted(self) -> tuple[Kind, ...]:
        """Return the Kubernetes kinds of this provider that the workflow's pods get RBAC permission to read."""
        if self.compares_origins:
            return (*self.kinds, self.bootstrap_template)
        return self.kinds

    @property
    def granted_to_readers(self) -> tuple[Kind, ...]:
        """Return the kinds for an account that grants no permit. A TalosConfig's status has an admin key."""
        return tuple(kind for kind in self.granted if kind != self.bootstrap)

    def explaining_event(self, machine: ControlPlaneMachine) -> str:
        """Return the `reason` of the Event that `assess` needs to explain this Machine's state, or ""."""
        return ""

    def why_reconcile_may_end_early(self, template: Object | None, cluster_uid: str) -> str:
        """Return what the control plane's infrastructure template shows of a provider that compares no machines."""
        return ""

    @abstractmethod
    def read(self, control_plane: Object) -> ControlPlaneState:
        """Parse a control-plane object. Raises Malformed."""

    @abstractmethod
    def assess(self, control_plane: ControlPlane) -> Assessment:
        """Determine which machines are outdated and which is removed next, using the provider's logic."""
