"""The parameters of a run, with their types, defaults and help texts.

The WorkflowTemplate's arguments, the command-line flags and the table in docs/cli.md are all generated from the
`Parameters` model. Argo passes every value as text, such as "30s" or "false", so the defaults are text too.

A user may set a `text_field` for one run, whereas the WorkflowTemplate supplies each `template_field`. With the gate,
Cluster API needs a permit from the run to remove a machine. Otherwise the run only watches the rollout.
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Annotated, Literal

from pydantic import AfterValidator, BaseModel, ConfigDict, Field, ValidationInfo, field_validator
from pydantic.alias_generators import to_camel

from guards.shared.argo.hooks import HooksByPool, parse_hooks
from guards.shared.canary import CanaryByPool, parse_canary
from guards.shared.check_specs import Check, decode_checks
from guards.shared.drain import is_drain_enabled
from guards.shared.messages.text import did_you_mean, short_repr
from guards.shared.naming import is_health_check_run_name
from guards.shared.parameter_specs import (
    Count,
    Duration,
    MachineNames,
    Name,
    OptionalName,
    Period,
    PoolNames,
    Switch,
    Texts,
    Waivers,
    parameter_specs,
    parsed_by,
    template_field,
    text_field,
)
from guards.shared.preconditions import EnabledPreconditions, parse_preconditions
from guards.shared.runs import RunKind
from guards.shared.storage import StorageEntry, VolumeDeclaration, parse_storage, parse_volumes
from guards.shared.windows import Schedule, parse_windows

CONTRACT = "4"
"""Version of the contract between WorkflowTemplate and image: parameters and their meaning, verbs, output files.

