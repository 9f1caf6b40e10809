"""Build and validate the Argo template of one hook.

A hook is Python code, a container, a reference to an installed template, or a built-in storage step. Its *values* are
the inputs that a run gives it, such as `machine`. The value `prepared` passes the result of a `beforeMachine` hook to
an `afterMachine` hook. A hook that is certain to fail is rejected here, so that it cannot fail in mid-rollout.

`build_hook_template` takes a user's hook through three steps:

1. Build the template for its kind. The `loader` imports a Python hook's file, and is None if the user's files may not
   be imported. Python hooks are then left as placeholders, and step 3 is skipped.
2. Unless the hook is a reference, add the pod's settings: kubeconfig, ServiceAccount, timeout and retries.
3. Check that the hook will get every input that it requires. For example, `successor` is always empty in
   `beforeMachine`. Each `_require_*` function raises `UserCodeError` with a cause and advice.

Three attributes of a hook name inputs. `hook.values` lists all the values that it may use, `hook.inputs` lists those
that are passed to a referenced template, and `hook.with_` holds the user's own constants from the config key `with`.
"""

import re
from collections.abc import Collection, Iterator

from guards.shared.durations import format_duration
from guards.shared.hooks import DRY_RUN_INPUT, Phase
from guards.shared.stages import TEMPLATE_REF_STEP
from workflows.manifests import storage
from workflows.manifests.hook_access import with_kubeconfig
from workflows.manifests.hook_code import PythonHookLoader
from workflows.manifests.hook_needs import iter_containers
from workflows.manifests.hook_source import (
    VALUES_ENV_VAR,
    UserCodeError,
    accepts_keyword,
    inspect_parameters,
    require_matching_parameters,
)
from workflows.manifests.hook_tags import require_declared_inputs
from workflows.manifests.hook_values import format_phases_with_value, is_always_empty
from workflows.manifests.metadata import Manifest
from workflows.manifests.pinning import UNLIMITED_DURATION
from workflows.manifests.pod_security import restricted_container_context
from workflows.manifests.template_fields import (
    input_parameters,
    input_tag,
    inputs_section,
    name_value_pairs,
    result_output,
)
from workflows.site import Site, SiteError
from workflows.site.hook_code import find_hook_phases
from workflows.site.hooks import RESERVED_ACCOUNTS, Hook
from workflows.site.prepared_input import pools_lacking_prepared_input
from workflows.site.storage_hooks import StorageHook

ENCODED_VALUES_INPUT = "rollout-values"
"""The name of the Argo input parameter that carries all of a hook's input values.

The values are encoded as base64, so that Argo and Kubernetes do not substitute variables in them.
"""

_PATCHED_ACCOUNT = re.compile(r"""serviceAccount(?:Name)?["']?\s*:\s*["']?([^\s"',}]+)""")
"""Matches the name of a ServiceAccount in the YAML or JSON text of a `podSpecPatch`."""
_POD_KINDS = ("script", "container", "containerSet", "resource", "data")


def build_hook_template(site: Site, phase: Phase, hook: Hook, loader: PythonHookLoader | None) -> Manifest:
    """Return the template of a hook of any kind. Without a loader, a `python` hook gets only its name."""
    name_field = {"name": phase.template_of(hook.name)}
    if isinstance(hook, StorageHook):
        return name_field | _storage_template(site, phase, hook)
    if loader is None and hook.python is not None:
        return name_field

    try:
        template, required = _build_user_template(phase, hook, loader)
        if loader:
            _require_supplied(site, phase, hook, required)
            require_declared_inputs(hook, template)
        return template | name_field
    except UserCodeError as error:
        where = f" ({hook.python})" if isinstance(hook.python, str) else ""
        raise SiteError(f"{phase} hook {hook.name}{where}: {error}") from error


def _storage_template(site: Site, phase: Phase, hook: StorageHook) -> Manifest:
    retry = _retry_strategy(hook) | {"expression": storage.RETRY_UNLESS_REFUSED}
    pod = storage.step_template(site, phase, hook, ENCODED_VALUES_INPUT)
    return _with_pod_settings(hook, pod | {"retryStrategy": retry})


def _build_user_template(phase: Phase, hook: Hook, loader: PythonHookLoader | None) -> tuple[Manifest, Collection[str]]:
    """Return the unnamed template of a user's hook, and the names of the inputs that the hook requires."""
    if hook.template_ref:
        return _reference_template(phase, hook), hook.inputs

    if loader and not hook.container:
        pod, required = _python_template(hook, loader)
    else:
        pod = _container_template(hook)
        required = []
    return _with_pod_settings(hook, with_kubeconfig(phase, hook, pod)), required


