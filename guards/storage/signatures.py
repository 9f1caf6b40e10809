"""Makes mypy verify the parts of each storage system, which are loaded by name. No step imports this module."""

from collections.abc import Callable, Iterable

import guards.storage.cloudnativepg.copies
import guards.storage.cloudnativepg.freed
import guards.storage.cloudnativepg.profile
import guards.storage.cloudnativepg.steps
import guards.storage.linstor.copies
import guards.storage.linstor.freed
import guards.storage.linstor.profile
import guards.storage.linstor.steps
import guards.storage.longhorn.copies
import guards.storage.longhorn.freed
import guards.storage.longhorn.profile
import guards.storage.longhorn.steps
import guards.storage.rook.copies
import guards.storage.rook.freed
import guards.storage.rook.profile
import guards.storage.rook.steps
from guards.kube.api.client import Client
from guards.shared.storage import StorageEntry
from guards.storage.copies import HostWipe, NodeHold, StorageReport
from guards.storage.profile import StorageProfile
from guards.storage.steps import StorageSystem

PROFILES: list[Callable[[StorageEntry], StorageProfile]] = [
    guards.storage.cloudnativepg.profile.profile,
    guards.storage.linstor.profile.profile,
    guards.storage.longhorn.profile.profile,
    guards.storage.rook.profile.profile,
]
COPIES: list[Callable[[StorageEntry, Client], StorageReport]] = [
    guards.storage.cloudnativepg.copies.copies,
    guards.storage.linstor.copies.copies,
    guards.storage.longhorn.copies.copies,
    guards.storage.rook.copies.copies,
]
LOSSES: list[Callable[[HostWipe, StorageEntry, Client], Iterable[NodeHold]]] = [
    guards.storage.cloudnativepg.freed.find_wipe_losses,
    guards.storage.linstor.freed.find_wipe_losses,
    guards.storage.longhorn.freed.find_wipe_losses,
    guards.storage.rook.freed.find_wipe_losses,
]
SYSTEMS: list[StorageSystem] = [
    guards.storage.cloudnativepg.steps,
    guards.storage.linstor.steps,
    guards.storage.longhorn.steps,
    guards.storage.rook.steps,
]
