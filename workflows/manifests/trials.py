"""The Argo templates that try the hooks and the talosctl sidecar, in a drill and before a run's first permit.

A *trial* starts a hook's pod, normally without the hook's command (see `trial_pods`). The template `trials` runs two
things in parallel: `try`, a DAG with one task for each trial, and `verdict`, a pod that watches the tasks and explains
their failures. The input `call` names the trials that apply to the run's cluster.
"""

from collections.abc import Iterator
from typing import NamedTuple

from hera.workflows.parameter import Parameter

from guards.shared.hooks import CALL, Phase
from guards.shared.trials import (
    LABEL,
    PREPARED_BY,
    ROWS,
    SIDECAR,
    TRIALS,
    TRY,
    VERDICT,
    Method,
    Trial,
    encode_trials,
    trial_name,
)
from workflows.manifests import storage, talosctl
from workflows.manifests.expressions import as_tag, forwarded, inputs
from workflows.manifests.hook_template import ENCODED
from workflows.manifests.hooks import CALLS, step_of
from workflows.manifests.isolated import isolated
from workflows.manifests.key_order import names_first
from workflows.manifests.metadata import DRILLER, RUNNER, Manifest
from workflows.manifests.pinning import pinned_step
from workflows.manifests.steps import EXPECTS_MORE, OWN, RETRY, output, script
from workflows.manifests.trial_pods import secret_keys, trial_of
from workflows.site import Site
from workflows.site.hooks import Hook
from workflows.site.storage_expansion import StorageHook

LONGEST = 300
"""The seconds that a trial which does not call its hook may take, unless the hook's timeout is shorter."""
SIDECAR_CALL = as_tag(f"toBase64(toJson(sprig.dict('{SIDECAR}', sprig.dict())))")
"""The value of `call` that selects only the trial of the talosctl sidecar.

This trial must precede every step that has the sidecar. If the sidecar cannot start, such a step's pod never ends.
"""


class _HookTrial(NamedTuple):
    trial: Trial
    hook: Hook
    template: Manifest
    """The trial's Argo template. Empty if the hook cannot be tried."""


def templates(site: Site, hook_templates: list[Manifest], *, drill: bool) -> list[Manifest]:
    """Return the template `trials` and all that it calls. `hook_templates` holds the hooks to try.

    `drill` says that they are for the drill's WorkflowTemplate, in which hooks with `drill: true` are really called.
    """
    account = DRILLER if drill else RUNNER
    templates_by_name = {template["name"]: template for template in hook_templates}
    hook_trials = list(_hook_trials(site, templates_by_name, drill))
    trials = [hook_trial.trial for hook_trial in hook_trials]
    pods = [hook_trial.template for hook_trial in hook_trials if hook_trial.template]
    tasks = [_build_task(hook_trial, trials) for hook_trial in hook_trials if hook_trial.template]

    if talosctl_image := talosctl.image(site):
        sidecar = Trial(SIDECAR, "talosctl sidecar", Method.SIDECAR, LONGEST)
        trials.append(sidecar)
        pods.append(_with_name_and_timeout(sidecar, _sidecar_trial(site, talosctl_image, account)))
        tasks.append({"name": SIDECAR, "template": sidecar.template, "when": as_tag(f"'{SIDECAR}' in {CALLS}")})

    call_input = {"parameters": [{"name": CALL}]}
    call_argument = {"arguments": {"parameters": [{"name": CALL, "value": forwarded(CALL)[CALL]}]}}
    steps = [{"name": VERDICT, "template": VERDICT, **call_argument}]
    if tasks:
        steps.append({"name": TRY, "template": TRY, **call_argument, "continueOn": {"failed": True, "error": True}})
        pods.insert(0, {"name": TRY, "inputs": call_input, "dag": {"failFast": False, "tasks": tasks}})

    root = {"name": TRIALS, "inputs": call_input, "failFast": False, "steps": [steps]}
    verdict = pinned_step(_build_verdict_template(site, trials, drill), account)
    return [names_first(manifest) for manifest in (root, verdict, *pods)]


def longest(templates: list[Manifest]) -> int:
    """Return the seconds that the slowest trial among these templates may take."""
    pods = [template for template in templates if template["name"].startswith(f"{TRY}-")]
    return max((pod["activeDeadlineSeconds"] for pod in pods), default=0)


def _is_before_machine(trial: Trial) -> bool:
    return trial.name.startswith(Phase.BEFORE_MACHINE.template)


