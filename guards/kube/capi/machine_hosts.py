"""Read what a Machine says about its physical host: whether it has one, and its names and addresses."""

import re
from collections.abc import Iterator

from guards.core.evidence import is_ip
from guards.kube.fields import get_bool, get_list, get_str
from guards.kube.ports import Object

_DNS_LABEL = r"[A-Za-z0-9]([-A-Za-z0-9]{0,61}[A-Za-z0-9])?"
_HOST_NAME = re.compile(rf"(?=.{{1,253}}\Z){_DNS_LABEL}(\.{_DNS_LABEL})*")
"""A DNS name: at most 253 characters, in labels of at most 63."""


def has_host(machine: Object, version: str) -> bool:
    """Return whether the infrastructure provider has assigned a host to the Machine."""
    if get_str(machine, "spec", "providerID") or get_list(machine, "status", "addresses"):
        return True
    return is_provisioned(machine, version)


def is_provisioned(machine: Object, version: str) -> bool:
    if version == "v1beta2":
        return get_bool(machine, "status", "initialization", "infrastructureProvisioned")
    return get_bool(machine, "status", "infrastructureReady")


def read_hostnames(machine: Object) -> tuple[str, ...]:
    return tuple(name for name in _addresses_of_type(machine, "Hostname") if _HOST_NAME.fullmatch(name))


def read_ip_addresses(machine: Object) -> Iterator[str]:
    """Return the Machine's IP addresses, internal ones first.

    Entries that are not IPs are omitted, as they are never queried.
    """
    internal = _addresses_of_type(machine, "InternalIP")
    external = _addresses_of_type(machine, "ExternalIP")
    return filter(is_ip, internal + external)


def read_sidero_server(machine: Object) -> str:
    """Return the name of the Sidero Server in the Machine's providerID, or "".

    Only a valid object name is accepted, because it ends up in commands that an operator will copy.
    """
    match = re.fullmatch(r"sidero://([a-z0-9][a-z0-9.-]{0,252})", get_str(machine, "spec", "providerID"))
    return match[1] if match else ""


def _addresses_of_type(machine: Object, address_type: str) -> list[str]:
    entries = get_list(machine, "status", "addresses")
    return [get_str(entry, "address") for entry in entries if get_str(entry, "type") == address_type]
