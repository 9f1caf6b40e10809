"""Find the changes of the user's `customize` function that would make a run unsafe.

The function may edit the WorkflowTemplate before it is exported. Adding a toleration is harmless, but removing the
mutex would let two runs work on one cluster. These rules catch such mistakes; they are not access control.

Each `_check_*` function compares a part of the generated WorkflowTemplate (`old`) with the same part after `customize`
(`new`). It yields a phrase for each change that is refused, such as "changes the entrypoint".

This module covers the metadata and the fields of the spec. `customize_templates` covers `spec.templates`.
"""

from collections.abc import Iterator

from workflows.manifests.customize_fields import check_pod_spec_patch, check_template_fields, keeps_entries
from workflows.manifests.customize_templates import check_templates
from workflows.manifests.metadata import Manifest

_FIXED_SPEC_FIELDS = {
    "entrypoint": "the entrypoint",
    "onExit": "the exit handler",
    "serviceAccountName": "the steps' ServiceAccount",
    "automountServiceAccountToken": "the steps' ServiceAccount token",
    "executor": "the executor's ServiceAccount",
    "retryStrategy": "when steps are repeated (retryStrategy)",
    "parallelism": "parallelism, although a run needs several pods at once",
    "suspend": "suspend, so that no run would start",
    "shutdown": "shutdown, so that no run would start",
    "workflowTemplateRef": "workflowTemplateRef",
    "activeDeadlineSeconds": "activeDeadlineSeconds; set `argo.deadline` in the config file",
}
"""The fields of the WorkflowTemplate's spec that must stay as they are. Each has the words for its error message."""


def find_unsafe_changes(before: Manifest, after: Manifest, *, needs_run_history: bool) -> list[str]:
    """Return a phrase for each change that is refused.

    `needs_run_history` says that the retention of finished runs must not change, because the backstop or a rollout
    step looks them up.
    """
    old = before["spec"]
    new = after.get("spec", {})
    changes = list(_check_metadata(before["metadata"], after.get("metadata", {})))
    changes += _check_spec(old, new)
    if needs_run_history and new.get("ttlStrategy") != old["ttlStrategy"]:
        changes.append(
            "changes ttlStrategy, but the backstop and rollout steps take a deleted run for one that never started"
        )
    return [*changes, *check_templates(old, new)]


def _check_metadata(old: Manifest, new: Manifest) -> Iterator[str]:
    for key in ("name", "generateName", "namespace"):
        if new.get(key) != old.get(key):
            yield f"changes the template's {key}, by which runs find it"
    if not _keeps_labels(old, new):
        yield "removes a label of the template; add to `labels` instead of replacing them"


def _check_spec(old: Manifest, new: Manifest) -> Iterator[str]:
    new_mutexes = new.get("synchronization", {}).get("mutexes")
    if not keeps_entries(old["synchronization"]["mutexes"], new_mutexes):
        yield "removes or changes the cluster's mutex"

    yield from _check_lifecycle_hooks(old, new)
    for key, description in _FIXED_SPEC_FIELDS.items():
        if new.get(key) != old.get(key):
            yield f"changes {description}"

    new_parameters = new.get("arguments", {}).get("parameters")
    if not keeps_entries(old["arguments"]["parameters"], new_parameters):
        yield "changes a run parameter; set its default under `parameters` in the config file"

    yield from _check_run_labels(old["workflowMetadata"], new.get("workflowMetadata", {}))
    yield from check_pod_spec_patch(new.get("podSpecPatch", ""), "the template")
    yield from check_template_fields(
        old.get("templateDefaults", {}), new.get("templateDefaults", {}), "templateDefaults"
    )


def _check_lifecycle_hooks(old_spec: Manifest, new_spec: Manifest) -> Iterator[str]:
    for event, hook in old_spec["hooks"].items():
        if new_spec.get("hooks", {}).get(event) == hook:
            continue
        if event == "exit":
            yield "removes or changes the exit handler"
        else:
            yield f"changes the lifecycle hook {event}"


def _check_run_labels(old: Manifest, new: Manifest) -> Iterator[str]:
    """Require that `workflowMetadata` keeps its labels, and that `labelsFrom` overrides none of them."""
    if not _keeps_labels(old, new):
        yield "removes a label by which runs are found (workflowMetadata)"

    old_expressions = old.get("labelsFrom", {})
    new_expressions = new.get("labelsFrom", {})
    for key in old["labels"].keys() | old_expressions.keys():
        if old_expressions.get(key) != new_expressions.get(key):
            yield f"changes the label {key}, by which runs are found (workflowMetadata.labelsFrom)"


def _keeps_labels(old: Manifest, new: Manifest) -> bool:
    """Return whether every old label is still there with the same value."""
    return all(label in new.get("labels", {}).items() for label in old["labels"].items())
