"""Set the fields of a WorkflowTemplate that the Argo controller's `workflowDefaults` would otherwise fill in.

Argo merges the defaults field by field. Every field that affects a run's outcome or retention therefore gets an
explicit value, even if that is Argo's own default. `doctor` reports the defaults that cannot be overridden this way.
"""

from datetime import timedelta

from guards.shared.durations import format_duration
from guards.shared.naming import KEY_PREFIX
from workflows.manifests.metadata import Manifest

UNLIMITED_DURATION = timedelta(days=365)
"""A timeout that stands for "unlimited", which Argo cannot express.

It equals the longest allowed `argo.deadline`, so the Workflow's own deadline always comes first.
"""

_NO_POD_SELECTOR = {"matchLabels": {f"{KEY_PREFIX}pod-gc": "true"}}
"""A label selector that matches no pod of a run.

It disables Argo's pod garbage collection, because `podGC.strategy` has no value for "never".
"""

_NO_EXIT_HANDLER = "no-exit-handler"
"""The name of an exit handler that ends at once, without a pod. An empty `onExit` would inherit the default."""


def pin_workflow_defaults(template: Manifest, retention: timedelta) -> Manifest:
    """Return the WorkflowTemplate with explicit values for the fields that `workflowDefaults` could set.

    `retention` is how long a finished Workflow and its pods are retained.
    """
    spec = template["spec"]
    seconds = int(retention.total_seconds())
    explicit_fields: Manifest = {
        "ttlStrategy": {f"secondsAfter{phase}": seconds for phase in ("Completion", "Success", "Failure")},
        "podGC": {"labelSelector": _NO_POD_SELECTOR},
        "automountServiceAccountToken": True,
        "templates": [pin_step_defaults(step, spec["serviceAccountName"]) for step in spec["templates"]],
    }

    # `onExit` takes precedence over `hooks.exit`, so it overrides a default in either field.
    if exit_hook := spec.get("hooks", {}).get("exit"):
        explicit_fields["onExit"] = exit_hook["template"]
    else:
        explicit_fields["onExit"] = _NO_EXIT_HANDLER
        explicit_fields["templates"].append({"name": _NO_EXIT_HANDLER, "suspend": {"duration": "0s"}})
    if any(step.get("outputs", {}).get("artifacts") for step in spec["templates"]):
        explicit_fields["artifactGC"] = {"strategy": "Never"}
    return template | {"spec": spec | explicit_fields}


def pin_step_defaults(step: Manifest, account: str) -> Manifest:
    """Return the Argo template with its timeouts, retries and similar fields set explicitly.

    Otherwise `templateDefaults` or a Workflow-level `retryStrategy` could fill in these fields and change how the step
    behaves.
    """
    if "steps" in step:
        # Argo counts a lost pod as a failed child even if it is retried, so `failFast` would end the run.
        return step | {"failFast": False}
    if "script" not in step:
        return step

    # With OnError, a failed attempt's message, and so its exit code, becomes the message of the Workflow.
    no_retries = {"limit": "0", "retryPolicy": "OnError", "backoff": {"duration": "1s"}}
    retry: Manifest = step.get("retryStrategy") or no_retries
    backoff = retry["backoff"] | {"maxDuration": format_duration(UNLIMITED_DURATION)}
    return step | {
        "serviceAccountName": step.get("serviceAccountName", account),
        "automountServiceAccountToken": True,
        "daemon": False,
        "timeout": format_duration(UNLIMITED_DURATION),
        "activeDeadlineSeconds": str(int(UNLIMITED_DURATION.total_seconds())),
        "retryStrategy": retry | {"backoff": backoff},
    }
