"""The YAML comments of an exported WorkflowTemplate: one above each template, and a legend at the top."""

import json

from guards.shared.argo.hooks import HOOK_TEMPLATE_PREFIX, Phase
from guards.shared.argo.stages import ROUNDS_TEMPLATE
from guards.shared.argo.trials import TRIALS_TEMPLATE, TRY_TEMPLATE
from workflows.manifests.metadata import Manifest

_SCOPE_COMMENTS = {
    "{}": "Watches the {}, permits each removal at the gate, and fails if too many are down.",
    "roll-{}": "Replaces the {}. After a wait, such as for an approval, it starts again with preflight.",
    "supervise-{}": "Supervises the {}, and in parallel runs their rounds. Fails if `supervise` does.",
    "queue-{}": "Takes a slot of maxConcurrentClusters, repeats preflight, supervises the {} and runs their rounds.",
}
"""The comments of the templates that exist once for the control plane and once for the workers."""
_NOUN_BY_SCOPE = {"control-plane": "control-plane machines", "workers": "workers"}


def _expand_for_scopes(patterns: dict[str, str]) -> dict[str, str]:
    """Return each comment once per scope. `{}` becomes the scope in a name, and its machines in a comment."""
    comments = {}
    for name, text in patterns.items():
        for scope, noun in _NOUN_BY_SCOPE.items():
            comments[name.format(scope)] = text.format(noun)
    return comments


_COMMENTS = {
    "rollout": "The entrypoint. After a failed step, only the last step runs, and then `report`, which fails the run.",
    "preflight": "Changes nothing. Decides `roll` only if there is work to do and the cluster is fit for it.",
    **_expand_for_scopes(_SCOPE_COMMENTS),
    "rounds": "One round per machine, in batches of five. `more` and `rest` add batches until `round` is `none`.",
    "next": "Waits until `supervise` ends or names a machine in the Lease. Runs first, and after a failed round.",
    "round": "Splits `round` into its fields. If it fails, `supervise` decides whether the run fails.",
    "machine": "One machine's replacement, and any hooks around it. `supervise` grants the permit.",
    "stage": "Waits until afterMachine hooks are due, or else until the next machine is announced. Changes nothing.",
    "before-rollout": "The beforeRollout hooks, once before the first machine. If one fails, no machine is removed.",
    "before-machine": "The beforeMachine hooks. If one fails, the machine stays and the run fails.",
    "after-machine": "The afterMachine hooks, once the new Node is Ready. If one fails, the run fails.",
    "after-rollout": "The afterRollout hooks. If one fails, the others still run.",
    "waiting": "The run waits for an approval, a window or a check, and permits nothing meanwhile.",
    "wait": "Watches the cluster during a wait, and decides whether the run continues.",
    "wait-for-approval": "Resume this node to approve. It ends by itself if the approval is no longer needed.",
    "ending": "The last step, also after a failure. Runs `finish`, and fails if the run is terminated.",
    "not-terminated": "Fails if the run was terminated, which Argo would otherwise show as Succeeded.",
    "ended": "Does nothing. Its exit hook is `finish`, which Argo also runs after `argo stop`.",
    "finish": "Runs `conclude`, and then the afterRollout hooks that it names.",
    "conclude": "Revokes the permits, and names the afterRollout hooks that are due.",
    "cut-short": "Runs `finish` if the entrypoint failed before its last step, for example after `argo stop`.",
    "report": "The exit handler, also after a failure or `argo stop`. Revokes the permits, notifies, sets the result.",
    "no-exit-handler": "Does nothing. It keeps the Argo controller's default exit handler from running.",
    "trials": "Tries what `call` names, before a machine depends on it. Fails if `verdict` does.",
    "verdict": "Waits for the trials, and explains each one that fails or cannot start.",
    "try": "The trials, in parallel.",
    "try-talosctl": "Tries whether the talosctl sidecar starts.",
    "all": "The entrypoint.",
    "drill": "Evaluates the preconditions and checks, and sends a test notification.",
    "backstop": "Compares each Cluster with its record: starts the run that is due, or notifies.",
    "backstop-ping": "Pings the outside service, unless a step has failed or left something unannounced.",
}
"""The comment above each template of a gated run, by the template's name."""

_WATCH_MODE_COMMENTS = _COMMENTS | {
    **_expand_for_scopes({"{}": "Watches the {}, and fails if too many are down. Holds nothing back."}),
    "report": "The exit handler, also after a failure or `argo stop`. Notifies, and sets the result.",
}

_CUSTOM_COMMENT = "Added by the config file's `customize` function."

_LEGEND_BY_MARKER = {
    '"default": "e30="': "e30= is base64 of {}. If preflight gives no list of hooks, `trials` gets that and fails.",
    "parameter-is-required": "The ConfigMap capi-rollout-parameter-is-required is absent on purpose: give a value.",
    "/proc/self/maps": "`nothing` is a copy of glibc's loader. A trial runs it instead of the hook's own command.",
    '"patch", "/talosctl"': "The talosctl image has no `cp`. `machineconfig patch` without a patch copies a file.",
}
"""Extra lines of the legend. Each is added if its key occurs in the manifest's JSON."""


def template_comments(manifest: Manifest) -> dict[str, str]:
    """Return the comment above each template of an exported WorkflowTemplate, by name."""
    names = [template["name"] for template in manifest["spec"]["templates"]]
    is_enforcing = ROUNDS_TEMPLATE in names  # only a gated run has rounds
    comments = _COMMENTS if is_enforcing else _WATCH_MODE_COMMENTS
    return {name: _comment_for(name, comments) for name in names}


def _comment_for(name: str, comments: dict[str, str]) -> str:
    for phase in Phase:
        hook_prefix = f"{HOOK_TEMPLATE_PREFIX}{phase.template}-"
        if name.startswith(hook_prefix):
            return f"The {phase} hook {name.removeprefix(hook_prefix)}."
        trial_prefix = f"{TRY_TEMPLATE}-{phase.template}-"
        if name.startswith(trial_prefix):
            return f"The trial of the {phase} hook {name.removeprefix(trial_prefix)}."

    base_name = name.rstrip("0123456789").removesuffix("-")  # `backstop-2` has the comment of `backstop`
    return comments.get(base_name, _CUSTOM_COMMENT)


def is_reserved_template_name(name: str) -> bool:
    """Return whether some config generates a template of this name."""
    return _comment_for(name, _COMMENTS) != _CUSTOM_COMMENT


def header_comment_lines(manifest: Manifest) -> list[str]:
    names = {template["name"] for template in manifest["spec"]["templates"]}
    lines = [
        "The templates are in the order of a run. Under `steps`, `- -` waits for the steps before it, and a further",
        "`-` runs in parallel. An alias such as *NAME-inputs repeats the `inputs` of NAME, marked with &NAME-inputs.",
        "Limits of one year (8760h, 31536000), and fields that seem redundant, override the Argo controller's",
        "workflowDefaults. `contract` is the version of a step's inputs; an image that lacks it refuses to run.",
    ]
    has_hooks = any(phase.template in names for phase in Phase)
    if has_hooks or TRIALS_TEMPLATE in names:
        lines.append("`call` is set during a run: base64 of JSON with the hooks or trials to run, and their values.")

    text = json.dumps(manifest)
    return lines + [line for marker, line in _LEGEND_BY_MARKER.items() if marker in text]
