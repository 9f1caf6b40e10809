"""`gate open --for` on the real controllers."""

from datetime import UTC, datetime
from threading import Event

import pytest

from tests.system.cluster.gate import test_protection
from tests.system.cluster.gate.support.lab import CP, WEB, NewLab
from tests.system.cluster.support.management import Object, wait_for

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]
settings = test_protection.settings


def test_pool_override_lifts_the_protection_and_ends_by_itself(new_lab: NewLab, settings: Object) -> None:
    lab = new_lab({CP: 1, WEB: 1}, settings=settings)
    assert "can also be deleted" in lab.cli("gate", "open", "--pool", WEB, "--reason", "test", "--for", "45s")
    lab.commit(1, WEB)
    wait_for("the replacement", lambda: lab.available(WEB, 1))
    person = "--as=alice", "--as-group=system:masters"  # the tests' own user may be Cluster API's
    delete = "kubectl", *person, "-n", lab.namespace, "delete", "machinedeployment", WEB, "--dry-run=server"
    lab.management.run(*delete)

    expiry = datetime.fromisoformat(lab.seen.status["overrides"][f"MachineDeployment/{WEB}"]["expiresAt"])
    Event().wait((expiry - datetime.now(UTC)).total_seconds())  # noqa: TID251 - a real cluster has real time
    lab.commit(2, WEB)
    lab.assert_held()
    lab.finish(lab.submit("workers"))
    assert [each.authority for each in lab.seen.departures] == ["override", "permit"]
    assert lab.available(WEB, 2) == 1
    lab.cli("gate", "close")
    wait_for("the protection", lambda: "protected by capi-rollout" in lab.management.run(*delete, check=False).stderr)
