"""A run's parameters, each with its name in the Workflow, flag, environment variable, default and help.

`KNOBS` lists them all. It is the source of the WorkflowTemplate's arguments, the flags of `python -m guards` and
`capi-rollout submit`, the environment variable names and the table in docs/cli.md.

One field gives all the spellings: `poll_interval` is `pollInterval` in the Workflow, `--poll-interval` as a flag, and
`CAPI_ROLLOUT_POLL_INTERVAL` in the environment. Argo passes every value as text, such as "30s" or "false", which is
called *workflow syntax* here.

`Parameters` is the model for the steps of a run. Four *verbs*, or subcommands of `python -m guards`, have smaller
models of their own: `backstop`, `round`, `verdict` and `submit`. The end of the module derives a `ParameterSpec` from
each field of these models.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Annotated, Any, Literal

from pydantic import AfterValidator, BaseModel, BeforeValidator, ConfigDict, Field
from pydantic.alias_generators import to_camel

from guards.shared.check_specs import decode_checks
from guards.shared.parameter_types import (
    CanaryText,
    Count,
    Duration,
    HooksText,
    MachineNames,
    Name,
    Names,
    OptionalName,
    Period,
    PoolNames,
    Switch,
    Texts,
    Waivers,
    parses_with,
)
from guards.shared.preconditions import WORKLOADS_ENTRY, parse_probes
from guards.shared.stages import Stage
from guards.shared.storage import parse_storage
from guards.shared.text import did_you_mean, short_repr
from guards.shared.trials import parse_trials
from guards.shared.volumes import parse_volumes
from guards.shared.windows import parse_windows

CONTRACT = "1"
"""Version of the contract between WorkflowTemplate and image: parameter names, verbs, output files."""
ENFORCING_CONTRACT = "2"
"""The version that a WorkflowTemplate with rounds asks for, so that an image that cannot run them refuses the run."""

DEFAULT_REMEDIATIONS = "2"
"""The default of `maxRemediations` where remediation is enabled."""
ENV_PREFIX = "CAPI_ROLLOUT_"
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


class BackstopStarts(StrEnum):
    """The runs that the backstop starts. Each value includes those before it."""

    LOST_EVENTS = "lost-events"
    CONTINUE = "continue"
    ALL = "all"


def _validate_generation(text: str) -> str:
    if text and not re.fullmatch(r"[1-9]\d{0,18}", text):  # an int64 has at most 19 digits
        raise ValueError(f"{text!r} is not a metadata.generation (a whole number, or empty)")
    return text


def _parse_condition_types(value: object) -> object:
    """Parse and validate comma-separated condition types. Empty text yields none.

    Spaces and duplicates are ignored, but an empty entry between commas is an error.
    """
    names = value
    if isinstance(value, str):
        if not value.strip():
            return ()
        names = tuple(dict.fromkeys(name.strip() for name in value.split(",")))
    if isinstance(names, tuple) and not all(_is_required_condition(str(name)) for name in names):
        raise ValueError(
            f"{value!r} is not a list of condition types (as StorageSettled,example.com/Quiet); "
            "each may have the prefix workers: or control-plane:"
        )
    return names


def _is_required_condition(entry: str) -> bool:
    """Return whether the entry has the form `TYPE` or `SCOPE:TYPE`."""
    scope, colon, condition_type = entry.rpartition(":")
    if colon and scope not in SCOPES:
        return False
    return bool(_CONDITION_TYPE.fullmatch(condition_type))


def required_condition_types(entries: tuple[str, ...], scope: Role) -> tuple[str, ...]:
    """Return the condition types that `requiredConditions` asks of the machines of one scope."""
    condition_types: list[str] = []
    for entry in entries:
        scope_prefix, _, condition_type = entry.rpartition(":")  # "workers:StorageSettled", or "StorageSettled"
        if scope_prefix in ("", scope) and condition_type not in condition_types:
            condition_types.append(condition_type)
    return tuple(condition_types)


ConditionTypes = Annotated[tuple[str, ...], BeforeValidator(_parse_condition_types)]


_field: Any = Field
"""An untyped alias of pydantic's `Field`, so that type checkers accept a string default such as "30s" for a duration.

