"""Which missing rights fail `connect --store-only` and `doctor`."""

from types import SimpleNamespace

import pytest

from guards.shared.storage import Disks, StorageEntry, StorageKind
from guards.storage.profile import load_storage_profile
from workflows.connect.proof import find_missing_permissions


@pytest.mark.parametrize("disks", Disks)
@pytest.mark.parametrize("kind", StorageKind)
def test_every_right_of_a_storage_entry_is_required(kind: StorageKind, disks: Disks) -> None:
    profile = load_storage_profile(StorageEntry(kind, disks, "storage"))
    account = SimpleNamespace(allowed=lambda *request: False)
    for grant in (*profile.read_access_rules, *profile.write_access_rules):
        assert find_missing_permissions(account, [grant]), grant
