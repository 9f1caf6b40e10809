"""The templates of the user's hooks: a Steps template for each phase, and one template for each hook.

One WorkflowTemplate serves all clusters, so a phase's template has a step for every hook of that phase in the config
file. During a run, its input `call` selects the hooks that are due and gives each its values. The call is JSON, encoded
as base64:

    {"drain-storage": {"cluster": "homelab", "machine": "homelab-workers-old", ...}}

Argo skips the step of each hook that the call does not name.
"""

import re
from collections.abc import Collection, Iterable, Iterator
from itertools import chain

from guards.shared.durations import format_duration
from guards.shared.hooks import CALL, DRY_RUN, Phase
from guards.shared.stages import REFERENCED
from guards.shared.trials import TRIALS, TRY, VERDICT
from workflows.manifests import storage
from workflows.manifests.hook_access import with_kubeconfig
from workflows.manifests.hook_code import Loader
from workflows.manifests.hook_needs import containers_of
from workflows.manifests.hook_source import VARIABLE, Unusable, accepts, parameters_of, require_known
from workflows.manifests.hook_tags import require_declared
from workflows.manifests.hook_values import is_always_empty, phases_with
from workflows.manifests.key_order import names_first
from workflows.manifests.metadata import Manifest
from workflows.manifests.pinning import UNLIMITED
from workflows.manifests.pod_security import container_context
from workflows.site import Site, SiteError
from workflows.site.hook_levels import phases_of, pools_without_prepared
from workflows.site.hooks import HOOK_ACCOUNT, RESERVED_ACCOUNTS, Hook
from workflows.site.storage_expansion import StorageHook

ENCODED = "rollout-values"
"""The name of the Argo input parameter that carries all of a hook's input values.

The values are encoded as base64, so that Argo and Kubernetes do not substitute variables in them.
"""

CALLS = f"fromJSON(inputs.parameters.{CALL} == '' ? '{{}}' : fromBase64(inputs.parameters.{CALL}))"
"""Argo expression that decodes the input parameter listing the hooks to run and their values."""
_TRIAL_TEMPLATE_NAME = re.compile(rf"{TRY}-|({TRY}|{TRIALS}|{VERDICT})$")
_POD_KINDS = ("script", "container", "containerSet", "resource", "data")


def templates(site: Site) -> list[Manifest]:
    """Return the Argo templates that run the user's hooks.

    This imports the user's Python hook files, unless `site` disables that. Raises SiteError if a hook cannot be
    imported or used.

    Add the templates to the WorkflowTemplate after `pinned()` has overridden Argo's `workflowDefaults` in it.
    """
    loader = Loader(site.hook_files.folder, site.image.reference) if site.hook_files.importable else None
    manifests = []
    for phase in Phase:
        if hooks := site.hooks_in(phase):
            hook_templates = [_hook_template(site, phase, hook, loader) for hook in hooks]
            manifests += [_phase_template(phase, zip(hooks, hook_templates, strict=True)), *hook_templates]
    return [names_first(manifest) for manifest in manifests]


def template_of(site: Site, phase: Phase, hook: Hook) -> Manifest:
    """Return the template of one hook. This imports its file. Raises SiteError."""
    return _hook_template(site, phase, hook, Loader(site.hook_files.folder, site.image.reference))


def workflow_fields(site: Site) -> Manifest:
    """Return the WorkflowTemplate spec fields that set the hooks' ServiceAccount and default deadline.

    They are set for the whole Workflow, so that hooks defined by `templateRef` inherit them. The caller must merge them
    into the spec last, so that they override any other value.
    """
    hooks = list(chain.from_iterable(map(site.hooks_in, Phase)))
    limits = [hook.seconds for hook in hooks if hook.template_ref]
    defaults = {"templateDefaults": {"activeDeadlineSeconds": max(limits)}} if limits else {}
    return {"serviceAccountName": HOOK_ACCOUNT, **defaults} if hooks else {}