The default is validated like any value that the Workflow passes.
"""


def _template_field(default: str, **options: Any) -> Any:
    """Return a field that the WorkflowTemplate sets itself, so that it is no argument of a run."""
    return _field(default, json_schema_extra={"own": True}, **options)


class Parameters(BaseModel):
    """The validated, immutable parameters of one run.

    Fields accept their Python name (`cluster_name`) or workflow name (`clusterName`), and values in workflow syntax
    such as "30s". An invalid value raises `pydantic.ValidationError`.
    """

    model_config = ConfigDict(
        frozen=True, extra="forbid", alias_generator=to_camel, populate_by_name=True, validate_default=True
    )

    cluster_name: Name = Field(description="Name of the Cluster API Cluster.")
    cluster_namespace: Name = _field("default", description="Namespace of the Cluster.")
    scope: Scope = _field(Scope.ALL, description="Machines to supervise.")
    max_concurrent_unavailable: Count = _field(
        "1", ge=1, le=10_000,
        description="Maximum number of machines per scope that may be unavailable or deleting at the same time. "
        "A larger value does not speed up one pool, or pools with hooks or storage steps.",
    )  # fmt: skip
    poll_interval: Period = _field(
        "30s", description="Maximum time between polls. A watch event triggers an earlier poll."
    )
    control_plane_timeout: Period = _field(
        "45m", description="Fail the run if the control plane makes no progress for this long."
    )
    workers_timeout: Period = _field("60m", description="Fail the run if the workers make no progress for this long.")
    handover_grace: Duration = _field(
        "2m",
        description="How long a new control-plane machine may still be starting while the next one is already "
        "deleting (G3). 0s allows no overlap.",
    )
    budget_scope: BudgetScope = _field(
        BudgetScope.SCOPE,
        description="Give the control plane and the workers a budget each (scope) or a shared one (cluster).",
    )
    max_remediations: Count = _field(
        "0",
        ge=0,
        le=100,
        description="Maximum reboots and deletes per generation and per 24 h. 0 disables remediation.",
    )
    remediate: Remediate = _field(
        Remediate.REBOOT_DELETE,
        description="Allowed remediation actions. Use reboot to never delete a Machine, e.g. with local disks.",
    )
    reboot_mode: RebootMode = _field(RebootMode.POWERCYCLE, description="Talos reboot mode for remediation.")
    stuck_after: Period = _field(
        "30m",
        description="Time without progress after which a machine is stuck. Bare metal can take 20-30 min to boot.",
    )
    required_conditions: ConditionTypes = _field(
        "",
        description="Comma-separated Machine conditions that must be True for a machine to be available. "
        "The prefix workers: or control-plane: limits one to that scope.",
    )
    tcp_generation: Annotated[str, AfterValidator(_validate_generation)] = _field(
        "", description="metadata.generation of the control plane that started this run. Set by the trigger."
    )
    acknowledge: Switch = _field("false", description="Start even if the last run for the same specs failed.")
    allow_two_control_planes: Switch = _field(
        "false", description="Allow a two-machine control plane. etcd cannot tolerate a failure during the rollout."
    )
    allow_talos_admin: Switch = _field("false", description="Accept an os:admin Talos credential.")
    repair_after: Period = _field(
        "10m",
        description="Enforce mode: how long a Node must not be Ready before its machine counts as broken. "
        "Choose more than a reboot takes.",
    )
    repair: Switch = _field(
        "false",
        description="Enforce mode: remove only unavailable machines, even if more are down than the budget allows. "
        "Implies acknowledge.",
    )
    repair_machines: MachineNames = _field(
        "",
        description="Enforce mode: comma-separated Machines whose data exists elsewhere. With repair, they may be "
        "removed while another machine is down. Without it, an outdated successor is retried although its hook or "
        "a check fails. Implies acknowledge.",
    )

    site_values: str = _template_field(
        "",
        description="Defaults for empty parameters, as YAML or JSON: Cluster namespace/name -> parameter -> value. "
        "The key `defaults` (in JSON, the empty key) applies to all Clusters.",
    )
    notify: Notify = _template_field(Notify.NOBODY, description="Notification receiver type.")
    notify_secret: OptionalName = _template_field("", description="Secret that holds the receiver's URL.")
    windows: Annotated[str, parses_with(parse_windows)] = _template_field(
        "", description="Maintenance windows. Enforce mode grants permits only inside them."
    )
    enforce: Switch = _template_field("false", description="Grant permits for the Cluster's admission gate.")
    control_plane_provider: Name = _template_field(
        "talos", description="The controlPlaneProvider that the Cluster's RBAC, trigger and gate were exported for."
    )
    worker_order: PoolNames = _template_field(
        "", description="Enforce mode: comma-separated MachineDeployments in rollout order. Others follow by name."
    )
    sync_period: Duration = _template_field(
        "0s", description="Enforce mode: the controllers' --sync-period, for estimates and messages. 0s: unknown."
    )
    exempt: Texts = _template_field(
        "", description="Comma-separated pools that are not gated: control-plane, or workers/NAME."
    )
    canary: CanaryText = _template_field(
        "", description="Enforce mode: soak times and approval stops, as JSON by pool."
    )
    checks: Annotated[str, parses_with(decode_checks)] = _template_field(
        "", description="Enforce mode: health checks, as JSON."
    )
    hooks: HooksText = _template_field("", description="Enforce mode: the names of hooks, as JSON by pool and phase.")
    storage: Annotated[str, parses_with(parse_storage)] = _template_field(
        "", description="Enforce mode: the storage systems, as JSON."
    )
    volumes: Annotated[str, parses_with(parse_volumes)] = _template_field(
        "", description="Enforce mode: what protects the other volumes, as JSON."
    )
    all_volumes: Switch = _template_field(
        "false", description="Enforce mode: the probe `localVolumes` also holds a run for unknown drivers."
    )
    preconditions: Annotated[str, parses_with(parse_probes)] = _template_field(
        "", description="Enforce mode: comma-separated probes to run before a permit."
    )
    reboot_freed: Switch = _template_field(
        "false", description="Enforce mode: reboot each freed Sidero host that has no power management."
    )
    waive: Waivers = _template_field("", description="Comma-separated preconditions to ignore: RULE or RULE/NAME.")
    deadline: Duration = _template_field(
        "0s", description="Fail the run after this much time outside deliberate waits. 0s leaves the deadline to Argo."
    )
    contract: str = _template_field(CONTRACT, description="Contract version of the WorkflowTemplate.")
    workflow_name: OptionalName = _template_field("", description="Name of this Workflow.")
    workflow_namespace: OptionalName = _template_field("", description="Namespace of this Workflow.")
    workflow_uid: str = _template_field("", max_length=64, description="UID of this Workflow.")
    node_name: OptionalName = _template_field("", description="Node that runs this pod.")

    @property
    def acknowledges(self) -> bool:
        """Whether the run may follow a failed one. Whoever repairs or names a machine knows of the failure."""
        return self.acknowledge or self.repair or bool(self.repair_machines)

    @property
    def compares_workloads(self) -> bool:
        """Whether `preconditions.workloads` is on, and not waived as a whole."""
        is_enabled = self.enforce and WORKLOADS_ENTRY in self.preconditions.split(",")
        return is_enabled and "workload" not in self.waive

    def covers(self, scope: Scope) -> bool:
        """Return whether this run supervises the machines of `scope` (control-plane or workers)."""
        return self.scope in (Scope.ALL, scope)

    def reads(self, scope: Scope) -> bool:
        """Return whether this run reads the pools of `scope` (the control plane or the workers).

        In enforce mode a run always reads all pools, because granting a permit depends on the state of both the control
        plane and the workers.
        """
        return self.enforce or self.covers(scope)


NO_CONTROL_PLANES = "none"
"""The value of the backstop's `controlPlanes` that selects none. An empty value selects each TalosControlPlane."""
MAY_PING_OUTPUT = "may-ping"
"""The output with which a step of the backstop says that it has neither failed nor left anything unannounced."""


