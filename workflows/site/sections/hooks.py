"""The model of a `hooks` section in the config file. This module never imports the user's hook code."""

import re
from collections.abc import Iterator
from datetime import timedelta
from typing import Annotated, Any

from pydantic import AfterValidator, Field, WithJsonSchema, model_validator

from guards.shared.argo.hooks import DRY_RUN_INPUT, HOOK_INPUTS, Phase
from guards.shared.durations import parse_duration
from guards.shared.messages.text import did_you_mean, short_repr
from workflows.site.sections.forms import (
    NOT_BLANK,
    PATTERN_DESCRIPTIONS,
    PYTHON_REFERENCE,
    ConfigSection,
    Duration,
    Items,
    Name,
)
from workflows.site.sections.pods import ObjectName
from workflows.site.sections.workload_rules import WorkloadRule

HOOK_ACCOUNT = "capi-rollout-hook"
"""The default ServiceAccount of hooks. It may only write Argo's task results."""
RESERVED_ACCOUNTS = frozenset(
    f"capi-rollout-{name}"
    for name in ("runner", "remediator", "sensor", "event-source", "backstop", "drill", "submitter", "storage-step")
)
"""The orchestrator's own ServiceAccounts. Hooks must not use them, because most can write permits or start a run."""
_MAX_HOOK_NAME_CHARS = 40  # so that its template's name, with the prefix, stays within 63 characters


class HookEnv(ConfigSection):
    """An environment variable of a hook's container."""

    name: Annotated[str, Field(pattern=NOT_BLANK)]
    """Name of the variable."""
    value: str | None = None
    """The variable's value. Set this or `valueFrom`."""
    value_from: dict[str, Any] | None = None
    """A Kubernetes `EnvVarSource`, such as `secretKeyRef`."""

    @model_validator(mode="after")
    def _require_one_source(self) -> HookEnv:
        if (self.value is None) == (self.value_from is None):
            raise ValueError("expected exactly one of value and valueFrom")
        return self


class HookContainer(ConfigSection):
    """A container that runs as a hook."""

    image: Annotated[str, Field(pattern=NOT_BLANK)]
    """The image, with its tag or digest."""
    command: Items[str] = Field(default=(), strict=False)
    """The entrypoint. Without it, Argo looks it up in the image's registry."""
    args: Items[str] = Field(default=(), strict=False)
    """Arguments of the entrypoint."""
    env: Items[HookEnv] = Field(default=(), strict=False)
    """Additional environment variables for the hook's container."""


class TemplateRef(ConfigSection):
    """A reference to a template in a separately installed WorkflowTemplate, to run as a hook."""

    name: ObjectName
    """Name of the WorkflowTemplate in `argo.namespace`."""
    template: Annotated[str, Field(pattern=NOT_BLANK)]
    """Name of the template to run within the referenced WorkflowTemplate."""
    cluster_scope: bool = False
    """True if `name` refers to a ClusterWorkflowTemplate instead of a WorkflowTemplate."""


def _validate_name_length(name: str) -> str:
    if len(name) > _MAX_HOOK_NAME_CHARS:
        raise ValueError(f"{len(name)} characters, expected at most {_MAX_HOOK_NAME_CHARS}")
    return name


def _validate_python(code: object) -> object:
    """Accept FILE:ATTRIBUTE, or an object from a program, such as a function."""
    is_bad_reference = isinstance(code, str) and not re.fullmatch(PYTHON_REFERENCE, code)
    is_plain_data = isinstance(code, dict | list | int | float)
    if is_bad_reference or is_plain_data:
        raise ValueError(f"seen {short_repr(code)}, expected {PATTERN_DESCRIPTIONS[PYTHON_REFERENCE]}")
    return code


def _to_input_name(key: str) -> str:
    """Spell a key of `with` like the run's inputs: `Dry-Run` becomes `dry_run`."""
    return key.lower().replace("-", "_")


