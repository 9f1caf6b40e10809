"""Ask a storage system what the wipe of a freed host, or of a dead worker, would cost."""

from datetime import UTC, datetime, timedelta

from guards.kube.api.client import Client
from guards.shared.storage import StorageEntry
from guards.storage.copies import FaultyNode, HostWipe, find_unproven_copies, find_wipe_losses

DEPARTED_AT = datetime(2026, 6, 1, tzinfo=UTC)


def lost(entry: StorageEntry, reader: Client, node: str, *also_leaving: str) -> list[str]:
    """Return the names under which the losses are waived."""
    return [
        copy.waiver_name
        for copy in find_wipe_losses(HostWipe(node, frozenset({node, *also_leaving}), DEPARTED_AT), entry, reader)
    ]


def unproven(
    entry: StorageEntry, reader: Client, node: str, down_seconds: int = 600, *, is_up: bool = False
) -> list[str]:
    """Return the names of what is not proven to have another copy, while the Node is dead, or else up."""
    holds = find_unproven_copies(FaultyNode(node, timedelta(seconds=down_seconds), is_up=is_up), entry, reader)
    return sorted({hold.waiver_name for hold in holds})
