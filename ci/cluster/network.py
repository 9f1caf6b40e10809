"""The cluster's network namespace. It holds every address, route and firewall rule, and has no link to the host.

A namespace is a property of a thread: threads and child processes inherit it, and a socket stays where it was created.
Without root there is no namespace, and levels `api` and `argo`, which configure no network, run on the host.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from ci.cluster.commands import required
from ci.cluster.settings import API_PORT, API_SERVICE, NETNS, NODE_IP, TALOS_SUBNET

TALOS_ROUTE = ("local", f"{TALOS_SUBNET}.0.0/16", "dev", "lo")
"""The `ip route` arguments that make the simulated Talos machines' addresses local, so that talos-lab answers on them.

This also works for pods.
"""
_CURRENT = Path("/proc/thread-self/ns/net")
_ORIGINAL = os.open(_CURRENT, os.O_RDONLY) if _CURRENT.exists() else None
"""A file descriptor of the network namespace in which this process started. None on systems other than Linux."""


def create(namespace: Path = NETNS) -> None:
    """Create the test cluster's network namespace, with its addresses, routes and NAT rules."""
    required("ip", "netns", "add", namespace.name)
    to_api = f"-d {API_SERVICE}/32 -p tcp --dport 443 -j DNAT --to-destination {NODE_IP}:{API_PORT}"
    for command in (
        "ip link set lo up",
        "ip link add node type veth peer name node-peer",  # both ends stay inside; some kernels lack the dummy driver
        f"ip address add {NODE_IP}/24 dev node",
        "ip link set node-peer up",
        "ip link set node up",
        "ip route add default dev node",
        f"ip route add {' '.join(TALOS_ROUTE)}",
        f"iptables -t nat -A PREROUTING {to_api}",  # these two replace kube-proxy
        f"iptables -t nat -A OUTPUT {to_api}",
    ):
        required("nsenter", f"--net={namespace}", *command.split())


def delete(namespace: Path = NETNS) -> None:
    """Delete the namespace if it exists. The kernel drops its contents when its last process exits."""
    if namespace.exists():
        required("ip", "netns", "delete", namespace.name)


def enter(namespace: Path = NETNS) -> None:
    """Move this thread into the namespace, if it exists."""
    if namespace.exists():
        with namespace.open() as file:
            _switch(file.fileno())


def leave() -> None:
    """Move this thread back to the namespace that the process started in."""
    if _ORIGINAL is not None:
        _switch(_ORIGINAL)


@contextmanager
def inside(namespace: Path = NETNS) -> Iterator[None]:
    """Run a block in the cluster's network."""
    with _restored():
        enter(namespace)
        yield


@contextmanager
def outside() -> Iterator[None]:
    """Run a block in the host's network, for example to download something."""
    with _restored():
        leave()
        yield


@contextmanager
def _restored() -> Iterator[None]:
    if _ORIGINAL is None:
        yield
        return
    with _CURRENT.open() as previous:
        try:
            yield
        finally:
            _switch(previous.fileno())


def _switch(descriptor: int) -> None:
    if os.path.samestat(os.fstat(descriptor), _CURRENT.stat()):
        return  # setns needs root even when it would change nothing
    os.setns(descriptor, os.CLONE_NEWNET)
