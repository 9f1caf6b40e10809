"""The Argo templates of the hooks: a Steps template for each phase, and one template for each hook.

One WorkflowTemplate serves all clusters, so a phase's template has a step for every hook of that phase in the config
file. During a run, its input `call` selects the hooks that are due and gives each its values. The call is JSON, encoded
as base64, and Argo skips the step of each hook that it does not name:

    {"drain-storage": {"cluster": "homelab", "machine": "homelab-workers-old", ...}}

A hook is Python code, a container, a `templateRef` or a built-in storage step. Three attributes name its inputs.
`hook.values` lists those that a run provides, such as `machine`. `hook.inputs` lists those that are passed to a
referenced template. `hook.with_` holds the constants under `with`. The value `prepared` passes the result of a
`beforeMachine` hook to an `afterMachine` hook, so it is set only if both exist.

A hook that is certain to fail is rejected with a `UserCodeError`, so that it cannot fail in mid-rollout. The `loader`
is None if the user's files may not be imported. Python hooks are then placeholders, and no hook's inputs are validated.
"""

from collections.abc import Collection, Iterable
from itertools import chain

from guards.shared.argo.hooks import CALL_PARAMETER, DRY_RUN_INPUT, Phase
from guards.shared.argo.stages import TEMPLATE_REF_STEP
from workflows.manifests.argo.expressions import (
    expression_tag,
    forward_inputs,
    input_parameters,
    input_tag,
    inputs_section,
    name_value_pairs,
    result_output,
)
from workflows.manifests.argo.key_order import move_name_keys_first
from workflows.manifests.hooks import storage
from workflows.manifests.hooks.pods import find_service_accounts, retry_strategy, with_kubeconfig, with_pod_settings
from workflows.manifests.hooks.program import (
    VALUES_ENV_VAR,
    accepts_keyword,
    inspect_parameters,
    require_matching_parameters,
)
from workflows.manifests.hooks.python_hooks import PythonHookLoader
from workflows.manifests.hooks.tags import require_declared_inputs
from workflows.manifests.hooks.values import format_phases_with_value, is_always_empty
from workflows.manifests.metadata import Manifest
from workflows.manifests.user_code_error import UserCodeError
from workflows.site import Site, SiteError
from workflows.site.hook_levels import find_hook_phases, pools_lacking_prepared_input
from workflows.site.sections.hooks import HOOK_ACCOUNT, RESERVED_ACCOUNTS, Hook
from workflows.site.storage_levels import StorageHook

DECODED_CALL = (
    f"fromJSON(inputs.parameters.{CALL_PARAMETER} == '' ? '{{}}' : fromBase64(inputs.parameters.{CALL_PARAMETER}))"
)
"""Argo expression that decodes the input parameter listing the hooks to run and their values."""

ENCODED_VALUES_INPUT = "rollout-values"
"""The input with all of a hook's values, in base64 so that Argo and Kubernetes substitute no variables in them."""


def build_templates(site: Site) -> list[Manifest]:
    """Return the Argo templates that run the user's hooks.

    This imports the user's Python hook files, unless `site` disables that. Raises SiteError if a hook cannot be
    imported or used.

    Add the templates to the WorkflowTemplate only after `pin_workflow_defaults`, so that they keep their timeouts.
    """
    loader = None
    if site.hook_files.importable:
        loader = PythonHookLoader(site.hook_files.folder, site.image.reference)

    manifests = []
    for phase in Phase:
        if hooks := site.hooks_in(phase):
            hook_templates = [_build_hook_template(site, phase, hook, loader) for hook in hooks]
            manifests.append(_phase_template(phase, zip(hooks, hook_templates, strict=True)))
            manifests += hook_templates
    return [move_name_keys_first(manifest) for manifest in manifests]


def load_hook_template(site: Site, phase: Phase, hook: Hook) -> Manifest:
    """Return the template of one hook. This imports its file. Raises SiteError."""
    return _build_hook_template(site, phase, hook, PythonHookLoader(site.hook_files.folder, site.image.reference))


def workflow_fields(site: Site) -> Manifest:
    """Return the WorkflowTemplate spec fields that set the hooks' ServiceAccount and default deadline.

    They are set for the whole Workflow, so that hooks defined by `templateRef` inherit them. The caller must merge them
    into the spec last, so that they override any other value.
    """
    hooks = list(chain.from_iterable(map(site.hooks_in, Phase)))
    if not hooks:
        return {}

    fields: Manifest = {"serviceAccountName": HOOK_ACCOUNT}
    timeouts = [hook.seconds for hook in hooks if hook.template_ref]
    if timeouts:
        fields["templateDefaults"] = {"activeDeadlineSeconds": max(timeouts)}
    return fields


def _phase_template(phase: Phase, hooks: Iterable[tuple[Hook, Manifest]]) -> Manifest:
    """Return the Steps template that runs a phase's hooks in order. `hooks` pairs each with its template."""
    steps = []
    for hook, template in hooks:
        step = build_hook_step(hook, template, hook.name)
        if phase is Phase.AFTER_ROLLOUT:
            step["continueOn"] = {"failed": True, "error": True}
        steps.append(step)

    phase_template: Manifest = {"name": phase.template, "inputs": inputs_section([CALL_PARAMETER])}
    if phase is Phase.BEFORE_MACHINE:  # the afterMachine hooks get these results as `prepared`
        results = [result_output(step["name"], step["name"]) for step in steps]
        phase_template["outputs"] = {"parameters": results}
    phase_template["failFast"] = False
    phase_template["steps"] = [[step] for step in steps]  # Argo runs the groups one after another
    return phase_template


