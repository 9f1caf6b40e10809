"""Apply the user's `customize` function to the WorkflowTemplate, and refuse the changes that would make a run unsafe.

The function gets the generated template as a Hera object, and changes it in place. Adding a toleration is harmless, but
removing the mutex would let two runs work on one cluster. The rules catch such mistakes; they are not access control.

- It may change how a pod is placed and equipped, but not what it runs. It must keep every generated template.
- It may insert steps into the entrypoint, but not beside a generated step or after the last one.
- It may add a template under a name that is not reserved, with its own ServiceAccount if it runs a pod.
- Whatever it adds may call only added templates.

Each check compares a part of the generated WorkflowTemplate (`old`) with the same part after `customize` (`new`). It
yields a phrase for each refused change, such as "sets PATH in step preflight". A "step" is a generated template.
"""

import re
import warnings
from collections.abc import Iterator
from itertools import chain
from typing import cast

import yaml

from guards.shared.messages.text import did_you_mean, printable, short_repr
from workflows.manifests.argo import captions
from workflows.manifests.argo.isolated import WorkflowTemplate
from workflows.manifests.argo.key_order import copy_key_order
from workflows.manifests.differences import find_differing_paths
from workflows.manifests.metadata import RUNNER_ACCOUNT, Manifest
from workflows.manifests.user_code import UserCodeLoader
from workflows.manifests.user_code_error import UserCodeError
from workflows.site import Site, SiteError

_MAX_ERROR_CHARS = 400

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

_ANY_TEMPLATE_REF = "(templateRef)"  # stands for any `templateRef` among the names of the called templates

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

_StepGroups = list[list[Manifest]]  # a template's `steps`: the steps of one group run in parallel


def apply_customize(site: Site, generated: Manifest) -> Manifest:
    """Return the WorkflowTemplate as the config file's `customize` function leaves it. Raises SiteError."""
    if site.customize is None or not site.hook_files.importable:
        return generated

    try:
        files = UserCodeLoader(site.hook_files.folder, site.image.reference)
        customized = _call_customize(files, site.customize, generated)
        violations = list(_find_unsafe_changes(site, generated, customized))
        if violations:
            cause = "; ".join(f"it {violation}" for violation in violations)
            raise UserCodeError(cause, "undo that; docs/python.md#change-the-exported-template lists what may change")
    except UserCodeError as error:
        raise SiteError(f"customize ({site.customize}): {error}") from error

    ordered: Manifest = copy_key_order(generated, customized)
    return ordered


def _call_customize(files: UserCodeLoader, location: str, generated: Manifest) -> Manifest:
    """Call the function at `location` (FILE:NAME) on the template, and return the resulting manifest."""
    template = _to_hera(generated)
    known_attributes = set(vars(template))
    return_value = files.call(location, template)
    if return_value is not None and return_value is not template:
        advice = "change the template that it is given, and return nothing"
        raise UserCodeError(f"it returns {short_repr(return_value)}", advice)

    # A misspelt assignment, such as `template.lables = ...`, adds an attribute that Hera would silently ignore.
    unknown_attributes = list(vars(template).keys() - known_attributes)
    if unknown_attributes:
        name = unknown_attributes[0]
        cause = f"a WorkflowTemplate has no {name}{did_you_mean(name, known_attributes)}".rstrip("?")
        raise UserCodeError(cause, "correct it")
    return _to_valid_manifest(template)


def _to_valid_manifest(template: WorkflowTemplate) -> Manifest:
    """Return the manifest. Hera validates no assignment, so it is read back to find wrong types and unknown keys."""
    advice = "use the classes of hera.workflows.models"
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")  # pydantic warns of a plain dict in place of a model, which is fine
            manifest: Manifest = template.to_dict()
        reloaded: Manifest = _to_hera(manifest).to_dict()
    except Exception as error:
        reason = printable(str(error), _MAX_ERROR_CHARS)
        raise UserCodeError(f"the template is invalid ({reason})", advice) from error

    path = next(find_differing_paths(manifest, reloaded), None)
    if path is not None:
        raise UserCodeError(f"Argo has no such field or value: {path}", advice)
    return reloaded  # without the nulls that Hera writes for its own Step


def _to_hera(manifest: Manifest) -> WorkflowTemplate:
    return cast(WorkflowTemplate, WorkflowTemplate.from_dict(manifest))


