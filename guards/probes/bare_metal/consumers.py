"""The fields that the infrastructure machines of all bare-metal providers have in common.

An infrastructure machine is the provider's counterpart of a Machine, such as a MetalMachine or a Metal3Machine. It is
the *consumer* of the host that the provider assigns to it.
"""

from guards.core.gate.preconditions.hosts import HostClaim
from guards.kube.fields import get_list, get_str, is_deleting, require_str
from guards.kube.ports import Object


def namespaced_name(item: Object, *path: str) -> tuple[str, str]:
    """Return the namespace and name in the metadata or reference at `path`."""
    return get_str(item, *path, "namespace"), get_str(item, *path, "name")


def owner_machine_name(item: Object, namespace: str) -> str:
    """Return the name of the Machine that owns this infrastructure machine. Empty if there is none in `namespace`."""
    if get_str(item, "metadata", "namespace") != namespace:
        return ""
    for owner in get_list(item, "metadata", "ownerReferences"):
        if get_str(owner, "kind") == "Machine":
            return get_str(owner, "name")
    return ""


def wants_host(item: Object) -> bool:
    """Return whether the provider would assign this infrastructure machine a host: it is owned and not deleting."""
    return bool(get_list(item, "metadata", "ownerReferences")) and not is_deleting(item)


def make_host_claim(kind: str, item: Object, namespace: str, hosts: frozenset[str]) -> HostClaim:
    """Return the demand of an infrastructure machine that is waiting for a host, and would accept any of `hosts`."""
    name = f"{kind} {require_str(item, 'metadata', 'namespace')}/{require_str(item, 'metadata', 'name')}"
    return HostClaim(name, hosts, owner_machine_name(item, namespace))