def build_hook_step(hook: Hook, template: Manifest, key: str, values: str = "") -> Manifest:
    """Return the Argo step that runs a hook if the call has an entry named `key`.

    The hook gets the values of that entry, unless `values` gives another Argo expression for them. The arguments must
    be valid even if the hook is skipped, because Argo substitutes them before it evaluates `when`.
    """
    values_expression = values or f"{DECODED_CALL}['{key}']"
    argument_values = {name: expression_tag(f"{values_expression}?.{name} ?? ''") for name in hook.values}
    argument_values[ENCODED_VALUES_INPUT] = expression_tag(f"toBase64(toJson({values_expression}))")
    argument_values |= hook.with_

    arguments = {}
    for parameter in input_parameters(template):
        name = parameter["name"]
        if name in argument_values:
            arguments[name] = argument_values[name]

    step = {"name": key, "template": template["name"], "when": expression_tag(f"'{key}' in {DECODED_CALL}")}
    if arguments:
        step["arguments"] = {"parameters": name_value_pairs(arguments)}
    return step


def _build_hook_template(site: Site, phase: Phase, hook: Hook, loader: PythonHookLoader | None) -> Manifest:
    """Return the template of a hook of any kind. Without a loader, a `python` hook gets only its name."""
    name_field = {"name": phase.template_of(hook.name)}
    if isinstance(hook, StorageHook):
        retry = retry_strategy(hook) | {"expression": storage.RETRY_UNLESS_REFUSED}
        pod_template = storage.step_template(site, phase, hook, ENCODED_VALUES_INPUT)
        return name_field | with_pod_settings(hook, pod_template | {"retryStrategy": retry})
    if loader is None and hook.python is not None:
        return name_field

    try:
        template, required_inputs = _build_user_template(phase, hook, loader)
        if loader:
            _require_supplied(site, phase, hook, required_inputs)
            require_declared_inputs(hook, template)
        return template | name_field
    except UserCodeError as error:
        where = f" ({hook.python})" if isinstance(hook.python, str) else ""
        raise SiteError(f"{phase} hook {hook.name}{where}: {error}") from error


def _build_user_template(phase: Phase, hook: Hook, loader: PythonHookLoader | None) -> tuple[Manifest, Collection[str]]:
    """Return the unnamed template of a user's hook, and the names of the inputs that the hook requires."""
    if hook.template_ref:
        return _reference_template(phase, hook), hook.inputs

    if loader and not hook.container:
        pod_template, required_inputs = _python_template(hook, loader)
    else:
        pod_template = _container_template(hook)
        required_inputs = []
    return with_pod_settings(hook, with_kubeconfig(phase, hook, pod_template)), required_inputs


def _reference_template(phase: Phase, hook: Hook) -> Manifest:
    """Return a Steps template whose only step calls the hook's `templateRef`.

    This wrapper holds the hook's retry strategy, which Argo does not allow on a step.
    """
    assert hook.template_ref
    input_names = list(dict.fromkeys((*hook.inputs, *hook.with_)))
    step = {
        "name": TEMPLATE_REF_STEP,
        "templateRef": hook.template_ref.model_dump(by_alias=True, exclude_defaults=True),
    }

    template: Manifest = {}
    if input_names:
        step["arguments"] = {"parameters": name_value_pairs(forward_inputs(*input_names))}
        template["inputs"] = inputs_section(input_names)
    if phase is Phase.BEFORE_MACHINE:  # its result reaches the afterMachine hooks as `prepared`
        template["outputs"] = {"parameters": [result_output("result", TEMPLATE_REF_STEP)]}
    return template | {"failFast": False, "retryStrategy": retry_strategy(hook), "steps": [[step]]}


def _container_template(hook: Hook) -> Manifest:
    """Return the template of a `container` hook, which gets each value as a variable such as ROLLOUT_MACHINE."""
    assert hook.container
    container = hook.container.model_dump(mode="json", by_alias=True, exclude_defaults=True)
    input_names = [*hook.values, *hook.with_]
    env = {f"ROLLOUT_{name.upper().replace('-', '_')}": input_tag(name) for name in input_names}
    env[VALUES_ENV_VAR] = input_tag(ENCODED_VALUES_INPUT)
    container["env"] = [*name_value_pairs(env), *container.get("env", [])]
    return {"inputs": inputs_section([*input_names, ENCODED_VALUES_INPUT]), "container": container}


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
    parameters: list[Manifest] = []
    for name in ("machine", ENCODED_VALUES_INPUT):
        if name not in declared_inputs:
            parameters.append({"name": name})
    parameters += declared_inputs.values()
    template["inputs"] = template.get("inputs", {}) | {"parameters": parameters}

    script = template["script"]
    variables = name_value_pairs({VALUES_ENV_VAR: input_tag(ENCODED_VALUES_INPUT)})
    script["env"] = [*variables, *script.get("env", [])]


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
    if not template.keys() & {"script", "container", "containerSet", "resource", "data"}:
        raise UserCodeError(
            "it runs no pod of its own, so the hook's ServiceAccount and timeout cannot apply",
            "use a Script, Container, ContainerSet, Resource or Data template",
        )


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