def without_code(site: Site, template: Manifest) -> Manifest:
    """Return the WorkflowTemplate with the templates and arguments of Python hooks emptied, and their trials removed.

    `doctor` can then compare two WorkflowTemplates without importing the hook files. The templates are sorted by name,
    because their order has no effect and differs between releases.
    """
    python_hooks: set[str] = set()
    for phase in Phase:
        python_hooks.update(_template_name(phase, hook) for hook in site.hooks_in(phase) if hook.python is not None)
    kept = []
    for inner in template["spec"].get("templates", []):
        if not (python_hooks and _TRIAL_TEMPLATE_NAME.match(inner.get("name", ""))):
            kept.append(_strip_hooks(inner, python_hooks))
    kept.sort(key=lambda inner: inner.get("name", ""))
    return template | {"spec": template["spec"] | {"templates": kept}}


def _strip_hooks(template: Manifest, hook_names: Collection[str]) -> Manifest:
    """Reduce the template of a listed hook to its name. In other templates, drop the arguments for those hooks."""
    if template.get("name") in hook_names:
        return {"name": template["name"]}
    if "steps" not in template:
        return template
    groups = []
    for group in template["steps"]:
        groups.append([step | {"arguments": {}} if step.get("template") in hook_names else step for step in group])
    return template | {"steps": groups}


def _template_name(phase: Phase, hook: Hook) -> str:
    return phase.template_of(hook.name)


def _phase_template(phase: Phase, hooks: Iterable[tuple[Hook, Manifest]]) -> Manifest:
    steps = [step_of(hook, template, hook.name) for hook, template in hooks]
    if phase is Phase.AFTER_ROLLOUT:
        steps = [step | {"continueOn": {"failed": True, "error": True}} for step in steps]
    results = [_result_output(step["name"], step["name"]) for step in steps]
    return {
        "name": phase.template,
        "inputs": _inputs([CALL]),
        **({"outputs": {"parameters": results}} if phase is Phase.BEFORE_MACHINE else {}),
        "failFast": False,
        "steps": [[step] for step in steps],
    }


def step_of(hook: Hook, template: Manifest, key: str, values: str = "") -> Manifest:
    """Return the Argo step that runs a hook if the call has an entry named `key`.

    The hook gets the values of that entry, unless `values` gives another Argo expression for them. The arguments must
    be valid even if the hook is skipped, because Argo substitutes them before it evaluates `when`.
    """
    source = values or f"{CALLS}['{key}']"
    available = {name: f"{{{{={source}?.{name} ?? ''}}}}" for name in hook.values}
    available |= {ENCODED: f"{{{{=toBase64(toJson({source}))}}}}"} | hook.with_
    declared = [parameter["name"] for parameter in _parameters(template)]
    arguments = {name: available[name] for name in declared if name in available}
    step = {"name": key, "template": template["name"], "when": f"{{{{='{key}' in {CALLS}}}}}"}
    if arguments:
        step["arguments"] = {"parameters": _pairs(arguments)}
    return step


def _result_output(name: str, step: str) -> Manifest:
    """Return an output parameter that holds a step's result, or "" on error.

    The expression must contain the exact text `steps['STEP'].outputs.result`, or Argo does not capture the step's
    stdout.
    """
    outputs = f"steps['{step}'].outputs"
    expression = f"{outputs}?.parameters?.result ?? {outputs}.result ?? ''"
    return {"name": name, "valueFrom": {"expression": expression, "default": ""}}


def _hook_template(site: Site, phase: Phase, hook: Hook, loader: Loader | None) -> Manifest:
    """Return the template of a hook of any kind. Without a loader, a `python` hook gets only its name."""
    name = {"name": _template_name(phase, hook)}
    if isinstance(hook, StorageHook):
        retry = _retry_strategy(hook) | {"expression": storage.NOT_AFTER_A_REFUSAL}
        return name | _with_policy(hook, storage.template(site, phase, hook, ENCODED) | {"retryStrategy": retry})
    if loader is None and hook.python is not None:
        return name
    try:
        required: Collection[str] = hook.inputs
        if hook.template_ref:
            template = _reference_template(phase, hook)
        else:
            if loader and not hook.container:
                pod, required = _python_template(hook, loader)
            else:
                pod = _container_template(hook)
                required = ()
            template = _with_policy(hook, with_kubeconfig(phase, hook, pod))
        if loader:
            _require_supplied(site, phase, hook, required)
            require_declared(hook, template)
        return template | name
    except Unusable as error:
        where = f" ({hook.python})" if isinstance(hook.python, str) else ""
        raise SiteError(f"{phase} hook {hook.name}{where}: {error}") from error