def _hook_trials(site: Site, hook_templates: dict[str, Manifest], drill: bool) -> Iterator[_HookTrial]:
    """Yield the trial of each hook. `hook_templates` has the hooks' own templates by name."""
    if not hook_templates:
        return
    phases_and_hooks = []
    for phase in Phase:
        phases_and_hooks += [(phase, hook) for hook in site.hooks_in(phase)]

    for phase, hook in phases_and_hooks:
        hook_template = hook_templates[phase.template_of(hook.name)]
        template: Manifest
        if hook.template_ref:
            method = Method.REFERENCE
            template = {}
        elif isinstance(hook, StorageHook):
            method = Method.STORAGE
            template = storage.trial(site, phase, hook, ENCODED)
        else:
            method, template = trial_of(site, hook_template, calls_hook=drill and hook.drill)

        seconds = hook.seconds if method is Method.CALLED else min(hook.seconds, LONGEST)
        title = f"{phase} {hook.name}" if method is Method.STORAGE else f"{phase} hook {hook.name}"
        trial = Trial(trial_name(phase, hook.name), title, method, seconds, secret_keys(template))
        if template:
            template = _with_name_and_timeout(trial, template)
        yield _HookTrial(trial, hook, template)


def _with_name_and_timeout(trial: Trial, template: Manifest) -> Manifest:
    """Return a trial's template with its name, label and timeout.

    The template must have no retry strategy, because Argo would then not apply the timeout.
    """
    metadata = template.get("metadata", {})
    return template | {
        "name": trial.template,
        "metadata": metadata | {"labels": metadata.get("labels", {}) | {LABEL: trial.name}},
        "timeout": f"{trial.seconds}s",
        "activeDeadlineSeconds": trial.seconds,
    }


def _is_after_machine(trial: Trial) -> bool:
    return trial.name.startswith(Phase.AFTER_MACHINE.template)


def _build_task(hook_trial: _HookTrial, trials: list[Trial]) -> Manifest:
    """Return the DAG task of a trial, with its dependencies on the other `trials`.

    Most trials are independent. But if a drill calls an `afterMachine` hook, the task waits for the called
    `beforeMachine` hooks, and gets the result of one of them as `prepared`, as in a run. With `afterStorage`, it also
    waits for the trials of the `afterMachine` storage steps.
    """
    trial, hook, template = hook_trial
    before_hooks = [other.name for other in trials if other.method is Method.CALLED and _is_before_machine(other)]
    storage_steps = [other.name for other in trials if other.method is Method.STORAGE and _is_after_machine(other)]
    dependencies = before_hooks + storage_steps if hook.after_storage else before_hooks
    if not (dependencies and trial.method is Method.CALLED and _is_after_machine(trial)):
        return step_of(hook, template, trial.name)

    # A chain of `CONDITION ? RESULT : ...` selects the result of the hook that the call names as the supplier.
    call = f"{CALLS}['{trial.name}']"
    prepared = ""
    for name in before_hooks:
        task = f"tasks['{name}']"
        result = f"{task}.outputs?.parameters?.result ?? {task}.outputs.result ?? ''"
        prepared += f"{task}.status == 'Succeeded' && {call}?.{PREPARED_BY} == '{name}' ? ({result}) : "
    values = f"sprig.set({call} ?? sprig.dict(), 'prepared', {prepared}'')"
    return step_of(hook, template, trial.name, values) | {"depends": " && ".join(map(_ended_condition, dependencies))}


def _ended_condition(task: str) -> str:
    """Return the condition of `depends` that a task has ended, in whichever way."""
    return f"({task}.Succeeded || {task}.Failed || {task}.Errored || {task}.Skipped)"


@isolated
def _sidecar_trial(site: Site, talosctl_image: str, account: str) -> Manifest:
    """Return the template of a pod that has the talosctl sidecar, and whose own script does nothing."""
    step = _to_manifest(script(site, VERDICT, []))
    step["script"] |= {"command": ["python"], "source": "pass"}
    pod_fields = {"serviceAccountName": account, "automountServiceAccountToken": True, "daemon": False}
    return talosctl.with_sidecar({key: step[key] for key in ("script", "volumes")}, talosctl_image) | pod_fields


@isolated
def _build_verdict_template(site: Site, trials: list[Trial], drill: bool) -> Manifest:
    """Return the template of the pod that waits for these trials and reports their results."""
    fixed_inputs = {key: f"{{{{workflow.parameters.{key}}}}}" for key in ("clusterName", "clusterNamespace")} | OWN
    fixed_inputs |= {"trials": encode_trials(trials), "drill": str(drill).lower()}
    parameters = [*inputs(CALL), *(Parameter(name=name, value=value) for name, value in fixed_inputs.items())]
    progress = {} if drill else EXPECTS_MORE
    rows = output(ROWS, default="[]")
    return _to_manifest(script(site, VERDICT, parameters, outputs=[rows], retry_strategy=RETRY, **progress))


def _to_manifest(step: object) -> Manifest:
    return step._build_template().model_dump(mode="json", by_alias=True, exclude_none=True)  # type: ignore[attr-defined,no-any-return]
