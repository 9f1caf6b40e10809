"""Build the Argo template and the DAG task of each hook's trial.

A trial starts a hook's pod, normally without its command, to reveal a missing image or Secret before a machine depends
on the hook. Only a drill, which tests a setup without removing a machine, may really call the hook.
"""

from collections.abc import Iterator
from typing import NamedTuple

from guards.shared.hooks import Phase
from guards.shared.trials import (
    PREPARED_BY_INPUT,
    TRIAL_LABEL,
    Trial,
    TrialMethod,
    trial_name,
)
from workflows.manifests import storage
from workflows.manifests.hook_template import ENCODED_VALUES_INPUT
from workflows.manifests.hooks import DECODED_CALL, build_hook_step
from workflows.manifests.metadata import Manifest
from workflows.manifests.trial_pods import build_trial_template, required_secret_keys
from workflows.site import Site
from workflows.site.hooks import Hook
from workflows.site.storage_hooks import StorageHook

TRIAL_TIMEOUT_SECONDS = 300
"""The seconds that a trial which does not call its hook may take, unless the hook's timeout is shorter."""


class _HookTrial(NamedTuple):
    """A hook, and how it is tried."""

    trial: Trial
    hook: Hook
    template: Manifest
    """The trial's Argo template. Empty if the hook cannot be tried."""


def build_hook_trials(site: Site, hook_templates: dict[str, Manifest], drill: bool) -> Iterator[_HookTrial]:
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
        seconds = min(seconds, TRIAL_TIMEOUT_SECONDS)
    trial = Trial(
        name=trial_name(phase, hook.name),
        title=title,
        method=method,
        seconds=seconds,
        secret_keys=required_secret_keys(template),
    )
    if template:
        template = with_name_and_timeout(trial, template)
    return _HookTrial(trial, hook, template)


def with_name_and_timeout(trial: Trial, template: Manifest) -> Manifest:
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
    """Return the names of a phase's trials that use this method."""
    in_phase = [trial for trial in trials if trial.name.startswith(phase.template)]
    return [trial.name for trial in in_phase if trial.method is method]


def build_task(hook_trial: _HookTrial, trials: list[Trial]) -> Manifest:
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