def _require_supplied(site: Site, phase: Phase, hook: Hook, required: Collection[str]) -> None:
    """Raise Unusable if a hook requires an input that is never set in its phase or for its pools.

    Without this check at export time, the hook would fail only after a machine had been removed.
    """
    for name in required:
        # One hook may serve several phases, and expect no machine in afterRollout. `export` warns about that.
        is_shared = not is_always_empty(name, Phase.BEFORE_MACHINE) and bool({*phases_of(site, hook)} - {phase})
        if is_always_empty(name, phase) and not is_shared:
            alternative = f"remove {name} from `inputs`" if hook.template_ref else f"give {name} a default"
            raise Unusable(
                f"it requires {name}, which is always empty in {phase}",
                f"move the hook to {phases_with(name)}, or {alternative}",
            )
    if "prepared" not in required:
        return
    for pool, before in pools_without_prepared(site, hook.name):
        ambiguous = f"several beforeMachine hooks ({', '.join(before)}) and none of this name"
        raise Unusable(
            f"it requires prepared, but {pool} has {ambiguous if before else 'no beforeMachine hook'}",
            f"add or rename a beforeMachine hook so that this pool has one named {hook.name}, "
            "or list both hooks only under the pools that need them",
        )


def _reference_template(phase: Phase, hook: Hook) -> Manifest:
    """Return a Steps template whose only step calls the hook's `templateRef`.

    This wrapper holds the hook's retry strategy, which Argo does not allow on a step.
    """
    assert hook.template_ref
    names = list(dict.fromkeys((*hook.inputs, *hook.with_)))
    step = {"name": REFERENCED, "templateRef": hook.template_ref.model_dump(by_alias=True, exclude_defaults=True)}
    if names:
        step["arguments"] = {"parameters": _pairs({name: _input_tag(name) for name in names})}
    outputs = {"parameters": [_result_output("result", REFERENCED)]}
    return {
        **({"inputs": _inputs(names)} if names else {}),
        **({"outputs": outputs} if phase is Phase.BEFORE_MACHINE else {}),
        "failFast": False,
        "retryStrategy": _retry_strategy(hook),
        "steps": [[step]],
    }


def _container_template(hook: Hook) -> Manifest:
    assert hook.container
    container = hook.container.model_dump(mode="json", by_alias=True, exclude_defaults=True)
    names = [*hook.values, *hook.with_]
    env = {f"ROLLOUT_{name.upper().replace('-', '_')}": _input_tag(name) for name in names}
    env[VARIABLE] = _input_tag(ENCODED)
    container["env"] = [*_pairs(env), *container.get("env", [])]
    return {"inputs": _inputs([*names, ENCODED]), "container": container}


def _python_template(hook: Hook, loader: Loader) -> tuple[Manifest, list[str]]:
    """Return a `python` hook's template and the names of its required parameters."""
    template, function = loader.load(hook)
    _require_pod(template)
    _require_account(hook, template)
    declared = {entry["name"]: entry for entry in _parameters(template)}
    parameters = {name: not entry.keys() & {"default", "value", "valueFrom"} for name, entry in declared.items()}
    if function:
        parameters |= {name: False for name in hook.with_ if accepts(function, name)}
        parameters |= parameters_of(function)
    if hook.drill and DRY_RUN not in parameters:
        advice = f"add the parameter {DRY_RUN} and change nothing unless it is empty, or remove the key"
        raise Unusable(f"it has `drill: true` but no parameter {DRY_RUN}, so a drill would do its real work", advice)
    if parameters.get(DRY_RUN) and DRY_RUN not in (*hook.values, *hook.with_):
        raise Unusable(f"it requires {DRY_RUN}, which only a hook with `drill: true` gets", "set that key")
    require_known(parameters, hook.with_, hook.values)
    if function:
        added = [{"name": name} for name in ("machine", ENCODED) if name not in declared]
        template["inputs"] = template.get("inputs", {}) | {"parameters": [*added, *declared.values()]}
        template["script"]["env"] = [*_pairs({VARIABLE: _input_tag(ENCODED)}), *template["script"].get("env", [])]
    return template, [name for name, required in parameters.items() if required]