An image refuses a template with any other version.
"""

DEFAULT_REMEDIATIONS = "2"
"""The default of `maxRemediations` where remediation is enabled."""
_CONDITION_TYPE = re.compile(r"([a-z0-9][-a-z0-9.]{0,251}/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?")
"""A qualified name in Kubernetes: an optional DNS prefix, and a name of at most 63 characters."""


class Scope(StrEnum):
    """The machines that a run supervises. With `all` it waits for the control plane, then for the workers."""

    ALL = "all"
    CONTROL_PLANE = "control-plane"
    WORKERS = "workers"


Role = Literal[Scope.CONTROL_PLANE, Scope.WORKERS]
"""The scope that a machine or a pool belongs to: control-plane or workers, never "all"."""

SCOPES: tuple[Role, Role] = (Scope.CONTROL_PLANE, Scope.WORKERS)
"""The two scopes, in rollout order."""


def scope_of_pool_name(name: str) -> Role:
    """Return the scope of an entry of the parameter `pools`."""
    return Scope.CONTROL_PLANE if name == Scope.CONTROL_PLANE else Scope.WORKERS


def smallest_scope(pool_names: Iterable[str]) -> Scope:
    scopes: set[Scope] = set(map(scope_of_pool_name, pool_names))
    return scopes.pop() if len(scopes) == 1 else Scope.ALL


class BudgetScope(StrEnum):
    """Whether the control plane and the workers each have their own unavailability budget, or share one."""

    SCOPE = "scope"
    CLUSTER = "cluster"


class Remediate(StrEnum):
    REBOOT_DELETE = "reboot-delete"
    REBOOT = "reboot"


class RebootMode(StrEnum):
    DEFAULT = "default"
    POWERCYCLE = "powercycle"
    FORCE = "force"


class Notify(StrEnum):
    """The type of notification receiver, which determines the message format."""

    NOBODY = "nobody"
    NTFY = "ntfy"
    SLACK = "slack"
    DISCORD = "discord"
    WEBHOOK = "webhook"
    ALERTMANAGER = "alertmanager"


class AutomaticRuns(StrEnum):
    """The runs that start without a command. From TRIGGER on, each value includes those before it."""

    UNKNOWN = "unknown"
    NONE = "none"
    TRIGGER = "trigger"
    """The Sensor starts a run for each change of the control plane. The later values are those of the backstop."""
    LOST_EVENTS = "lost-events"
    CONTINUE = "continue"
    ALL = "all"


def _validate_generation(text: str) -> str:
    if text and not re.fullmatch(r"[1-9]\d{0,18}", text):  # an int64 has at most 19 digits
        raise ValueError(f"{text!r} is not a metadata.generation (a whole number, or empty)")
    return text


@dataclass(frozen=True, slots=True)
class RequiredCondition:
    """One entry of `requiredConditions`: a type of Machine condition, and the machines that must meet it."""

    type: str
    scope: Scope = Scope.ALL

    def __str__(self) -> str:
        return self.type if self.scope is Scope.ALL else f"{self.scope}:{self.type}"


def parse_required_conditions(text: str) -> tuple[RequiredCondition, ...]:
    """Parse comma-separated entries of the form `TYPE` or `SCOPE:TYPE`. Empty text yields none.

    Spaces and duplicates are ignored, but an empty entry between commas is an error.
    """
    conditions = []
    for entry in text.split(",") if text.strip() else ():
        scope, colon, condition_type = entry.strip().rpartition(":")
        if (colon and scope not in SCOPES) or not _CONDITION_TYPE.fullmatch(condition_type):
            raise ValueError(
                f"{text!r} is not a list of condition types (as StorageSettled,example.com/Quiet); "
                "each may have the prefix workers: or control-plane:"
            )
        conditions.append(RequiredCondition(condition_type, Scope(scope or Scope.ALL)))
    return tuple(dict.fromkeys(conditions))


def required_condition_types(conditions: Iterable[RequiredCondition], scope: Role) -> tuple[str, ...]:
    """Return the condition types that `requiredConditions` asks of the machines of one scope."""
    return tuple(dict.fromkeys(each.type for each in conditions if each.scope in (Scope.ALL, scope)))


class Parameters(BaseModel):
    """The validated, immutable parameters of one run.

    Fields accept their Python name (`cluster_name`) or workflow name (`clusterName`), and values in workflow syntax
    such as "30s". An invalid value raises `pydantic.ValidationError`.

    Each value is parsed here, once, so that no rule sees JSON or a list as text. `model_copy` does not parse: give it
    values of the fields' types.
    """

    model_config = ConfigDict(
        frozen=True, extra="forbid", alias_generator=to_camel, populate_by_name=True, validate_default=True
    )

    cluster_name: Name = Field(description="Name of the Cluster API Cluster.")
    cluster_namespace: Name = text_field("default", description="Namespace of the Cluster.")
    pools: PoolNames = text_field(
        "",
        description="Comma-separated pools to roll out: MachineDeployments, or control-plane. The others stay held.",
    )
    scope: Scope = text_field(Scope.ALL, description="Machines to supervise.")
    max_concurrent_unavailable: Count = text_field(
        "1", ge=1, le=10_000,
        description="Maximum number of machines per scope that may be unavailable or deleting at the same time. "
        "A larger value does not speed up one pool, or pools with hooks or storage steps.",
    )  # fmt: skip
    poll_interval: Period = text_field(
        "30s", description="Maximum time between polls. A watch event triggers an earlier poll."
    )
    control_plane_timeout: Period = text_field(
        "45m", description="Fail the run if the control plane makes no progress for this long."
    )
    workers_timeout: Period = text_field(
        "60m", description="Fail the run if the workers make no progress for this long."
    )
    handover_grace: Duration = text_field(
        "2m",
        description="How long a new control-plane machine may still be starting while the next one is already "
        "deleting. 0s allows no overlap.",
    )
    budget_scope: BudgetScope = text_field(
        BudgetScope.SCOPE,
        description="Give the control plane and the workers a budget each (scope) or a shared one (cluster).",
    )
    max_remediations: Count = text_field(
        "0",
        ge=0,
        le=100,
        description="Maximum reboots and deletes per generation and per 24 h. 0 disables remediation.",
    )
    remediate: Remediate = text_field(
        Remediate.REBOOT,
        description="Allowed remediation actions. reboot-delete also deletes a Machine, with its local data.",
    )
    reboot_mode: RebootMode = text_field(RebootMode.POWERCYCLE, description="Talos reboot mode for remediation.")
    stuck_after: Period = text_field(
        "30m",
        description="Time without progress after which a machine is stuck. Bare metal can take 20-30 min to boot.",
    )
    required_conditions: Annotated[tuple[RequiredCondition, ...], parsed_by(parse_required_conditions)] = text_field(
        "",
        description="Comma-separated Machine conditions that must be True for a machine to be available. "
        "The prefix workers: or control-plane: limits one to that scope.",
    )
    tcp_generation: Annotated[str, AfterValidator(_validate_generation)] = text_field(
        "", description="metadata.generation of the control plane that started this run. Set by the trigger."
    )
    acknowledge: Switch = text_field("false", description="Start even if the last run for the same specs failed.")
    allow_two_control_planes: Switch = text_field(
        "false", description="Allow a two-machine control plane. etcd cannot tolerate a failure during the rollout."
    )
    allow_talos_admin: Switch = text_field("false", description="Accept an os:admin Talos credential.")
    repair_after: Period = text_field(
        "10m",
        description="How long a Node must not be Ready before its machine counts as broken. "
        "Choose more than a reboot takes.",
    )
    repair: Switch = text_field(
        "false",
        description="Remove only unavailable machines, even if more are down than the budget allows. "
        "Implies acknowledge.",
    )
    repair_machines: MachineNames = text_field(
        "",
        description="Comma-separated Machines whose data exists elsewhere. With replaceMachine, it stands for "
        "--data-exists-elsewhere. With repair, they may be removed while another machine is down. Alone, it retries an "
        "outdated successor although its hook or a check fails. Implies acknowledge.",
    )
    replace_machine: OptionalName = text_field(
        "",
        description="Replace this Machine and no other, whatever the schedule is. "
        "Unless Cluster API removes it, that takes `submit`, which deletes it with your credentials.",
    )

    # Supplied by the WorkflowTemplate.
    site_values: str = template_field(
        "",
        description="Defaults for empty parameters, as YAML or JSON: Cluster namespace/name -> parameter -> value. "
        "The key `defaults` (in JSON, the empty key) applies to all Clusters.",
    )
    notify: Notify = template_field(Notify.NOBODY, description="Notification receiver type.")
    notify_secret: OptionalName = template_field("", description="Secret that holds the receiver's URL.")
    windows: Annotated[Schedule, parsed_by(parse_windows)] = template_field(
        "", description="Maintenance windows. A run grants permits only inside them."
    )
    enforce: Switch = template_field("false", description="Grant permits for the Cluster's admission gate.")
    control_plane_provider: Name = template_field(
        "any", description="The controlPlaneProvider that the Cluster's RBAC and gate were exported for, or any."
    )
    worker_order: PoolNames = template_field(
        "", description="Comma-separated MachineDeployments in rollout order. Others follow by name."
    )
    sync_period: Duration = template_field(
        "0s", description="The controllers' --sync-period, for estimates and messages. 0s: unknown."
    )
    exempt: Texts = template_field(
        "", description="Comma-separated pools that are not gated: control-plane, or workers/NAME."
    )
    canary: Annotated[CanaryByPool, parsed_by(parse_canary)] = template_field(
        "", description="Soak times and approval stops, as JSON by pool."
    )
    checks: Annotated[tuple[Check, ...], parsed_by(decode_checks)] = template_field(
        "", description="Health checks, as JSON."
    )
    hooks: Annotated[HooksByPool, parsed_by(parse_hooks)] = template_field(
        "", description="The names of hooks, as JSON by pool and phase."
    )
    storage: Annotated[tuple[StorageEntry, ...], parsed_by(parse_storage)] = template_field(
        "", description="The storage systems, as JSON."
    )
    volumes: Annotated[tuple[VolumeDeclaration, ...], parsed_by(parse_volumes)] = template_field(
        "", description="What protects the other volumes, as JSON."
    )
    all_volumes: Switch = template_field(
        "false", description="The probe `localVolumes` also holds a run for unknown drivers."
    )
    preconditions: Annotated[EnabledPreconditions, parsed_by(parse_preconditions)] = template_field(
        "", description="Comma-separated probes to run before a permit."
    )
    reboot_freed: Switch = template_field(
        "false", description="Reboot each freed Sidero host that has no power management."
    )
    waive: Waivers = template_field("", description="Comma-separated preconditions to ignore: RULE or RULE/NAME.")
    deadline: Duration = template_field(
        "0s", description="Fail the run after this much time outside deliberate waits. 0s leaves the deadline to Argo."
    )
    automatic_runs: AutomaticRuns = template_field(
        AutomaticRuns.UNKNOWN, description="The runs that the trigger and the backstop start. It only affects advice."
    )
    contract: str = template_field(CONTRACT, description="Contract version of the WorkflowTemplate.")
    workflow_name: OptionalName = template_field("", description="Name of this Workflow.")
    workflow_namespace: OptionalName = template_field("", description="Namespace of this Workflow.")
    workflow_uid: str = template_field("", max_length=64, description="UID of this Workflow.")
    node_name: OptionalName = template_field("", description="Node that runs this pod.")

    kind: RunKind = RunKind.ORDINARY
    """What the run is for. It is no run parameter: validation sets it from three that are, and `for_run` changes it."""

    @field_validator("scope")
    @classmethod
    def _narrow_to_pools(cls, scope: Scope, info: ValidationInfo) -> Scope:
        """Return the smallest scope that has the named pools, so that a rule about scopes need not know of them."""
        names = info.data.get("pools", ())
        if outside := [name for name in names if scope not in (Scope.ALL, scope_of_pool_name(name))]:
            raise ValueError(f"{scope.value!r} leaves out the pool {outside[0]}; name only the pools")
        return smallest_scope(names) if names else scope

    @field_validator("kind")
    @classmethod
    def _read_kind(cls, _: RunKind, info: ValidationInfo) -> RunKind:
        given = info.data  # it lacks an invalid parameter, which has its own error
        return RunKind.of(
            replaced_machine=given.get("replace_machine", ""),
            repair=given.get("repair", False),
            machines=given.get("repair_machines", ()),
        )

    def for_run(self, kind: RunKind, *, machine: str = "", vouched_for: tuple[str, ...] = ()) -> Parameters:
        """Return the parameters of a run of this kind.

        `machine` is the one that a run of the kind REPLACE takes. The data of `vouched_for` is said to exist elsewhere.
        """
        purpose = {"repair": kind is RunKind.REPAIR, "replace_machine": machine, "repair_machines": vouched_for}
        return self.model_copy(update={"kind": kind, **purpose})

    @property
    def exceeds_one_machine(self) -> bool:
        """Whether a run of the kind REPLACE is also asked for a repair, for pools, or for another machine."""
        return bool(self.repair or self.pools or set(self.repair_machines) - {self.replace_machine})

    @property
    def serves_health_check(self) -> bool:
        """Whether it is the backstop's repair run, which permits nothing but a MachineHealthCheck's deletions."""
        return self.kind is RunKind.REPAIR and is_health_check_run_name(self.workflow_name)

    @property
    def keeps_specs(self) -> bool:
        """Whether the run rolls out no pool, so that it neither causes nor ends a pool's failure."""
        return self.kind is RunKind.REPLACE or self.serves_health_check

    @property
    def acknowledges(self) -> bool:
        """Whether the run may follow a failed one. Whoever repairs or names a machine knows of the failure."""
        return self.acknowledge or self.kind is not RunKind.ORDINARY

    @property
    def compares_workloads(self) -> bool:
        """Whether `preconditions.workloads` is on, and not waived as a whole."""
        return self.enforce and self.preconditions.workloads and "workload" not in self.waive

    @property
    def drains_nodes(self) -> bool:
        """Whether the run drains the Nodes that Cluster API would not."""
        return self.enforce and is_drain_enabled(self.preconditions.probes, self.waive)

    @property
    def tests_nodes(self) -> bool:
        """Whether `preconditions.nodeTest` is on. Its results are a part of the comparison of workloads."""
        return self.compares_workloads and self.preconditions.node_test

    def covers(self, scope: Scope) -> bool:
        """Return whether this run supervises the machines of `scope` (control-plane or workers)."""
        return self.scope in (Scope.ALL, scope)

    def with_scope(self, scope: Scope, pools: tuple[str, ...] = ()) -> Parameters:
        """Return the parameters of a run of the named pools, or without names of every pool in `scope`."""
        return self.model_copy(update={"scope": smallest_scope(pools) if pools else scope, "pools": pools})

    def reads(self, scope: Scope) -> bool:
        """Return whether this run reads the pools of `scope` (the control plane or the workers).

        With the gate, a run always reads all pools, because granting a permit depends on the state of both the control
        plane and the workers.
        """
        return self.enforce or self.covers(scope)


