"""The Argo templates that try the hooks and the talosctl sidecar, in a drill and before a run's first permit.

A *trial* starts a hook's pod, normally without the hook's command (see `trial_pods`). The template `trials` runs two
things in parallel: `try`, a DAG with one task for each trial, and `verdict`, a pod that watches the tasks and explains
their failures. The input `call` names the trials that apply to the run's cluster.

The templates are built once for all clusters, so `try` has a task for every hook that can be tried. At run time, `call`
maps the name of each selected trial to its input values, as base64-encoded JSON, and Argo skips the other tasks.

A trial's *method* says how far it goes. Most only start the pod, which already reveals a missing image or Secret. With
CALLED, the hook really runs with the input `dry_run`; only a drill, the Workflow that tests a setup without removing a
machine, does that. With STORAGE, a built-in storage step runs with a read-only account. A hook that cannot be tried has
no task, but `verdict` is still told about it.
"""

from collections.abc import Iterator
from typing import NamedTuple

from guards.shared.argo.hooks import CALL_PARAMETER, Phase
from guards.shared.argo.trials import (
    PREPARED_BY_INPUT,
    ROWS_OUTPUT,
    SIDECAR_TRIAL,
    TRIAL_LABEL,
    TRIALS_TEMPLATE,
    TRY_TEMPLATE,
    VERDICT_TEMPLATE,
    Trial,
    TrialMethod,
    encode_trials,
    trial_name,
)
from workflows.manifests.argo import talosctl
from workflows.manifests.argo.expressions import (
    constant_inputs,
    expression_tag,
    forward_inputs,
    inputs_section,
    name_value_pairs,
    required_inputs,
)
from workflows.manifests.argo.isolated import build_template, isolate_hera_context
from workflows.manifests.argo.key_order import move_name_keys_first
from workflows.manifests.argo.pinning import pin_step_defaults
from workflows.manifests.argo.steps import (
    CLUSTER_INPUTS,
    FIXED_STEP_INPUTS,
    INITIAL_PROGRESS,
    STEP_RETRY_STRATEGY,
    build_guards_script,
    file_output,
)
from workflows.manifests.hooks import storage
from workflows.manifests.hooks.templates import DECODED_CALL, ENCODED_VALUES_INPUT, build_hook_step
from workflows.manifests.hooks.trial_pods import build_trial_template, required_secret_keys
from workflows.manifests.metadata import DRILL_ACCOUNT, RUNNER_ACCOUNT, Manifest
from workflows.site import Site
from workflows.site.sections.hooks import Hook
from workflows.site.storage_levels import StorageHook

SIDECAR_CALL = expression_tag(f"toBase64(toJson(sprig.dict('{SIDECAR_TRIAL}', sprig.dict())))")
"""The value of `call` that selects only the trial of the talosctl sidecar.

This trial must precede every step that has the sidecar. If the sidecar cannot start, such a step's pod never ends.
"""

_TRIAL_TIMEOUT_SECONDS = 300  # for a trial that does not call its hook, unless the hook's timeout is shorter


class _HookTrial(NamedTuple):
    trial: Trial
    hook: Hook
    template: Manifest  # empty if the hook cannot be tried


