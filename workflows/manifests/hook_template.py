"""Build the Argo template of one hook: Python code, a container, a `templateRef` or a built-in storage step.

Three attributes of a hook name its inputs. `hook.values` lists those that a run provides, such as `machine`.
`hook.inputs` lists those that are passed to a referenced template. `hook.with_` holds the constants under `with`.

The `loader` is None if the user's files may not be imported. Python hooks are then placeholders, and no hook's inputs
are validated.
"""

from collections.abc import Collection

from guards.shared.hooks import Phase
from guards.shared.stages import TEMPLATE_REF_STEP
from workflows.manifests import storage
from workflows.manifests.hook_access import with_kubeconfig
from workflows.manifests.hook_code import PythonHookLoader
from workflows.manifests.hook_pod import retry_strategy, with_pod_settings
from workflows.manifests.hook_signature import accepts_keyword, inspect_parameters, require_matching_parameters
from workflows.manifests.hook_source import VALUES_ENV_VAR
from workflows.manifests.hook_tags import require_declared_inputs
from workflows.manifests.hook_validation import (
    require_account,
    require_consistent_dry_run,
    require_pod,
    require_supplied,
)
from workflows.manifests.metadata import Manifest
from workflows.manifests.template_fields import (
    input_parameters,
    input_tag,
    inputs_section,
    name_value_pairs,
    result_output,
)
from workflows.manifests.user_code_error import UserCodeError
from workflows.site import Site, SiteError
from workflows.site.hooks import Hook
from workflows.site.storage_hooks import StorageHook

ENCODED_VALUES_INPUT = "rollout-values"
"""The name of the Argo input parameter that carries all of a hook's input values.

The values are encoded as base64, so that Argo and Kubernetes do not substitute variables in them.
"""


def build_hook_template(site: Site, phase: Phase, hook: Hook, loader: PythonHookLoader | None) -> Manifest:
    """Return the template of a hook of any kind. Without a loader, a `python` hook gets only its name."""
    name_field = {"name": phase.template_of(hook.name)}
    if isinstance(hook, StorageHook):
        return name_field | _storage_template(site, phase, hook)
    if loader is None and hook.python is not None:
        return name_field

    try:
        template, required_inputs = _build_user_template(phase, hook, loader)
        if loader:
            require_supplied(site, phase, hook, required_inputs)
            require_declared_inputs(hook, template)
        return template | name_field
    except UserCodeError as error:
        where = f" ({hook.python})" if isinstance(hook.python, str) else ""
        raise SiteError(f"{phase} hook {hook.name}{where}: {error}") from error


def _storage_template(site: Site, phase: Phase, hook: StorageHook) -> Manifest:
    retry = retry_strategy(hook) | {"expression": storage.RETRY_UNLESS_REFUSED}
    pod_template = storage.step_template(site, phase, hook, ENCODED_VALUES_INPUT)
    return with_pod_settings(hook, pod_template | {"retryStrategy": retry})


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
        arguments = {name: input_tag(name) for name in input_names}
        step["arguments"] = {"parameters": name_value_pairs(arguments)}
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
    require_pod(template)
    require_account(hook, template)

    declared_inputs = {entry["name"]: entry for entry in input_parameters(template)}
    is_required_by_name = {name: not _has_value(entry) for name, entry in declared_inputs.items()}
    if function:
        # A key under `with` also counts as a parameter if the function takes it through `**kwargs`.
        is_required_by_name |= {name: False for name in hook.with_ if accepts_keyword(function, name)}
        is_required_by_name |= inspect_parameters(function)

    require_consistent_dry_run(hook, is_required_by_name)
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
