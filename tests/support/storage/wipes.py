"""Ask a storage system what the wipe of a freed host would cost."""

from datetime import UTC, datetime

from guards.kube.api.client import Client
from guards.shared.storage import StorageEntry
from guards.storage.copies import HostWipe, find_wipe_losses

DEPARTED_AT = datetime(2026, 6, 1, tzinfo=UTC)


def lost(entry: StorageEntry, reader: Client, node: str, *also_leaving: str) -> list[str]:
    """Return the names under which the losses are waived."""
    return [
        copy.waiver_name
        for copy in find_wipe_losses(HostWipe(node, frozenset({node, *also_leaving}), DEPARTED_AT), entry, reader)
    ]
