"""The fields of a generated Argo template that the user's `customize` function may change.

It may change how a pod is placed and equipped, but not what it runs. Each check compares the generated fields (`old`)
with the customized ones (`new`), and yields a phrase for each refused change, such as "sets PATH in step preflight".
"""

import re
from collections.abc import Iterator
from typing import Any

import yaml

from workflows.manifests.metadata import Manifest

_EDITABLE_POD_FIELDS = frozenset((
    "affinity", "annotations", "archiveLocation", "hostAliases", "metadata", "metrics", "nodeSelector",
    "priorityClassName", "schedulerName", "securityContext", "tolerations",
))  # fmt: skip
_EDITABLE_CONTAINER_FIELDS = frozenset(("imagePullPolicy", "resources", "securityContext"))
_APPEND_ONLY_FIELDS = frozenset(("env", "initContainers", "sidecars", "volumeMounts", "volumes"))
"""The lists that may get further entries. Every field of a step that is in none of these three sets is fixed."""
_RESERVED_VARIABLE = re.compile(r"(CAPI_)?ROLLOUT_|ARGO_|KUBECONFIG$|KUBERNETES_|PYTHON|PATH$")
"""The environment variables that would change a step's parameters, its cluster or its program."""
_FIXED_POD_FIELDS = (
    "serviceAccountName",
    "serviceAccount",
    "automountServiceAccountToken",
    "activeDeadlineSeconds",
    "terminationGracePeriodSeconds",
)
"""The fields of a pod that a `podSpecPatch` must not set."""


def check_template_fields(old: Manifest, new: Manifest, where: str) -> Iterator[str]:
    """Compare two versions of a generated template. `where` names the template in the phrases."""
    for key in _changed_keys(old, new):
        if key in ("script", "container") and key in old and key in new:
            yield from _check_container(old[key], new[key], where)
        elif key == "podSpecPatch" and key not in old:
            yield from check_pod_spec_patch(new[key], where)
        elif key not in _EDITABLE_POD_FIELDS:
            yield from _check_only_appended(key, old, new, where)


def _check_container(old: Manifest, new: Manifest, where: str) -> Iterator[str]:
    for key in _changed_keys(old, new):
        if key not in _EDITABLE_CONTAINER_FIELDS:
            yield from _check_only_appended(key, old, new, where)
    for variable in new.get("env", []):
        if variable not in old.get("env", []) and _RESERVED_VARIABLE.match(variable.get("name", "")):
            yield f"sets {variable['name']} in {where}"


def _check_only_appended(key: str, old: Manifest, new: Manifest, where: str) -> Iterator[str]:
    if key not in _APPEND_ONLY_FIELDS:
        yield f"changes `{key}` of {where}"
    elif not keeps_entries(old.get(key, []), new.get(key)):
        yield f"replaces an entry in `{key}` of {where}; append to that list instead"


def check_pod_spec_patch(text: str, where: str) -> Iterator[str]:
    """Apply the rules for a pod and its main container to the YAML or JSON text of a `podSpecPatch`."""
    where = f"the podSpecPatch of {where}"
    try:
        patch = yaml.safe_load(text) or {}
        main_containers = [
            container for container in patch.get("containers", []) if container.get("name") in ("main", None)
        ]
    except (yaml.YAMLError, AttributeError, TypeError):
        yield f"sets {where} to something that is no pod spec in YAML or JSON, so its effect is unknown"
        return

    for key in patch:
        if key in _FIXED_POD_FIELDS or str(key).startswith("$"):  # `$patch: replace` would drop the rest of the pod
            yield f"sets `{key}` in {where}"
    for main in main_containers:
        # Compared with a container that has only a name, each field of the patch counts as a change.
        yield from _check_container({"name": main.get("name")}, main, where)


def _changed_keys(old: Manifest, new: Manifest) -> list[str]:
    return [key for key in {**old, **new} if old.get(key) != new.get(key)]


def keeps_entries(old: list[Any], new: list[Any] | None) -> bool:
    """Return whether every old entry is unchanged, and no added entry overrides one by using its name."""
    new = new or []
    names = [entry.get("name") for entry in old]
    reuses_a_name = any(entry not in old and entry.get("name") in names for entry in new)
    return all(entry in new for entry in old) and not reuses_a_name
