"""Turn a hook's Argo template into that of its trial: the same pod, in which none of the user's commands runs.

A trial shows that the image can be pulled and that the Secrets and volumes exist, before a machine depends on the hook.
Its `TrialMethod` depends on the hook:

- IMPORTS: a Python script is replaced by a program that only looks for the modules that the script imports.
- STARTED: any other command is replaced by a program that exits at once.
- CALLED: as the one exception, a drill does run a hook that has `drill: true`.
- OPAQUE: the template cannot be rewritten safely, so it gets no trial.

`build_trial_template` copies the template without its retries, locks and outputs. For IMPORTS and STARTED, it then
replaces the command of every container, including sidecars (`disable_user_code`), and removes the inputs that nothing
reads any more (`_drop_unused_inputs`). Drills are described in docs/hooks.md#drills.
"""

import json
import re
from copy import deepcopy

from guards.kube.access import SECRET
from guards.shared.trials import TrialMethod
from workflows.manifests.hook_needs import find_pod_dependencies
from workflows.manifests.metadata import Manifest
from workflows.manifests.trial_commands import disable_user_code
from workflows.site import Site

_DROPPED_KEYS = ("name", "retryStrategy", "memoize", "synchronization", "metrics", "outputs")
"""The fields that a trial omits, so that it is not retried, takes no lock and leaves no cached result."""
_PATCHES_CODE = re.compile(r"command|args|lifecycle|Probe|\bimage\b|\{\{")
"""Matches a `podSpecPatch` that could put a command of the user's back into the pod."""
_RUN_ONLY_VARIABLES = re.compile(r"\{\{[^}]*\b(retries|lastRetry|workflow\.(status|failures|outputs))\b")
"""Argo variables that a trial lacks. Argo would reject the whole WorkflowTemplate."""
_INPUT_TAG = re.compile(r"\{\{ *inputs\.parameters\.([-\w]+) *\}\}|\{\{ *(?:=|inputs)")
"""Matches a tag that may read inputs. The group is NAME for `{{inputs.parameters.NAME}}`, and otherwise empty."""


def build_trial_template(site: Site, hook: Manifest, *, calls_hook: bool) -> tuple[TrialMethod, Manifest]:
    """Return how a hook is tried, and the trial's template without a name. It is empty if there is no trial.

    With `calls_hook`, the trial keeps the hook's own command.
    """
    method, trial = _build_trial(site, hook, calls_hook)
    if _RUN_ONLY_VARIABLES.search(json.dumps(trial)):
        return TrialMethod.OPAQUE, {}
    return method, trial


def _build_trial(site: Site, hook: Manifest, calls_hook: bool) -> tuple[TrialMethod, Manifest]:
    # Going through JSON copies the template, and lets `{{retries}}` be replaced everywhere. A trial is never retried.
    text = json.dumps({key: value for key, value in hook.items() if key not in _DROPPED_KEYS})
    text = re.sub(r"\{\{ *retries *\}\}", "0", text)
    trial: Manifest = json.loads(text)

    if calls_hook:
        results = [output for output in hook.get("outputs", {}).get("parameters", []) if output["name"] == "result"]
        if results:
            trial["outputs"] = {"parameters": deepcopy(results)}
        return TrialMethod.CALLED, trial

    has_container = trial.keys() & {"script", "container", "containerSet"}
    if not has_container or _PATCHES_CODE.search(hook.get("podSpecPatch", "")):
        return TrialMethod.OPAQUE, {}

    method = disable_user_code(site, trial)
    _drop_unused_variables(trial)
    _drop_unused_inputs(trial)
    return method, trial


def _drop_unused_variables(trial: Manifest) -> None:
    """Remove the variables that only the hook's code would read.

    A variable stays if the pod can refer to it, as in a `subPathExpr`.
    """
    main = trial.get("container") or trial.get("script", {})
    refers_to_variables = "$(" in json.dumps(trial)
    if "env" in main and not refers_to_variables:
        main["env"] = [variable for variable in main["env"] if not _carries_hook_value(variable)]
    _drop_if_empty(main, "env")


def _drop_unused_inputs(trial: Manifest) -> None:
    """Remove each input that has only a name, and that no Argo tag in the template reads."""
    used_inputs = _INPUT_TAG.findall(json.dumps(trial))
    may_read_any_input = "" in used_inputs  # an expression tag yields no name
    declared = trial.get("inputs", {}).get("parameters")
    if declared and not may_read_any_input:
        remaining_inputs = []
        for parameter in declared:
            has_only_a_name = parameter.keys() == {"name"}
            if parameter["name"] in used_inputs or not has_only_a_name:
                remaining_inputs.append(parameter)
        trial["inputs"]["parameters"] = remaining_inputs

    _drop_if_empty(trial.get("inputs", {}), "parameters")
    _drop_if_empty(trial, "inputs")


def _drop_if_empty(section: Manifest, key: str) -> None:
    if not section.get(key):
        section.pop(key, None)


def _carries_hook_value(variable: Manifest) -> bool:
    return str(variable["name"]).startswith("ROLLOUT_") and str(variable.get("value")).startswith("{{inputs.")


def required_secret_keys(template: Manifest) -> tuple[tuple[str, str], ...]:
    """Return the (Secret, key) pairs that a template's pod requires, if they are safe to print in a command."""
    pairs = []
    for need in find_pod_dependencies(template):
        is_printable = all(re.fullmatch(r"[-.\w]+", word) for word in (need.name, need.key))
        if need.kind == SECRET and is_printable:
            pairs.append((need.name, need.key))
    return tuple(pairs)
