"""Request a control-plane kind at the API version at which the management cluster serves it."""

from collections.abc import Callable, Iterable
from typing import TypeVar

from guards.kube.capi.control_planes.adapter import Adapter
from guards.kube.errors import NotServed

T = TypeVar("T")


def request_first_served(adapters: Iterable[Adapter], request: Callable[[Adapter], T]) -> T:
    """Call `request` with each adapter, one per API version, until the cluster serves that version. Return the result.

    Raises NotServed if the cluster serves none. API discovery is not used to pick the version: several providers share
    the API group, so the group may list a version in which this kind does not exist.
    """
    errors = []
    for adapter in adapters:
        try:
            return request(adapter)
        except NotServed as error:
            errors.append(str(error))
    raise NotServed("; ".join(dict.fromkeys(errors)))
