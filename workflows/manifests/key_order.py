"""Order the keys and templates of a Hera object's manifest for human readers."""

from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Any

from workflows.manifests.metadata import Manifest

_SPEC_KEYS = ("entrypoint", "onExit", "hooks", "synchronization", "arguments")
_TEMPLATE_KEYS = ("name", "annotations", "inputs", "steps", "dag", "suspend", "script", "container", "outputs")


def in_reading_order(template: Manifest) -> Manifest:
    """Return the WorkflowTemplate with the entrypoint first, and its templates last and in the order of a run."""
    spec = _with_keys_first(_SPEC_KEYS, names_first(template["spec"]))
    templates = [_with_keys_first(_TEMPLATE_KEYS, inner) for inner in spec.pop("templates")]
    hooks = [hook["template"] for event, hook in spec.get("hooks", {}).items() if event != "exit"]
    roots = [spec["entrypoint"], *hooks, spec.get("onExit", "")]
    order = list(_in_call_order(roots, {inner["name"]: inner for inner in templates}))
    templates.sort(key=lambda inner: order.index(inner["name"]) if inner["name"] in order else len(order))
    return {**names_first(template), "spec": {**spec, "templates": templates}}


def in_order_of(model: Any, part: Any) -> Any:
    """Return a changed manifest with its keys in the order of `model`, so that a diff shows only the change."""
    if isinstance(part, dict) and isinstance(model, dict):
        return {key: in_order_of(model.get(key), part[key]) for key in {**model, **part} if key in part}
    if isinstance(part, list) and isinstance(model, list):
        return [in_order_of(_counterpart(item, model), item) for item in part]
    return names_first(part)


def _counterpart(item: Any, model: list[Any]) -> Any:
    """Return the item of `model` that is equal, or else has the same name. None if the item is new."""
    if item in model:
        return model[model.index(item)]
    name = item.get("name") if isinstance(item, dict) else None
    for candidate in model:
        if name and isinstance(candidate, dict) and candidate.get("name") == name:
            return candidate
    return None


def _in_call_order(names: Iterable[str], unvisited: dict[str, Manifest]) -> Iterator[str]:
    """Yield these template names and all that they call, depth first. Each is removed from `unvisited`."""
    for name in names:
        if template := unvisited.pop(name, None):
            yield name
            yield from _in_call_order(_callees(template), unvisited)


def _callees(template: Manifest) -> Iterator[str]:
    """Yield the names of the templates that a template's steps, tasks and their lifecycle hooks call."""
    for step in chain(*template.get("steps", []), template.get("dag", {}).get("tasks", [])):
        yield step.get("template", "")
        for hook in step.get("hooks", {}).values():
            yield hook.get("template", "")


def names_first(part: Any) -> Any:
    """Return a copy in which `name`, `template` and `when` are the first keys of every mapping."""
    if isinstance(part, list):
        return [names_first(item) for item in part]
    if isinstance(part, dict):
        return _with_keys_first(("name", "template", "when"), {key: names_first(value) for key, value in part.items()})
    return part


def _with_keys_first(keys: Iterable[str], part: Manifest) -> Manifest:
    return {key: part[key] for key in keys if key in part} | part
