"""Request a control-plane kind at the API version at which the management cluster serves it."""

from collections.abc import Callable, Iterable
from typing import TypeVar

from guards.kube.capi.control_planes.adapter import Adapter
from guards.kube.errors import NotServed

T = TypeVar("T")


def first_served(adapters: Iterable[Adapter], request: Callable[[Adapter], T]) -> T:
    """Try `request` with each adapter, and return the result for the first API version that the cluster serves.

    Raises NotServed if it serves none. Looking up the API group's versions would not be enough: another provider may
    serve the same version without this kind.
    """
    errors = []
    for adapter in adapters:
        try:
            return request(adapter)
        except NotServed as error:
            errors.append(str(error))
    raise NotServed("; ".join(dict.fromkeys(errors)))