_VERB_CONFIG = ConfigDict(
    frozen=True, extra="forbid", alias_generator=to_camel, populate_by_name=True, defer_build=True
)
"""The settings of the models below. A pod needs at most one of them, so each is built on first use."""


class BackstopParameters(BaseModel):
    """The parameters of the periodic resync (`backstop`). An invalid value raises `pydantic.ValidationError`."""

    model_config = _VERB_CONFIG

    namespaces: Names = Field(description="Comma-separated namespaces that contain Clusters.")
    control_planes: Texts = _field(
        "",
        validate_default=True,
        description="Comma-separated NAMESPACE/KIND of the control planes, or `none`. Empty: each TalosControlPlane.",
    )
    skip_clusters: Texts = _field(
        "", validate_default=True, description="Comma-separated NAMESPACE/NAME of the Clusters with `trigger: false`."
    )
    clusters: Texts = _field(
        "",
        validate_default=True,
        description="Comma-separated NAMESPACE/NAME of the Clusters to compare with the record in their Lease.",
    )
    starts: BackstopStarts = _field(
        BackstopStarts.LOST_EVENTS,
        description="The runs to start: those of lost events, also those that continue a rollout, or all.",
    )
    ping_secret: OptionalName = _field("", description="Secret that holds the URL to ping after the pass.")
    workflow_namespace: Name = Field(description="Namespace of the runs.")
    instance_id: str = Field(
        "",
        pattern=r"^([A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)?$",
        description="instanceID of the workflow controller, if it has one.",
    )
    contract: str = Field(CONTRACT, description="Contract version of the WorkflowTemplate.")


