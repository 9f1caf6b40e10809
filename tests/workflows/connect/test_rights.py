"""Which missing rights fail `connect --store-only` and `doctor`."""

from types import SimpleNamespace

from guards.shared.storage import Disks, StorageEntry, StorageKind
from guards.storage.profile import profile_of
from workflows.connect.rights import missing_rights


def test_longhorns_drain_policy_is_required_only_where_earlier_releases_granted_it() -> None:
    account = SimpleNamespace(allowed=lambda *request: "node-drain-policy" not in request)
    grants = {disks: profile_of(StorageEntry(StorageKind.LONGHORN, disks, "storage")).reads for disks in Disks}
    assert [disks for disks in Disks if missing_rights(account, grants[disks])] == [Disks.KEPT]
