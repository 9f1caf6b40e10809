"""Locate the differences between two manifests, as paths such as `spec.templates[0].name`."""

from collections.abc import Iterator


def find_differing_paths(left: object, right: object, path: str = "") -> Iterator[str]:
    """Yield the path of each value in which two manifests differ."""
    if isinstance(left, dict) and isinstance(right, dict):
        for key in {**left, **right}:
            yield from find_differing_paths(left.get(key), right.get(key), f"{path}.{key}".lstrip("."))
    elif isinstance(left, list) and isinstance(right, list) and len(left) == len(right):
        for index, (left_item, right_item) in enumerate(zip(left, right, strict=True)):
            yield from find_differing_paths(left_item, right_item, f"{path}[{index}]")
    elif left != right:
        yield path