def _validate_with_keys(constants: dict[str, str]) -> dict[str, str]:
    """Validate the keys of a hook's `with`. A key must not hide a value that the run provides."""
    for key in constants:
        if not re.fullmatch(r"[A-Za-z_][A-Za-z0-9_-]*", key):
            raise ValueError(f"seen the key {key!r}, expected letters, digits, underscores and hyphens")
        # A key `values` would become ROLLOUT_VALUES, the variable in which a Python hook receives all its inputs.
        if _to_input_name(key) in (*HOOK_INPUTS, "values"):
            raise ValueError(f"{key} is provided by the run; choose another name")
    return constants


def _validate_input_name(name: str) -> str:
    if name not in HOOK_INPUTS:
        hint = did_you_mean(name, list(HOOK_INPUTS))
        if not hint:
            hint = f", expected one of {', '.join(HOOK_INPUTS)}"
        raise ValueError(f"{name} is not a value of the run{hint}")
    return name


def _reject_reserved_account(name: str) -> str:
    if name in RESERVED_ACCOUNTS:
        raise ValueError(f"{name} belongs to the orchestrator; create a ServiceAccount for the hook, or remove the key")
    return name


def _validate_timeout(text: str) -> str:
    if not timedelta(seconds=10) <= parse_duration(text) <= timedelta(days=1):
        raise ValueError(f"{text!r} is out of range, expected 10s to 24h")
    return text


class Hook(ConfigSection):
    """A step of your own in an enforced rollout: one entry under `hooks`, or an argument of `Site.with_hooks`.

    The keyword arguments are the keys of the config file in snake case, with `with_` for `with`. `python` also takes
    the `@script` function or the Hera template itself: `Hook(name="rook", python=record, timeout="5m")`.
    An invalid argument raises `ValueError`.
    """

    name: Annotated[Name, AfterValidator(_validate_name_length)]
    """Name of the step, up to 40 characters.

    If the config file uses one name for several hooks of the same phase, they must be defined identically.
    """
    python: Annotated[
        Any, AfterValidator(_validate_python), WithJsonSchema({"type": "string", "pattern": PYTHON_REFERENCE})
    ] = None
    """A hook written in Python, as `FILE:ATTRIBUTE` of a Hera `@script` function or template.

    The path is relative to the config file. `export` imports the file, also with `--check`. Set exactly one
    of `python`, `container` and `templateRef`.
    """
    container: HookContainer | None = None
    """A container to run as the hook.

    It receives the run's values and the `with` entries as environment variables, such as `ROLLOUT_MACHINE`.
    """
    template_ref: TemplateRef | None = None
    """A template in a separately installed WorkflowTemplate to run as the hook."""
    inputs: Items[Annotated[str, AfterValidator(_validate_input_name)]] = Field(default=(), strict=False)
    """For a `templateRef` hook: which of the values available to hooks, such as `machine`, to pass to the template as
    input parameters.
    """
    with_: Annotated[dict[str, str], AfterValidator(_validate_with_keys), Field(alias="with")] = Field(default={})
    """Additional inputs for the hook, as constant strings."""
    service_account_name: Annotated[ObjectName, AfterValidator(_reject_reserved_account)] | None = None
    """The ServiceAccount that the hook runs as, which you create in `argo.namespace`.

    The default, `capi-rollout-hook`, may only report results to Argo.
    """
    workload_rules: Items[WorkloadRule] = Field(default=(), strict=False)
    """What the hook may do in the workload cluster. It gets `$KUBECONFIG` for an account that `connect` creates."""
    timeout: Annotated[Duration, AfterValidator(_validate_timeout)] = "10m"
    """Time limit for each attempt of the hook.

    All `templateRef` hooks share one limit, the longest that any of them sets.
    """
    retries: Annotated[int, Field(ge=0, le=20)] = 2
    """Number of times to retry the hook after a failure, a timeout or a lost pod."""
    drill: bool = False
    """Let a drill call the hook. It must take the value `dry_run`, and change nothing unless that is empty."""
    log_in_message: bool = False
    """If the hook fails, put the end of its log into the run's status message.

    From there it reaches `report`, notifications and Kubernetes Events, so set this only if the hook prints no secret.
    `watch` and `explain` show the log in any case.
    """
    after_storage: bool = False
    """For an `afterMachine` hook: run it after the storage steps, and after all hooks without this key.

    Set it if the hook waits for data to recover, because the storage step starts that recovery.
    """

    @model_validator(mode="after")
    def _check_consistency(self) -> Hook:
        sources = (self.python, self.container, self.template_ref)
        if sum(source is not None for source in sources) != 1:
            raise ValueError("expected exactly one of python, container and templateRef")
        if self.template_ref:
            self._reject_pod_settings()
        elif self.inputs:
            raise ValueError("inputs is only for a templateRef; other hooks get their values without it")
        self._reject_overridden_inputs()
        return self

    def _reject_pod_settings(self) -> None:
        """Reject the keys that need a pod which `export` generates. A referenced template defines its own."""
        if self.service_account_name:
            raise ValueError("serviceAccountName cannot apply to a templateRef; set it in the referenced template")
        if self.workload_rules:
            raise ValueError("workloadRules cannot apply to a templateRef; mount a kubeconfig in that template")
        if self.log_in_message:
            raise ValueError(
                "logInMessage cannot apply to a templateRef; "
                "set terminationMessagePolicy: FallbackToLogsOnError on the container of that template"
            )
        if self.drill:
            raise ValueError("drill cannot apply to a templateRef, which a drill never starts; remove the key")

    def _reject_overridden_inputs(self) -> None:
        """Reject a variable or constant that would override what another key provides."""
        variables = [variable.name for variable in self.container.env] if self.container else []
        if self.workload_rules and "KUBECONFIG" in variables:
            raise ValueError("workloadRules provides KUBECONFIG; remove it from env")
        if self.drill and any(_to_input_name(key) == DRY_RUN_INPUT for key in self.with_):
            raise ValueError(f"drill provides {DRY_RUN_INPUT}; remove it from `with`")
        if self.drill and "ROLLOUT_DRY_RUN" in variables:
            raise ValueError("drill provides ROLLOUT_DRY_RUN; remove it from env")

    @property
    def values(self) -> tuple[str, ...]:
        """The names of the values that the hook may declare."""
        return (*HOOK_INPUTS, DRY_RUN_INPUT) if self.drill else tuple(HOOK_INPUTS)

    @property
    def account(self) -> str:
        return self.service_account_name or HOOK_ACCOUNT

    @property
    def seconds(self) -> int:
        return int(parse_duration(self.timeout).total_seconds())