def _require_pod(template: Manifest) -> None:
    if template.keys() & {"steps", "dag"}:
        raise Unusable(
            "it is a Steps or DAG template, whose sub-templates cannot be included",
            "list its steps as separate hooks, or install it as a WorkflowTemplate and use templateRef",
        )
    if not template.keys() & set(_POD_KINDS):
        raise Unusable(
            "it runs no pod of its own, so the hook's ServiceAccount and timeout cannot apply",
            "use a Script, Container, ContainerSet, Resource or Data template",
        )


def accounts_in(template: Manifest) -> Iterator[str]:
    """Yield the ServiceAccounts that a template names for its pod or its executor."""
    yield from filter(None, (owner.get("serviceAccountName") for owner in (template, template.get("executor") or {})))
    yield from re.findall(r"""serviceAccount(?:Name)?["']?\s*:\s*["']?([^\s"',}]+)""", template.get("podSpecPatch", ""))


def images_in(template: Manifest) -> Iterator[str]:
    """Yield the images of a template's containers."""
    yield from (container["image"] for container in containers_of(template) if "image" in container)


def _require_account(hook: Hook, template: Manifest) -> None:
    """Raise Unusable if a hook's template names a different ServiceAccount than the config file sets for that hook.

    The exported RBAC and the `doctor` command consider only the ServiceAccount in the config file.
    """
    for account in accounts_in(template):
        if account in RESERVED_ACCOUNTS:
            advice = "create a ServiceAccount for the hook, and set it as the hook's serviceAccountName"
            raise Unusable(f"it names the ServiceAccount {account}, which belongs to the orchestrator", advice)
        if account != hook.account:
            advice = f"set the hook's serviceAccountName to {account}, or remove it from the template"
            raise Unusable(f"it names the ServiceAccount {account}, but the hook has {hook.account}", advice)


def _with_policy(hook: Hook, template: Manifest) -> Manifest:
    """Return a hook's Argo template with its ServiceAccount, timeout and retry strategy added.

    A timeout or retry strategy already in the template is kept, unless the hook's config sets one.
    """
    limits: Manifest = {"activeDeadlineSeconds": hook.seconds, "retryStrategy": _retry_strategy(hook)}
    if "timeout" not in hook.model_fields_set and template.keys() & {"activeDeadlineSeconds", "timeout"}:
        del limits["activeDeadlineSeconds"]
    else:
        # Argo replaces the pod's deadline with `timeout`, so the controller's default must not fill that in.
        limits["timeout"] = f"{hook.seconds}s"
    if "retries" not in hook.model_fields_set and "retryStrategy" in template:
        del limits["retryStrategy"]
    if "securityContext" not in template:  # an author who sets the pod's context also decides for its containers
        for container in containers_of(template):
            container.setdefault("securityContext", container_context())
    if hook.log_in_message:  # the kubelet keeps the last 2 KiB, and Argo appends them to the message of the pod's node
        for container in containers_of(template):
            container["terminationMessagePolicy"] = "FallbackToLogsOnError"
    pins = {"serviceAccountName": hook.account, "automountServiceAccountToken": True, "daemon": False}
    return pins | {key: value for key, value in template.items() if value != {} and key != "daemon"} | limits


def _retry_strategy(hook: Hook) -> Manifest:
    backoff = {"duration": "5s", "factor": "2", "cap": "1m", "maxDuration": format_duration(UNLIMITED)}
    return {"limit": str(hook.retries), "retryPolicy": "Always", "backoff": backoff}


def _parameters(template: Manifest) -> list[Manifest]:
    return list(template.get("inputs", {}).get("parameters", []))


def _inputs(names: Iterable[str]) -> Manifest:
    return {"parameters": [{"name": name} for name in names]}


def _input_tag(name: str) -> str:
    return f"{{{{inputs.parameters.{name}}}}}"


def _pairs(values: dict[str, str]) -> list[Manifest]:
    return [{"name": name, "value": value} for name, value in values.items()]