def build_templates(site: Site, hook_templates: list[Manifest], *, drill: bool) -> list[Manifest]:
    """Return the template `trials` and all that it calls. `hook_templates` holds the hooks to try.

    `drill` says that they are for the drill's WorkflowTemplate, in which hooks with `drill: true` are really called.
    """
    account = DRILL_ACCOUNT if drill else RUNNER_ACCOUNT
    templates_by_name = {template["name"]: template for template in hook_templates}
    hook_trials = list(_build_hook_trials(site, templates_by_name, drill))
    trials = [hook_trial.trial for hook_trial in hook_trials]
    trial_templates = []
    tasks = []
    for hook_trial in hook_trials:
        if hook_trial.template:
            trial_templates.append(hook_trial.template)
            tasks.append(_build_task(hook_trial, trials))

    if talosctl_image := talosctl.sidecar_image(site):
        sidecar = Trial(SIDECAR_TRIAL, "talosctl sidecar", TrialMethod.SIDECAR, _TRIAL_TIMEOUT_SECONDS)
        trials.append(sidecar)
        trial_templates.append(_with_name_and_timeout(sidecar, _sidecar_trial(site, talosctl_image, account)))
        is_selected = expression_tag(f"'{SIDECAR_TRIAL}' in {DECODED_CALL}")
        tasks.append({"name": SIDECAR_TRIAL, "template": sidecar.template, "when": is_selected})

    root = _build_root_template(has_tasks=bool(tasks))
    verdict = pin_step_defaults(_build_verdict_template(site, trials, drill), account)
    templates = [root, verdict]
    if tasks:
        dag = {"failFast": False, "tasks": tasks}
        templates += [{"name": TRY_TEMPLATE, "inputs": inputs_section([CALL_PARAMETER]), "dag": dag}, *trial_templates]
    return [move_name_keys_first(template) for template in templates]


def max_timeout_seconds(templates: list[Manifest]) -> int:
    """Return the seconds that the slowest trial among these templates may take."""
    pods = [template for template in templates if template["name"].startswith(f"{TRY_TEMPLATE}-")]
    return max((pod["activeDeadlineSeconds"] for pod in pods), default=0)


def _build_root_template(*, has_tasks: bool) -> Manifest:
    """Return the template `trials`, which runs `verdict` and `try` in parallel."""
    arguments = {"parameters": name_value_pairs(forward_inputs(CALL_PARAMETER))}
    steps: list[Manifest] = [{"name": VERDICT_TEMPLATE, "template": VERDICT_TEMPLATE, "arguments": arguments}]
    if has_tasks:
        # A failed trial does not fail the template itself. The verdict step does, with an explanation.
        try_step = {"name": TRY_TEMPLATE, "template": TRY_TEMPLATE, "arguments": arguments}
        steps.append(try_step | {"continueOn": {"failed": True, "error": True}})
    return {"name": TRIALS_TEMPLATE, "inputs": inputs_section([CALL_PARAMETER]), "failFast": False, "steps": [steps]}


@isolate_hera_context
def _sidecar_trial(site: Site, talosctl_image: str, account: str) -> Manifest:
    """Return the template of a pod that has the talosctl sidecar, and whose own script does nothing."""
    step = build_template(build_guards_script(site, VERDICT_TEMPLATE, []))  # only for its container and volumes
    step["script"] |= {"command": ["python"], "source": "pass"}
    pod_fields = {"serviceAccountName": account, "automountServiceAccountToken": True, "daemon": False}
    template = {"script": step["script"], "volumes": step["volumes"]}
    return talosctl.with_sidecar(template, talosctl_image) | pod_fields


@isolate_hera_context
def _build_verdict_template(site: Site, trials: list[Trial], drill: bool) -> Manifest:
    """Return the template of the pod that waits for these trials and reports their results."""
    fixed_inputs = CLUSTER_INPUTS | FIXED_STEP_INPUTS | {"trials": encode_trials(trials), "drill": str(drill).lower()}
    parameters = required_inputs(CALL_PARAMETER) + constant_inputs(fixed_inputs)

    progress = {} if drill else INITIAL_PROGRESS
    rows = file_output(ROWS_OUTPUT, default="[]")
    script = build_guards_script(
        site, VERDICT_TEMPLATE, parameters, outputs=[rows], retry_strategy=STEP_RETRY_STRATEGY, **progress
    )
    return build_template(script)


def _build_hook_trials(site: Site, hook_templates: dict[str, Manifest], drill: bool) -> Iterator[_HookTrial]:
    """Yield the trial of each hook. `hook_templates` has the hooks' own templates by name."""
    if not hook_templates:
        return
    for phase in Phase:
        for hook in site.hooks_in(phase):
            hook_template = hook_templates[phase.template_of(hook.name)]
            yield _build_hook_trial(site, phase, hook, hook_template, drill=drill)