def _reference_template(phase: Phase, hook: Hook) -> Manifest:
    """Return a Steps template whose only step calls the hook's `templateRef`.

    This wrapper holds the hook's retry strategy, which Argo does not allow on a step.
    """
    assert hook.template_ref
    names = list(dict.fromkeys((*hook.inputs, *hook.with_)))
    step = {
        "name": TEMPLATE_REF_STEP,
        "templateRef": hook.template_ref.model_dump(by_alias=True, exclude_defaults=True),
    }

    template: Manifest = {}
    if names:
        arguments = {name: input_tag(name) for name in names}
        step["arguments"] = {"parameters": name_value_pairs(arguments)}
        template["inputs"] = inputs_section(names)
    if phase is Phase.BEFORE_MACHINE:
        template["outputs"] = {"parameters": [result_output("result", TEMPLATE_REF_STEP)]}
    return template | {"failFast": False, "retryStrategy": _retry_strategy(hook), "steps": [[step]]}


def _container_template(hook: Hook) -> Manifest:
    """Return the template of a `container` hook, which gets each value as a variable such as ROLLOUT_MACHINE."""
    assert hook.container
    container = hook.container.model_dump(mode="json", by_alias=True, exclude_defaults=True)
    names = [*hook.values, *hook.with_]
    env = {f"ROLLOUT_{name.upper().replace('-', '_')}": input_tag(name) for name in names}
    env[VALUES_ENV_VAR] = input_tag(ENCODED_VALUES_INPUT)
    container["env"] = [*name_value_pairs(env), *container.get("env", [])]
    return {"inputs": inputs_section([*names, ENCODED_VALUES_INPUT]), "container": container}


def _python_template(hook: Hook, loader: PythonHookLoader) -> tuple[Manifest, list[str]]:
    """Return a `python` hook's template and the names of its required parameters."""
    template, function = loader.load(hook)
    _require_pod(template)
    _require_account(hook, template)

    declared_inputs = {entry["name"]: entry for entry in input_parameters(template)}
    is_required_by_name = {name: not _has_value(entry) for name, entry in declared_inputs.items()}
    if function:
        # A key under `with` also counts as a parameter if the function takes it through `**kwargs`.
        is_required_by_name |= {name: False for name in hook.with_ if accepts_keyword(function, name)}
        is_required_by_name |= inspect_parameters(function)

    _require_consistent_dry_run(hook, is_required_by_name)
    require_matching_parameters(is_required_by_name, hook.with_, hook.values)

    if function:
        _add_encoded_values(template, declared_inputs)
    return template, [name for name, is_required in is_required_by_name.items() if is_required]


def _has_value(input_parameter: Manifest) -> bool:
    return any(key in input_parameter for key in ("default", "value", "valueFrom"))


def _add_encoded_values(template: Manifest, declared_inputs: dict[str, Manifest]) -> None:
    """Add the inputs of a generated script, and the environment variable from which it reads all its values."""
    missing_names = [name for name in ("machine", ENCODED_VALUES_INPUT) if name not in declared_inputs]
    parameters: list[Manifest] = [{"name": name} for name in missing_names]
    parameters += declared_inputs.values()
    template["inputs"] = template.get("inputs", {}) | {"parameters": parameters}

    script = template["script"]
    variables = name_value_pairs({VALUES_ENV_VAR: input_tag(ENCODED_VALUES_INPUT)})
    script["env"] = [*variables, *script.get("env", [])]


def _with_pod_settings(hook: Hook, template: Manifest) -> Manifest:
    """Return the template with the hook's ServiceAccount and limits. Its containers are changed in place."""
    _configure_containers(hook, template)
    defaults = {"serviceAccountName": hook.account, "automountServiceAccountToken": True, "daemon": False}
    # The template overrides these defaults, except for `daemon`: Argo does not wait for a daemon to finish.
    user_fields = {key: value for key, value in template.items() if value != {} and key != "daemon"}
    return defaults | user_fields | _limit_fields(hook, template)


def _configure_containers(hook: Hook, template: Manifest) -> None:
    if "securityContext" not in template:  # an author who sets the pod's context also decides for its containers
        for container in iter_containers(template):
            container.setdefault("securityContext", restricted_container_context())
    if hook.log_in_message:  # the kubelet keeps the last 2 KiB, and Argo appends them to the message of the pod's node
        for container in iter_containers(template):
            container["terminationMessagePolicy"] = "FallbackToLogsOnError"


def _limit_fields(hook: Hook, template: Manifest) -> Manifest:
    """Return the timeout and the retry strategy, each if the hook's config sets it or the template lacks it."""
    has_own_timeout = "activeDeadlineSeconds" in template or "timeout" in template
    sets_timeout = "timeout" in hook.model_fields_set or not has_own_timeout
    sets_retries = "retries" in hook.model_fields_set or "retryStrategy" not in template

    retries: Manifest = {"retryStrategy": _retry_strategy(hook)} if sets_retries else {}
    if not sets_timeout:
        return retries
    # Argo replaces the pod's deadline with `timeout`, so the controller's default must not fill that in.
    return {"activeDeadlineSeconds": hook.seconds, **retries, "timeout": f"{hook.seconds}s"}