def _find_unsafe_changes(site: Site, generated: Manifest, customized: Manifest) -> Iterator[str]:
    old = generated["spec"]
    new = customized.get("spec", {})
    yield from _check_metadata(generated["metadata"], customized.get("metadata", {}))
    yield from _check_spec(old, new)

    # The backstop looks up finished runs, and so do the user's own Workflows, which run as `submitter`.
    if _shortens_retention(old["ttlStrategy"], new.get("ttlStrategy") or {}):
        problem = "shortens ttlStrategy, but {} would take a deleted run for one that never started"
        if "submitter" in site.service_accounts:
            yield problem.format("rollout steps")
        elif site.backstop_starts_runs:
            yield problem.format("the backstop") + " (`backstop: false` turns it off)"
    yield from _check_templates(old, new)


def _shortens_retention(old: Manifest, new: Manifest) -> bool:
    """Return whether a finished run may be deleted sooner. A field that is left out gets the controller's default."""
    return any(new.get(field, 0) < seconds for field, seconds in old.items())


def _check_metadata(old: Manifest, new: Manifest) -> Iterator[str]:
    for key in ("name", "generateName", "namespace"):
        if new.get(key) != old.get(key):
            yield f"changes the template's {key}, by which runs find it"
    if not _keeps_labels(old, new):
        yield "removes a label of the template; add to `labels` instead of replacing them"