def _build_hook_trial(site: Site, phase: Phase, hook: Hook, hook_template: Manifest, *, drill: bool) -> _HookTrial:
    """Choose how a hook is tried, and build the template of that trial."""
    title = f"{phase} hook {hook.name}"
    template: Manifest
    if hook.template_ref:  # the pod is defined in another WorkflowTemplate
        method = TrialMethod.REFERENCE
        template = {}
    elif isinstance(hook, StorageHook):
        title = f"{phase} {hook.name}"
        method = TrialMethod.STORAGE
        template = storage.trial_template(site, phase, hook, ENCODED_VALUES_INPUT)
    else:
        method, template = build_trial_template(site, hook_template, calls_hook=drill and hook.drill)

    seconds = hook.seconds
    if method is not TrialMethod.CALLED:
        seconds = min(seconds, _TRIAL_TIMEOUT_SECONDS)
    trial = Trial(
        name=trial_name(phase, hook.name),
        title=title,
        method=method,
        seconds=seconds,
        secret_keys=required_secret_keys(template),
    )
    if template:
        template = _with_name_and_timeout(trial, template)
    return _HookTrial(trial, hook, template)


def _with_name_and_timeout(trial: Trial, template: Manifest) -> Manifest:
    """Return a trial's template with its name, label and timeout.

    The template must have no retry strategy, because Argo would then not apply the timeout.
    """
    metadata = template.get("metadata", {})
    labels = metadata.get("labels", {}) | {TRIAL_LABEL: trial.name}
    return template | {
        "name": trial.template,
        "metadata": metadata | {"labels": labels},
        "timeout": f"{trial.seconds}s",
        "activeDeadlineSeconds": trial.seconds,
    }


def _select_names(trials: list[Trial], phase: Phase, method: TrialMethod) -> list[str]:
    names = []
    for trial in trials:
        if trial.name.startswith(phase.template) and trial.method is method:
            names.append(trial.name)
    return names


def _build_task(hook_trial: _HookTrial, trials: list[Trial]) -> Manifest:
    """Return the DAG task of a trial, with its dependencies on the other `trials`.

    Most trials are independent. But if a drill calls an `afterMachine` hook, the task waits for the called
    `beforeMachine` hooks, and gets the result of one of them as `prepared`, as in a run. With `afterStorage`, it also
    waits for the trials of the `afterMachine` storage steps.
    """
    trial, hook, template = hook_trial
    before_hooks = _select_names(trials, Phase.BEFORE_MACHINE, TrialMethod.CALLED)
    after_hooks = _select_names(trials, Phase.AFTER_MACHINE, TrialMethod.CALLED)
    dependencies: list[str] = []
    if trial.name in after_hooks:
        dependencies += before_hooks
        if hook.after_storage:
            dependencies += _select_names(trials, Phase.AFTER_MACHINE, TrialMethod.STORAGE)
    if not dependencies:
        return build_hook_step(hook, template, trial.name)

    values = _values_expression(trial, before_hooks)
    depends = " && ".join(map(_ended_condition, dependencies))
    return build_hook_step(hook, template, trial.name, values) | {"depends": depends}


def _values_expression(trial: Trial, before_hooks: list[str]) -> str:
    """Return the Argo expression for an `afterMachine` hook's values, with `prepared` from one of `before_hooks`."""
    # A chain of `CONDITION ? RESULT : ...` selects the result of the hook that the call names as the supplier.
    call = f"{DECODED_CALL}['{trial.name}']"
    prepared = "''"
    for name in reversed(before_hooks):
        task = f"tasks['{name}']"
        result = f"{task}.outputs?.parameters?.result ?? {task}.outputs.result ?? ''"
        is_supplier = f"{task}.status == 'Succeeded' && {call}?.{PREPARED_BY_INPUT} == '{name}'"
        prepared = f"{is_supplier} ? ({result}) : {prepared}"
    return f"sprig.set({call} ?? sprig.dict(), 'prepared', {prepared})"


def _ended_condition(task: str) -> str:
    """Return the condition of `depends` that a task has ended, in whichever way."""
    return f"({task}.Succeeded || {task}.Failed || {task}.Errored || {task}.Skipped)"