class Hooks(ConfigSection):
    """Your own steps to run before or after a rollout, and before or after each machine.

    The hooks in each list run in order, except that those with `afterStorage` run last.
    """

    before_rollout: Items[Hook] = Field(default=(), strict=False)
    """Hooks that run once per run, before the first machine is removed."""
    before_machine: Items[Hook] = Field(default=(), strict=False)
    """Hooks that run before each machine is removed."""
    after_machine: Items[Hook] = Field(default=(), strict=False)
    """Hooks that run after each machine has been replaced."""
    after_rollout: Items[Hook] = Field(default=(), strict=False)
    """Hooks that run at the end of a run, also after a failure or a stop. A failed hook does not skip the others."""

    def of(self, phase: Phase) -> tuple[Hook, ...]:
        hooks: tuple[Hook, ...] = getattr(self, phase.name.lower())
        return hooks

    def each(self) -> Iterator[tuple[Phase, int, Hook]]:
        """Yield every hook with its phase, and its index in that phase's list."""
        for phase in Phase:
            for index, hook in enumerate(self.of(phase)):
                yield phase, index, hook

    def __bool__(self) -> bool:
        return any(self.of(phase) for phase in Phase)

    def __add__(self, other: Hooks) -> Hooks:
        return Hooks.model_validate({phase.value: self.of(phase) + other.of(phase) for phase in Phase})
