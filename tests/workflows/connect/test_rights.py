"""Which missing rights fail `connect --store-only` and `doctor`."""

from types import SimpleNamespace

from guards.shared.storage import Disks, StorageEntry, StorageKind
from guards.storage.profile import load_storage_profile
from workflows.connect.proof import find_missing_permissions


def test_longhorns_drain_policy_is_required_only_where_earlier_releases_granted_it() -> None:
    account = SimpleNamespace(allowed=lambda *request: "node-drain-policy" not in request)
    grants = {
        disks: load_storage_profile(StorageEntry(StorageKind.LONGHORN, disks, "storage")).read_access_rules
        for disks in Disks
    }
    assert [disks for disks in Disks if find_missing_permissions(account, grants[disks])] == [Disks.KEPT]
