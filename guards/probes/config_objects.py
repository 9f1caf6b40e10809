"""Helpers for reading the optional objects that the rules of `guards.judge` inspect."""

from collections.abc import Iterator
from contextlib import contextmanager

from guards.judge.successor import NO_LOCATION, ConfigObject
from guards.kube.errors import Forbidden, NotServed, Unauthenticated
from guards.kube.fields import get_dict
from guards.kube.ports import Object
from guards.shared.located import to_node


@contextmanager
def ignore_inaccessible() -> Iterator[None]:
    """Skip the rest of the block if RBAC forbids a request, or if the requested kind is not installed."""
    try:
        yield
    except Unauthenticated:  # a subclass of Forbidden, but invalid credentials must not be ignored
        raise
    except (Forbidden, NotServed):
        pass


def to_config_object(kind: str, name: str, resource: Object | None, *path: str) -> ConfigObject | None:
    """Wrap the part of `resource` at `path` for the rules, or return None if there is no resource."""
    if resource is None:
        return None
    spec = to_node(get_dict(resource, *path), NO_LOCATION)
    return ConfigObject(kind, name, spec)