KNOBS = tuple(spec for spec in parameter_specs(Parameters) if spec.field_name != "kind")
"""The specifications of all run parameters, in the order of the WorkflowTemplate's arguments."""

USER_PARAMETER_SPECS = tuple(spec for spec in KNOBS if not spec.is_set_by_template)
"""The run parameters that a user or the Argo Events trigger may set. They become the WorkflowTemplate's arguments."""


REPAIR_PARAMETERS = ("repair", "repairMachines", "replaceMachine")
"""The parameters for one repair. No trigger and no config file sets them."""
PER_RUN_PARAMETERS = (
    "clusterName",
    "clusterNamespace",
    "pools",
    "scope",
    "tcpGeneration",
    "acknowledge",
    *REPAIR_PARAMETERS,
)
"""The parameters that say what one run is for. The others are its limits, which the config file can set too."""


def format_parameters(parameters: object) -> dict[str, str]:
    """Return a Python caller's run parameters in workflow syntax. Raise ValueError for an unknown name or type."""
    if parameters is None:
        return {}
    if not isinstance(parameters, Mapping):
        raise ValueError(f"parameters is {short_repr(parameters)}, expected a mapping of names to values")
    known = [spec.name for spec in USER_PARAMETER_SPECS]
    texts = {}
    for name, value in parameters.items():
        if name not in known:
            raise ValueError(f"unknown parameter {short_repr(name)}{did_you_mean(str(name), known)}")
        if not isinstance(value, str | int):
            raise ValueError(f"parameter {name} is {short_repr(value)}, expected a str, an int or a bool")
        texts[name] = str(value).lower() if isinstance(value, bool) else str(value)
    return texts
