"""`explain` leads from missing copies to `--replace`, but only if one Ready machine alone is at fault."""

from contextlib import nullcontext

import pytest

from guards.core.lease_state import LeaseState
from guards.shared.messages.remedies import safe_remedy
from guards.shared.storage import encode_storage
from guards.storage.copies import ReplicaShortage, StorageReport
from tests.support.gate.polls import cases, make_poll
from tests.support.storage.cloudnativepg import WIPED
from workflows.live.notices import storage
from workflows.live.situation import Situation

FAULTS = {
    "one disk": ("new new new", ["w-2"], ["w-2"]),
    "the system names no Node": ("new new new", [], []),
    "disks of two machines": ("new new new", ["w-1", "w-2"], []),
    "another machine is down": ("new+broken new new", ["w-2"], []),
}


@pytest.mark.parametrize(("workers", "failed", "advised"), **cases(FAULTS))
def test_machine_with_the_failed_copies_is_offered(workers, failed, advised, monkeypatch):
    poll = make_poll(w=workers, storage=encode_storage([WIPED]))
    report = StorageReport(
        replica_shortages=(ReplicaShortage("a copy is missing", safe_remedy("look")),),
        failed_node_names=frozenset(poll.snapshot.find_machine(name).node_name for name in failed),
    )
    monkeypatch.setattr(storage.WorkloadCluster, "session", lambda *_: nullcontext())
    monkeypatch.setattr(storage, "copies_of", lambda *_: report)
    (notice,) = storage.missing_copy_notices(None, Situation(poll, LeaseState(), None, None, "argo", (), ()))
    assert [remedy.run.replaced_machine for remedy in notice.remedies if remedy.run] == advised
