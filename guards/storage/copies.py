"""The types in which every storage system reports where its data is, and the functions that ask a system.

`copies_of` is called before a permit, to learn which Nodes must not be removed. `find_wipe_losses` is called later,
before a host whose Machine is gone is rebooted to be wiped. `find_unproven_copies` is called for a faulty machine.
"""

from dataclasses import dataclass
from datetime import datetime, timedelta
from importlib import import_module

from guards.kube.api.client import Client
from guards.shared.messages.remedies import Remedy
from guards.shared.messages.rules import RuleId
from guards.shared.storage import StorageEntry

TIME_TO_NOTICE = timedelta(minutes=1)
"""How long after a Node has ceased to be Ready a status may still describe the time before its failure.

Longhorn reads each disk every 30 s, and Ceph reports a placement group as unavailable only after 60 s.
"""


@dataclass(frozen=True, slots=True)
class NodeHold:
    """Data that would have no copy left if one Node's disks were wiped, or another reason to hold that Node."""

    node_name: str
    waiver_name: str
    """The name by which it is waived: `NAMESPACE/CLAIM` if it has a claim."""
    text: str
    """The object and the cause. It stays the same while the cause lasts."""
    remedies: tuple[Remedy, ...] = ()
    rule: RuleId = "last-copy"
    """`storage-setup` if nothing would be lost, but the Node's drain or steps could not finish."""
    only_blocks_drain: bool = False
    """If true, the hold does not apply to a Machine that skips its drain or has a drain timeout."""
    only_if_node_deleted_early: bool = False
    """If true, the hold applies only where the provider deletes the Node before any deletion hook has run."""
    exempting_annotation: str = ""
    """If set, the hold does not apply to a Machine that has this annotation."""


@dataclass(frozen=True, slots=True)
class ReplicaShortage:
    """Data of which fewer copies are alive than configured."""

    text: str
    """The object and what it lacks, in the system's own terms."""
    remedy: Remedy
    """How the operator can investigate or end the shortage."""


@dataclass(frozen=True, slots=True)
class StorageReport:
    """What one storage system reports to the preconditions."""

    covered_claim_names: frozenset[str] = frozenset()
    """The claims, as `NAMESPACE/NAME`, whose node-local volumes this system looks after."""
    node_holds: tuple[NodeHold, ...] = ()
    """The reasons to hold Nodes: last copies, and settings under which a replacement could not finish."""
    operator_managed_pdb_names: frozenset[str] = frozenset()
    """The PodDisruptionBudgets, as `NAMESPACE/NAME`, that the system's operator lifts during a drain.

    Most systems use a name pattern in `StorageProfile.pdb_waivers` instead. CloudNativePG names its budgets after the
    user's databases, so they must be listed here.
    """
    replica_shortages: tuple[ReplicaShortage, ...] = ()
    """The data that lacks a copy. This is for reports only, because the health checks already hold the rollout."""
    warnings: tuple[tuple[str, str], ...] = ()
    """The name and the text of each risky setting that is reported, but holds no machine."""
    data_node_names: frozenset[str] = frozenset()
    """The Nodes on whose own disks the system keeps data."""
    failed_node_names: frozenset[str] = frozenset()
    """The Nodes on which a disk, or the daemon that serves it, has failed. This is for advice only."""


def copies_of(entry: StorageEntry, reader: Client) -> StorageReport:
    """Read a system's state with the read-only account. Raises KubeError."""
    copies: StorageReport = import_module(f"guards.storage.{entry.kind}.copies").copies(entry, reader)
    return copies


@dataclass(frozen=True, slots=True)
class HostWipe:
    """The erasure of every disk of a host whose Machine is gone, whatever an entry's `disks` says."""

    node_name: str
    """The name of its Node, which has usually been deleted."""
    leaving_node_names: frozenset[str]
    """The Nodes of all hosts that are to be wiped."""
    removal_started_at: datetime
    """When the removal of the host's machine began."""


def find_wipe_losses(wipe: HostWipe, entry: StorageEntry, reader: Client) -> list[NodeHold]:
    """Return the data whose last good copy may be on the host. Raises KubeError."""
    return list(import_module(f"guards.storage.{entry.kind}.freed").find_wipe_losses(wipe, entry, reader))


@dataclass(frozen=True, slots=True)
class FaultyNode:
    """The Node of a machine that is to go although its storage is unhealthy."""

    name: str
    down_for: timedelta
    """A duration, because the management cluster that has seen the failure has a clock of its own."""
    is_up: bool = False
    """Whether the Node is Ready, as with a failed disk. No status then shows its failure, and its other copies work.

    A volume that has a working copy there must have all its copies elsewhere. Otherwise the fault is another Node's,
    and the removal would take a second copy away.
    """

    def is_noticed(self, evidence_age: timedelta = timedelta(0)) -> bool:
        """Return whether evidence of this age is recent enough to reflect the failure."""
        return self.is_up or self.down_for - max(evidence_age, timedelta(0)) >= TIME_TO_NOTICE

    def as_wipe(self, now: datetime) -> HostWipe:
        """Return the wipe of this Node alone, as if its removal had begun with the failure."""
        return HostWipe(self.name, frozenset({self.name}), now - self.down_for - TIME_TO_NOTICE)


def find_unproven_copies(faulty: FaultyNode, entry: StorageEntry, reader: Client) -> list[NodeHold]:
    """Return the data on the Node of which no evidence since the failure shows another good copy. Raises KubeError.

    The result does not depend on the entry's `disks`, because a dead host may never return its disks.
    """
    return list(import_module(f"guards.storage.{entry.kind}.dead").find_unproven_copies(faulty, entry, reader))