def _check_spec(old: Manifest, new: Manifest) -> Iterator[str]:
    new_mutexes = new.get("synchronization", {}).get("mutexes")
    if not _keeps_entries(old["synchronization"]["mutexes"], new_mutexes):
        yield "removes or changes the cluster's mutex"

    yield from _check_lifecycle_hooks(old, new)
    for key, description in _FIXED_SPEC_FIELDS.items():
        if new.get(key) != old.get(key):
            yield f"changes {description}"

    new_parameters = new.get("arguments", {}).get("parameters")
    if not _keeps_entries(old["arguments"]["parameters"], new_parameters):
        yield "changes a run parameter; set its default under `parameters` in the config file"

    yield from _check_run_labels(old["workflowMetadata"], new.get("workflowMetadata", {}))
    yield from _check_pod_spec_patch(new.get("podSpecPatch", ""), "the template")
    yield from _check_template_fields(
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


def _check_templates(generated_spec: Manifest, customized_spec: Manifest) -> Iterator[str]:
    generated_templates = {template["name"]: template for template in generated_spec["templates"]}
    customized_names = [template.get("name", "") for template in customized_spec.get("templates", [])]
    for name in generated_templates:
        if name not in customized_names:
            yield f"removes or renames step {name}"
        elif customized_names.count(name) > 1:
            yield f"repeats step {name}"

    for name, template in zip(customized_names, customized_spec.get("templates", []), strict=True):
        if name == generated_spec["entrypoint"]:
            generated_groups = generated_templates[name]["steps"]
            customized_groups = template.get("steps", [])
            yield from _check_step_order(generated_groups, customized_groups)
            # The steps have just been checked, so only the entrypoint's other fields are compared.
            yield from _check_template_fields(
                generated_templates[name], template | {"steps": generated_groups}, f"step {name}"
            )
        elif name in generated_templates:
            yield from _check_template_fields(generated_templates[name], template, f"step {name}")
        else:
            yield from _check_added_template(name, template)

    additions = _find_additions(generated_spec, customized_spec, generated_templates)
    yield from _check_calls(additions, generated_templates, customized_names)


def _check_step_order(generated_groups: _StepGroups, customized_groups: _StepGroups) -> Iterator[str]:
    """Allow further groups of steps between the generated ones, which stay alone in their groups."""
    changed = _generated_step_names([group for group in generated_groups if group not in customized_groups])
    generated_names = _generated_step_names(generated_groups)
    customized_names = [step.get("name") for step in chain.from_iterable(customized_groups)]
    customized_order = [name for name in customized_names if name in generated_names]

    if changed:
        yield f"removes step {', '.join(changed)}, changes its conditions or arguments, or runs a step beside it"
    elif customized_order != generated_names:
        yield "reorders or repeats the steps"
    elif customized_groups[-1] != generated_groups[-1]:
        yield f"adds a step after {generated_names[-1]}, which must be the last so that a terminated run fails"


def _find_additions(
    generated_spec: Manifest, customized_spec: Manifest, generated_templates: dict[str, Manifest]
) -> list[Manifest]:
    """Return the lifecycle hooks, steps and templates that the user has added. Each of them can call a template."""
    additions = []
    for event, hook in customized_spec.get("hooks", {}).items():
        if event not in generated_spec["hooks"]:
            additions.append(hook)
    for template in customized_spec.get("templates", []):
        name = template.get("name", "")
        if name == generated_spec["entrypoint"]:
            additions += _added_steps(generated_templates[name]["steps"], template.get("steps", []))
        elif name not in generated_templates:
            additions.append(template)
    return additions


def _generated_step_names(groups: _StepGroups) -> list[str]:
    return [group[0]["name"] for group in groups]  # each generated group has only one step


def _added_steps(generated_groups: _StepGroups, customized_groups: _StepGroups) -> Iterator[Manifest]:
    generated_names = _generated_step_names(generated_groups)
    for group in customized_groups:
        for step in group:
            if step.get("name") not in generated_names:
                yield step


def _check_added_template(name: str, template: Manifest) -> Iterator[str]:
    if captions.is_reserved_template_name(name):  # a run's result is read from the nodes of such templates
        yield f"adds a template {name}, whose name is reserved"
    runs_a_pod = template.keys() & {"container", "containerSet", "script", "resource"}
    if runs_a_pod and template.get("serviceAccountName", RUNNER_ACCOUNT) == RUNNER_ACCOUNT:
        yield f"adds a template {name} without a ServiceAccount of its own, so it could write permits"


def _check_calls(
    additions: list[Manifest], generated_templates: dict[str, Manifest], customized_names: list[str]
) -> Iterator[str]:
    """Allow the added parts to call only added templates."""
    for name in dict.fromkeys(_called_templates(additions)):
        if name == _ANY_TEMPLATE_REF:  # a run's result is read from its nodes by their templates' names
            yield "uses a templateRef, whose steps could be taken for ours; call it from a hook instead"
        elif name in generated_templates:
            yield f"calls step {name} from another place, without its conditions"
        elif name not in customized_names:
            yield f"calls a template {name} that it does not add"


def _called_templates(part: object) -> Iterator[str]:
    """Yield the names of the templates that the steps, tasks and lifecycle hooks in a part of the manifest call."""
    if isinstance(part, list):
        for element in part:
            yield from _called_templates(element)
    elif isinstance(part, dict):
        for key, value in part.items():
            if key in ("template", "onExit") and isinstance(value, str):
                yield value
            elif key == "templateRef":
                yield _ANY_TEMPLATE_REF
            elif key in ("steps", "dag", "tasks", "inline"):
                yield from _called_templates(value)
            elif key == "hooks":
                yield from _called_templates(list(value.values()))


def _check_template_fields(old: Manifest, new: Manifest, where: str) -> Iterator[str]:
    """Compare two versions of a generated template. `where` names the template in the phrases."""
    for key in _changed_keys(old, new):
        if key in ("script", "container") and key in old and key in new:
            yield from _check_container(old[key], new[key], where)
        elif key == "podSpecPatch" and key not in old:
            yield from _check_pod_spec_patch(new[key], where)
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
    elif not _keeps_entries(old.get(key, []), new.get(key)):
        yield f"replaces an entry in `{key}` of {where}; append to that list instead"


def _check_pod_spec_patch(text: str, where: str) -> Iterator[str]:
    """Apply the rules for a pod and its main container to the YAML or JSON text of a `podSpecPatch`."""
    where = f"the podSpecPatch of {where}"
    try:
        patch = yaml.safe_load(text) or {}
        main_containers = [
            container for container in patch.get("containers", []) if container.get("name") in ("main", None)
        ]
    except yaml.YAMLError, AttributeError, TypeError:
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


def _keeps_entries(old: list[Manifest], new: list[Manifest] | None) -> bool:
    """Return whether every old entry is unchanged, and no added entry overrides one by using its name."""
    new = new or []
    names = [entry.get("name") for entry in old]
    reuses_a_name = any(entry not in old and entry.get("name") in names for entry in new)
    return all(entry in new for entry in old) and not reuses_a_name
