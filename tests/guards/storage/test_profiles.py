"""The checks, steps and permissions of every `storage` entry. A change here changes what `connect` grants."""

import pytest

from guards.shared.argo.hooks import Phase
from guards.shared.storage import Disks, StorageEntry, StorageKind
from guards.storage.profile import load_storage_profile, retry_timeout_seconds
from tests.support.golden_cases import assert_golden


@pytest.mark.parametrize("disks", Disks)
@pytest.mark.parametrize("kind", StorageKind)
def test_profile(kind, disks) -> None:
    assert_golden("storage-profiles", f"{kind}, {disks}", load_storage_profile(StorageEntry(kind, disks, "storage")))


def test_only_the_step_after_a_machine_waits_out_the_grace_period() -> None:
    entry = StorageEntry(StorageKind.ROOK, Disks.WIPED, grace_seconds=60)
    assert (retry_timeout_seconds(entry, Phase.BEFORE_MACHINE), retry_timeout_seconds(entry, Phase.AFTER_MACHINE)) == (
        300,
        660,
    )