def _retry_strategy(hook: Hook) -> Manifest:
    backoff = {"duration": "5s", "factor": "2", "cap": "1m", "maxDuration": format_duration(UNLIMITED_DURATION)}
    return {"limit": str(hook.retries), "retryPolicy": "Always", "backoff": backoff}


def _require_supplied(site: Site, phase: Phase, hook: Hook, required: Collection[str]) -> None:
    """Raise `UserCodeError` if a hook requires an input that is never set in its phase or for its pools.

    Without this check at export time, the hook would fail only after a machine had been removed.
    """
    for name in required:
        if is_always_empty(name, phase) and not _may_expect_empty_value(site, phase, hook, name):
            alternative = f"remove {name} from `inputs`" if hook.template_ref else f"give {name} a default"
            raise UserCodeError(
                f"it requires {name}, which is always empty in {phase}",
                f"move the hook to {format_phases_with_value(name)}, or {alternative}",
            )

    if "prepared" in required:
        _require_prepared_supplier(site, hook)


def _may_expect_empty_value(site: Site, phase: Phase, hook: Hook, name: str) -> bool:
    """Return whether beforeMachine sets this value, and the hook is also listed in another phase.

    Such a hook may require `machine` and still cope with an empty value in afterRollout, so `export` only warns.
    """
    if is_always_empty(name, Phase.BEFORE_MACHINE):
        return False
    return any(other_phase != phase for other_phase in find_hook_phases(site, hook))


def _require_prepared_supplier(site: Site, hook: Hook) -> None:
    """Raise `UserCodeError` for the first pool in which no beforeMachine hook supplies the value `prepared`."""
    for pool, before_hooks in pools_lacking_prepared_input(site, hook.name):
        if before_hooks:
            problem = f"several beforeMachine hooks ({', '.join(before_hooks)}) and none of this name"
        else:
            problem = "no beforeMachine hook"
        raise UserCodeError(
            f"it requires prepared, but {pool} has {problem}",
            f"add or rename a beforeMachine hook so that this pool has one named {hook.name}, "
            "or list both hooks only under the pools that need them",
        )


def _require_consistent_dry_run(hook: Hook, is_required_by_name: dict[str, bool]) -> None:
    """Raise `UserCodeError` if the hook's parameter `dry_run` does not fit its config key `drill`."""
    if hook.drill and DRY_RUN_INPUT not in is_required_by_name:
        cause = f"it has `drill: true` but no parameter {DRY_RUN_INPUT}, so a drill would do its real work"
        advice = f"add the parameter {DRY_RUN_INPUT} and change nothing unless it is empty, or remove the key"
        raise UserCodeError(cause, advice)
    if is_required_by_name.get(DRY_RUN_INPUT) and DRY_RUN_INPUT not in (*hook.values, *hook.with_):
        raise UserCodeError(f"it requires {DRY_RUN_INPUT}, which only a hook with `drill: true` gets", "set that key")


def _require_pod(template: Manifest) -> None:
    if template.keys() & {"steps", "dag"}:
        raise UserCodeError(
            "it is a Steps or DAG template, whose sub-templates cannot be included",
            "list its steps as separate hooks, or install it as a WorkflowTemplate and use templateRef",
        )
    if not template.keys() & set(_POD_KINDS):
        raise UserCodeError(
            "it runs no pod of its own, so the hook's ServiceAccount and timeout cannot apply",
            "use a Script, Container, ContainerSet, Resource or Data template",
        )


def find_service_accounts(template: Manifest) -> Iterator[str]:
    """Yield the ServiceAccounts that a template names for its pod or its executor."""
    for owner in (template, template.get("executor") or {}):
        if account := owner.get("serviceAccountName"):
            yield account
    yield from _PATCHED_ACCOUNT.findall(template.get("podSpecPatch", ""))


def find_container_images(template: Manifest) -> Iterator[str]:
    """Yield the images of a template's containers."""
    yield from (container["image"] for container in iter_containers(template) if "image" in container)


def _require_account(hook: Hook, template: Manifest) -> None:
    """Raise `UserCodeError` if a hook's template and the config file name different ServiceAccounts.

    The exported RBAC and the `doctor` command consider only the ServiceAccount in the config file.
    """
    for account in find_service_accounts(template):
        if account in RESERVED_ACCOUNTS:
            advice = "create a ServiceAccount for the hook, and set it as the hook's serviceAccountName"
            raise UserCodeError(f"it names the ServiceAccount {account}, which belongs to the orchestrator", advice)
        if account != hook.account:
            advice = f"set the hook's serviceAccountName to {account}, or remove it from the template"
            raise UserCodeError(f"it names the ServiceAccount {account}, but the hook has {hook.account}", advice)
