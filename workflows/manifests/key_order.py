"""Order the keys of a Hera object's manifest for human readers."""

from typing import Any

from workflows.manifests.metadata import Manifest


def in_reading_order(template: Manifest) -> Manifest:
    """Return the template with its keys in reading order: names, entrypoint and arguments first, templates last."""
    spec = names_first(template["spec"])
    ordered = {key: spec.pop(key) for key in ("entrypoint", "arguments") if key in spec}
    templates = spec.pop("templates")
    return {**names_first(template), "spec": {**ordered, **spec, "templates": templates}}


def names_first(part: Any) -> Any:
    if isinstance(part, list):
        return [names_first(item) for item in part]
    if isinstance(part, dict):
        head = {key: part[key] for key in ("name", "template") if key in part}
        return head | {key: names_first(value) for key, value in part.items()}
    return part