class RoundParameters(BaseModel):
    """The parameters of `python -m guards round`.

    That command runs in a pod that follows a machine's replacement, so that Argo shows it and runs its hooks. An
    invalid value raises `pydantic.ValidationError`.
    """

    model_config = _VERB_CONFIG

    cluster_name: Name
    cluster_namespace: Name
    scope: Scope
    round: Count = Field(description="With a stage, the number of the round.")
    sequence: str = Field(description="The id of the rounds that this one belongs to.")
    stage: Stage | None = Field(None, description="The stage to wait in. Without one, wait for the next round.")
    chained: bool = Field(False, description="Wait until hooks are due or the following round begins, and pass it on.")
    contract: str = CONTRACT
    workflow_name: OptionalName
    workflow_namespace: OptionalName
    workflow_uid: str


class VerdictParameters(BaseModel):
    """The parameters of `python -m guards verdict`. An invalid value raises `pydantic.ValidationError`."""

    model_config = _VERB_CONFIG

    cluster_name: Name
    cluster_namespace: Name
    call: str = Field(description="The trials to wait for, with their values.")
    trials: Annotated[str, parses_with(parse_trials)] = Field(
        description="All trials of the WorkflowTemplate, as JSON."
    )
    drill: Switch = Field(description="Whether the Workflow is a drill, not a run.")
    contract: str = CONTRACT
    workflow_name: OptionalName
    workflow_namespace: OptionalName
    workflow_uid: str


class SubmitParameters(BaseModel):
    """The parameters of `python -m guards submit`, a step of a user's own Workflow."""

    model_config = _VERB_CONFIG

    arguments: dict[str, str] = Field(description="The validated arguments of the run, with its Cluster.")
    node: str = Field(min_length=1, description="The full name of the step's Argo node.")
    contract: str = CONTRACT
    workflow_name: OptionalName
    workflow_namespace: Name
    workflow_uid: str = Field(min_length=1)

    @property
    def cluster_name(self) -> str:
        return self.arguments["clusterName"]

    @property
    def cluster_namespace(self) -> str:
        return self.arguments["clusterNamespace"]


@dataclass(frozen=True, slots=True)
class ParameterSpec:
    """The specification of one parameter. `default` is in workflow syntax, or None if a value is required."""

    name: str
    field_name: str
    default: str | None
    choices: tuple[str, ...]
    help: str
    is_set_by_template: bool
    """True if the WorkflowTemplate sets this parameter itself, as it does for the run's identity.

    False if a user may set it.
    """

    @property
    def flag(self) -> str:
        return "--" + self.field_name.replace("_", "-")

    @property
    def env(self) -> str:
        return ENV_PREFIX + self.field_name.upper()


def _parameter_specs(model: type[BaseModel]) -> tuple[ParameterSpec, ...]:
    specs = []
    for field, info in model.model_fields.items():
        choices: tuple[str, ...] = ()
        if isinstance(info.annotation, type) and issubclass(info.annotation, StrEnum):
            choices = tuple(info.annotation)
        extra: Any = info.json_schema_extra or {}
        specs.append(
            ParameterSpec(
                name=to_camel(field),
                field_name=field,
                default=None if info.is_required() else str(info.default),
                choices=tuple(str(choice) for choice in choices),
                help=info.description or "",
                is_set_by_template=bool(extra.get("own")),
            )
        )
    return tuple(specs)


KNOBS = _parameter_specs(Parameters)
"""The specifications of all run parameters, in the order of the WorkflowTemplate's arguments."""

USER_PARAMETER_SPECS = tuple(spec for spec in KNOBS if not spec.is_set_by_template)
"""The run parameters that a user or the Argo Events trigger may set. They become the WorkflowTemplate's arguments."""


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


REPAIR_PARAMETERS = ("repair", "repairMachines")
"""The parameters that only an operator sets, for one run. No trigger and no config file does."""
PER_RUN_PARAMETERS = ("clusterName", "clusterNamespace", "scope", "tcpGeneration", "acknowledge", *REPAIR_PARAMETERS)
"""The parameters that say what one run is for. The others are its limits, which the config file can set too."""

BACKSTOP_SPECS = _parameter_specs(BackstopParameters)
"""The parameter specifications of the `backstop` command, the periodic resync."""

ROUND_SPECS = _parameter_specs(RoundParameters)
"""The parameter definitions of `python -m guards round`.

That command's pod shows a machine's replacement in the Argo UI, and ends when hooks are due or the round is over. The
command has no flags, because only the WorkflowTemplate calls it.
"""

SUBMIT_SPECS = _parameter_specs(SubmitParameters)
VERDICT_SPECS = _parameter_specs(VerdictParameters)
