"""Request a control-plane kind at the API version at which the management cluster serves it."""

from collections.abc import Callable, Iterable
from typing import TypeVar

from guards.kube.capi.control_planes.adapter import Adapter
from guards.kube.errors import NotServed

T = TypeVar("T")


def first_served(adapters: Iterable[Adapter], request: Callable[[Adapter], T]) -> T:
    """Call `request` for each API version of a control-plane kind in turn, and return the first result. Each adapter
    represents one version.

    Versions that the cluster does not serve are skipped. Raises NotServed if it serves none. API discovery for the
    group cannot answer this: providers share the group, so it may list a version in which this kind does not exist.
    """
    errors = []
    for adapter in adapters:
        try:
            return request(adapter)
        except NotServed as error:
            errors.append(str(error))
    raise NotServed("; ".join(dict.fromkeys(errors)))
