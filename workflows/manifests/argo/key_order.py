"""Order the keys and templates of a manifest, so that the exported YAML is easy to review.

Hera writes keys in alphabetical order, which puts a template's `name` somewhere in its middle, and it lists templates
in the order in which they were constructed. Neither order matters to Argo.
"""

from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Any

from workflows.manifests.metadata import Manifest

# The keys that come first in a WorkflowTemplate's spec, in one of its templates, and in any other mapping.
_SPEC_KEYS = ("entrypoint", "onExit", "hooks", "synchronization", "arguments")
_TEMPLATE_KEYS = ("name", "annotations", "inputs", "steps", "dag", "suspend", "script", "container", "outputs")
_NAME_KEYS = ("name", "template", "when")


def sort_for_reading(workflow_template: Manifest) -> Manifest:
    """Return a copy whose spec starts with the entrypoint and ends with the templates, in the order of a run."""
    spec = move_name_keys_first(workflow_template["spec"])
    spec = _with_keys_first(_SPEC_KEYS, spec)

    # Removing `templates` and adding it again makes it the last key.
    templates = [_with_keys_first(_TEMPLATE_KEYS, template) for template in spec.pop("templates")]
    spec["templates"] = _sort_by_first_call(templates, _root_template_names(spec))
    return {**move_name_keys_first(workflow_template), "spec": spec}


def _root_template_names(spec: Manifest) -> list[str]:
    """Return the templates that Argo itself starts: the entrypoint, the lifecycle hooks and the exit handler."""
    lifecycle_hooks = [hook["template"] for event, hook in spec.get("hooks", {}).items() if event != "exit"]
    names = [spec["entrypoint"], *lifecycle_hooks]
    if "onExit" in spec:
        names.append(spec["onExit"])
    return names


def _sort_by_first_call(templates: list[Manifest], root_names: list[str]) -> list[Manifest]:
    """Return the templates in the order in which they are first called. Those that are never called come last."""
    unvisited = {template["name"]: template for template in templates}
    call_order = _walk_calls(root_names, unvisited)
    positions = {name: position for position, name in enumerate(call_order)}
    last_position = len(positions)
    return sorted(templates, key=lambda template: positions.get(template["name"], last_position))


def _walk_calls(names: Iterable[str], unvisited: dict[str, Manifest]) -> Iterator[str]:
    """Yield these template names and all that they call, depth first. Each is removed from `unvisited`."""
    for name in names:
        if template := unvisited.pop(name, None):
            yield name
            yield from _walk_calls(_called_template_names(template), unvisited)


def _called_template_names(template: Manifest) -> Iterator[str]:
    """Yield the names of the templates that a template's steps, tasks and their lifecycle hooks call."""
    steps = chain.from_iterable(template.get("steps", []))
    tasks = template.get("dag", {}).get("tasks", [])
    for step in chain(steps, tasks):
        yield step.get("template", "")  # a `templateRef` has none, and "" matches no template
        for hook in step.get("hooks", {}).values():
            yield hook.get("template", "")


def copy_key_order(original: object, edited: object) -> Any:
    """Return a copy of `edited` whose keys are in the same order as in `original`, followed by any new keys.

    The user's `customize` function edits a manifest through Hera, which sorts its keys again. Restoring their order
    makes a diff of the exported file show only what the user has changed.
    """
    if isinstance(edited, dict) and isinstance(original, dict):
        keys = [key for key in original if key in edited]
        keys += [key for key in edited if key not in original]
        return {key: copy_key_order(original.get(key), edited[key]) for key in keys}
    if isinstance(edited, list) and isinstance(original, list):
        return [copy_key_order(_find_original_item(item, original), item) for item in edited]
    return move_name_keys_first(edited)


def _find_original_item(item: object, original_items: list[object]) -> object:
    """Return the item of `original_items` that is equal, or else has the same name. None if the item is new."""
    if item in original_items:  # equal mappings can still differ in the order of their keys
        return original_items[original_items.index(item)]

    if not isinstance(item, dict) or not item.get("name"):
        return None
    for candidate in original_items:
        if isinstance(candidate, dict) and candidate.get("name") == item["name"]:
            return candidate
    return None


def move_name_keys_first(value: object) -> Any:
    """Return a copy in which `name`, `template` and `when` are the first keys of every mapping."""
    if isinstance(value, list):
        return [move_name_keys_first(item) for item in value]
    if isinstance(value, dict):
        children = {key: move_name_keys_first(child) for key, child in value.items()}
        return _with_keys_first(_NAME_KEYS, children)
    return value


def _with_keys_first(keys: Iterable[str], mapping: Manifest) -> Manifest:
    leading_entries = {key: mapping[key] for key in keys if key in mapping}
    return leading_entries | mapping  # a union keeps the positions of its left side's keys
