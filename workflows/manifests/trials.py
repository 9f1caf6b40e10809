"""The Argo templates that try the hooks and the talosctl sidecar, in a drill and before a run's first permit.

A *trial* starts a hook's pod, normally without the hook's command (see `trial_pods`). The template `trials` runs two
things in parallel: `try`, a DAG with one task for each trial, and `verdict`, a pod that watches the tasks and explains
their failures. The input `call` names the trials that apply to the run's cluster.
"""

from collections.abc import Iterator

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
from workflows.manifests.hooks import CALLS, ENCODED, step_of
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


def templates(site: Site, built: list[Manifest], *, drill: bool) -> list[Manifest]:
    """Return the template `trials` and all that it calls. `built` are the templates of the hooks to try.

    `drill` says that they are for the drill's WorkflowTemplate, in which hooks with `drill: true` are really called.
    """
    tried = list(_hook_trials(site, {manifest["name"]: manifest for manifest in built}, drill))
    account = DRILLER if drill else RUNNER
    trials = [trial for trial, _, _ in tried]
    pods = [template for _, _, template in tried if template]
    called = [trial.name for trial in trials if trial.method is Method.CALLED and _is_before_machine(trial)]
    steps_after = [trial.name for trial in trials if trial.method is Method.STORAGE and _is_after_machine(trial)]
    tasks = [_task(trial, hook, template, called, steps_after) for trial, hook, template in tried if template]
    if reference := talosctl.image(site):
        sidecar = Trial(SIDECAR, "talosctl sidecar", Method.SIDECAR, LONGEST)
        trials.append(sidecar)
        pods.append(_with_name_and_timeout(sidecar, _sidecar_trial(site, reference, account)))
        tasks.append({"name": SIDECAR, "template": sidecar.template, "when": as_tag(f"'{SIDECAR}' in {CALLS}")})
    call_input = {"parameters": [{"name": CALL}]}
    call_argument = {"arguments": {"parameters": [{"name": CALL, "value": forwarded(CALL)[CALL]}]}}
    steps = [{"name": VERDICT, "template": VERDICT, **call_argument}]
    if tasks:
        steps.append({"name": TRY, "template": TRY, **call_argument, "continueOn": {"failed": True, "error": True}})
        pods.insert(0, {"name": TRY, "inputs": call_input, "dag": {"failFast": False, "tasks": tasks}})
    root = {"name": TRIALS, "inputs": call_input, "failFast": False, "steps": [steps]}
    return [names_first(manifest) for manifest in (root, pinned_step(_verdict(site, trials, drill), account), *pods)]


def longest(templates: list[Manifest]) -> int:
    """Return the seconds that the slowest trial among these templates may take."""
    pods = [template for template in templates if template["name"].startswith(f"{TRY}-")]
    return max((pod["activeDeadlineSeconds"] for pod in pods), default=0)


def _is_before_machine(trial: Trial) -> bool:
    return trial.name.startswith(Phase.BEFORE_MACHINE.template)


def _hook_trials(site: Site, built: dict[str, Manifest], drill: bool) -> Iterator[tuple[Trial, Hook, Manifest]]:
    """Yield each hook's trial, the hook, and the trial's template, which is empty if the hook cannot be tried."""
    if not built:
        return
    listed = []
    for phase in Phase:
        listed += [(phase, hook) for hook in site.hooks_in(phase)]
    for phase, hook in listed:
        hook_template = built[phase.template_of(hook.name)]
        template: Manifest
        if hook.template_ref:
            method = Method.REFERENCE
            template = {}
        elif isinstance(hook, StorageHook):
            method = Method.STORAGE
            template = storage.trial(site, phase, hook, ENCODED)
        else:
            method, template = trial_of(site, hook_template, called=drill and hook.drill)
        seconds = hook.seconds if method is Method.CALLED else min(hook.seconds, LONGEST)
        title = f"{phase} {hook.name}" if method is Method.STORAGE else f"{phase} hook {hook.name}"
        trial = Trial(trial_name(phase, hook.name), title, method, seconds, secret_keys(template))
        yield trial, hook, template and _with_name_and_timeout(trial, template)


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


def _task(trial: Trial, hook: Hook, template: Manifest, before: list[str], storage_steps: list[str]) -> Manifest:
    """Return the DAG task of a trial.

    Most trials are independent. But if a drill calls an `afterMachine` hook, the task waits for the called
    `beforeMachine` hooks (`before`), and gets the result of one of them as `prepared`, as in a run. With
    `afterStorage`, it also waits for the trials in `storage_steps`.
    """
    earlier = before + storage_steps if hook.after_storage else before
    if not (earlier and trial.method is Method.CALLED and _is_after_machine(trial)):
        return step_of(hook, template, trial.name)
    call = f"{CALLS}['{trial.name}']"
    prepared = ""
    for name in before:
        task = f"tasks['{name}']"
        result = f"{task}.outputs?.parameters?.result ?? {task}.outputs.result ?? ''"
        prepared += f"{task}.status == 'Succeeded' && {call}?.{PREPARED_BY} == '{name}' ? ({result}) : "
    values = f"sprig.set({call} ?? sprig.dict(), 'prepared', {prepared}'')"
    return step_of(hook, template, trial.name, values) | {"depends": " && ".join(map(_has_ended, earlier))}


def _has_ended(task: str) -> str:
    """Return the condition of `depends` that a task has ended, in whichever way."""
    return f"({task}.Succeeded || {task}.Failed || {task}.Errored || {task}.Skipped)"


@isolated
def _sidecar_trial(site: Site, reference: str, account: str) -> Manifest:
    step = _manifest(script(site, VERDICT, []))
    step["script"] |= {"command": ["python"], "source": "pass"}
    pins = {"serviceAccountName": account, "automountServiceAccountToken": True, "daemon": False}
    return talosctl.with_sidecar({key: step[key] for key in ("script", "volumes")}, reference) | pins


@isolated
def _verdict(site: Site, trials: list[Trial], drill: bool) -> Manifest:
    fixed = {key: f"{{{{workflow.parameters.{key}}}}}" for key in ("clusterName", "clusterNamespace")} | OWN
    fixed |= {"trials": encode_trials(trials), "drill": str(drill).lower()}
    parameters = [*inputs(CALL), *(Parameter(name=name, value=value) for name, value in fixed.items())]
    more = {} if drill else EXPECTS_MORE
    return _manifest(script(site, VERDICT, parameters, outputs=[output(ROWS, "[]")], retry_strategy=RETRY, **more))


def _manifest(step: object) -> Manifest:
    return step._build_template().model_dump(mode="json", by_alias=True, exclude_none=True)  # type: ignore[attr-defined,no-any-return]
