"""Set and read the pod settings in a hook's template, such as its ServiceAccount, timeout and retries."""

import re
from collections.abc import Iterator

from guards.shared.durations import format_duration
from workflows.manifests.hook_needs import iter_containers
from workflows.manifests.metadata import Manifest
from workflows.manifests.pinning import UNLIMITED_DURATION
from workflows.manifests.pod_security import restricted_container_context
from workflows.site.hooks import Hook

_PATCHED_ACCOUNT = re.compile(r"""serviceAccount(?:Name)?["']?\s*:\s*["']?([^\s"',}]+)""")
"""Matches the name of a ServiceAccount in the YAML or JSON text of a `podSpecPatch`."""


def with_pod_settings(hook: Hook, template: Manifest) -> Manifest:
    """Return the template with the hook's ServiceAccount and limits. Its containers are changed in place."""
    _configure_containers(hook, template)
    defaults = {"serviceAccountName": hook.account, "automountServiceAccountToken": True, "daemon": False}
    # The template overrides these defaults, except for `daemon`: Argo does not wait for a daemon to finish.
    user_fields = {key: value for key, value in template.items() if value != {} and key != "daemon"}
    return defaults | user_fields | _limit_fields(hook, template)


def _configure_containers(hook: Hook, template: Manifest) -> None:
    if "securityContext" not in template:  # an author who sets the pod's context also decides for its containers
        for container in iter_containers(template):
            container.setdefault("securityContext", restricted_container_context())
    if hook.log_in_message:  # the kubelet keeps the last 2 KiB, and Argo appends them to the message of the pod's node
        for container in iter_containers(template):
            container["terminationMessagePolicy"] = "FallbackToLogsOnError"


def _limit_fields(hook: Hook, template: Manifest) -> Manifest:
    """Return the timeout and the retry strategy, each if the hook's config sets it or the template lacks it."""
    has_own_timeout = "activeDeadlineSeconds" in template or "timeout" in template
    sets_timeout = "timeout" in hook.model_fields_set or not has_own_timeout
    sets_retries = "retries" in hook.model_fields_set or "retryStrategy" not in template

    retries: Manifest = {"retryStrategy": retry_strategy(hook)} if sets_retries else {}
    if not sets_timeout:
        return retries
    # Argo replaces the pod's deadline with `timeout`, so the controller's default must not fill that in.
    return {"activeDeadlineSeconds": hook.seconds, **retries, "timeout": f"{hook.seconds}s"}


def retry_strategy(hook: Hook) -> Manifest:
    backoff = {"duration": "5s", "factor": "2", "cap": "1m", "maxDuration": format_duration(UNLIMITED_DURATION)}
    return {"limit": str(hook.retries), "retryPolicy": "Always", "backoff": backoff}


def find_service_accounts(template: Manifest) -> Iterator[str]:
    """Yield the ServiceAccounts that a template names for its pod or its executor."""
    for owner in (template, template.get("executor") or {}):
        if account := owner.get("serviceAccountName"):
            yield account
    yield from _PATCHED_ACCOUNT.findall(template.get("podSpecPatch", ""))


def find_container_images(template: Manifest) -> Iterator[str]:
    """Yield the images of a template's containers."""
    yield from (container["image"] for container in iter_containers(template) if "image" in container)
