"""Data types for the results of querying the machines through the Talos API. The remediation rules evaluate them."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import StrEnum
from ipaddress import ip_address


class NoAnswerReason(StrEnum):
    """The reason why a machine gave no usable Talos API response."""

    UNREACHABLE = "unreachable"
    """The connection failed or was reset, or the response timed out."""
    UNKNOWN_AUTHORITY = "unknown authority"
    """The machine's certificate is signed by an unknown CA.

    Either the machine is in Talos maintenance mode, or the client could not find out why the CA differs.
    """
    FOREIGN = "foreign"
    """The address belongs to a non-Talos host or another cluster's machine, so this machine's state is unknown."""
    DENIED = "denied"
    """The machine rejects the client certificate, or the certificate's role does not allow the request."""
    BROKEN = "broken"
    """The machine responded, but the format or content does not match the Talos API."""
    NOT_ASKED = "not asked"
    """No request was sent, because there is no address or no credential."""


@dataclass(frozen=True, slots=True)
class FailedQuery:
    """A Talos API query without a usable response. It never counts as healthy."""

    reason: NoAnswerReason
    message: str  # one line with the address, the observed result and the expected result


@dataclass(frozen=True, slots=True)
class TalosAnswer:
    """The status that one machine reports through the Talos API."""

    address: str  # the one that responded
    hostname: str
    version: str  # of Talos, such as `v1.12.4`
    boot_time: int  # in Unix seconds (SystemStat); it shifts when the machine's clock is set
    uptime: timedelta  # from the kernel's CPU time counters, so setting the machine's clock does not change it
    stage: str
    """The machine's MachineStatus stage.

    One of booting, installing, maintenance, running, rebooting, shutting down, resetting, upgrading or unknown.
    """
    ready: bool = False  # by MachineStatus: it is running, its services are healthy, and its Node is Ready


@dataclass(frozen=True, slots=True)
class EtcdMemberInfo:
    """One row of etcd's member list."""

    id: int
    hostname: str  # empty until the member has started
    is_learner: bool
    peer_urls: tuple[str, ...]  # where other members reach this one, such as `https://10.0.0.2:2380`


@dataclass(frozen=True, slots=True)
class EtcdView:
    """The etcd status and member list that one control-plane machine reports."""

    member_id: int  # of the reporting machine
    leader_id: int  # 0 if this member has no leader
    is_learner: bool
    errors: tuple[str, ...]  # what the member reports about itself (EtcdMemberStatus.errors)
    alarms: tuple[str, ...]  # all active ones, such as `NOSPACE of member 1a2b`
    members: tuple[EtcdMemberInfo, ...]  # ordered by ID


@dataclass(frozen=True, slots=True)
class TalosTarget:
    """A machine to query through the Talos API, identified by its Cluster API data."""

    uid: str
    name: str
    node_name: str  # empty if it has no Node
    addresses: tuple[str, ...]
    """The machine's addresses in Cluster API's order, internal ones first.

    May include a virtual IP that another machine holds.
    """
    is_control_plane: bool


@dataclass(frozen=True, slots=True)
class TalosAnswers:
    """The results of asking every machine once for its status through the Talos API, by Machine UID."""

    begun_at: datetime  # just before the first query was sent, so no response is older
    machines: Mapping[str, TalosAnswer | FailedQuery]
    etcd: Mapping[str, EtcdView | FailedQuery]  # for control-plane machines only


@dataclass(frozen=True, slots=True)
class Credential:
    """The roles and expiry of the cluster's talosconfig, read without connecting to a machine."""

    roles: tuple[str, ...]  # the organizations of the client certificate, such as `os:operator`
    not_after: datetime


def is_ip(address: str) -> bool:
    """Return whether the address is an IP address.

    The Talos client never connects to a hostname, because a DNS lookup cannot be cancelled.
    """
    try:
        ip_address(address)
    except ValueError:
        return False
    return True


def is_same_host(name: str, other: str) -> bool:
    """Return whether two names refer to the same host, compared as Node names. A short name matches its FQDN.

    An empty name matches nothing, not even another empty name.
    """
    name = _node_name(name)
    other = _node_name(other)
    if not name or not other:
        return False
    return name == other or _short_name(name) == other or name == _short_name(other)


def _short_name(hostname: str) -> str:
    return hostname.split(".")[0]


def _node_name(hostname: str) -> str:
    """Return the Node name that Talos derives from a hostname: `Rack1_Node3` becomes `rack1-node3`."""
    hyphenated = hostname.replace("_", "-")
    sanitized = re.sub(r"[^A-Za-z0-9.-]", "", hyphenated)
    return sanitized.lower().strip("-.")
