"""A stop outlasts its Lease, and needs no pod to record it."""

import json

import pytest

from guards.shared.naming import lease_name, permit_name
from tests.system.cluster.gate.support.lab import CLUSTER, CP, WEB, Lab, NewLab
from tests.system.cluster.support.interrupted import assert_commit_stays_stopped, commit_and_trigger, triggered_run
from tests.system.cluster.support.management import wait_for
from tests.system.cluster.support.trigger import pass_of_the_backstop

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]


def is_marked(lab: Lab) -> bool:
    status = lab.management.get("rolloutpermits", permit_name(CLUSTER), lab.namespace).get("status", {})
    return bool(status.get("hadLease"))


def test_no_commit_rolls_out_after_the_lease_of_a_stopped_rollout_is_deleted(new_lab: NewLab) -> None:
    lab = new_lab({CP: 3, WEB: 1}, triggered=True, settings={"backstop": "continue"})
    lab.finish(triggered_run(lab))
    assert is_marked(lab)
    run = commit_and_trigger(lab, 1, CP)
    lab.until(run, "a departure", lambda: lab.seen.departures)
    lab.cli("stop")
    run.ended()
    wait_for("the first successor", lambda: lab.available(CP, 1), 300)

    # The backstop may set the mark, as after an upgrade, and applying the exported object again keeps it.
    unmark = ("--subresource=status", "--type=merge", "-p", '{"status":{"hadLease":null}}')
    lab.kubectl("patch", "rolloutpermit", permit_name(CLUSTER), *unmark)
    pass_of_the_backstop(lab.management, lab.namespace)
    (exported,) = (each for each in lab.exported.values() if each["kind"] == "RolloutPermit")
    manifest = lab.site.parent / "permit.json"
    manifest.write_text(json.dumps(exported))
    for verb in (("apply",), ("apply", "--server-side", "--force-conflicts"), ("replace",)):
        lab.kubectl(*verb, "-f", str(manifest))
        assert is_marked(lab), verb

    lab.kubectl("delete", "lease.coordination.k8s.io", lease_name(CLUSTER))
    assert "Lease was lost" in lab.cli("status")
    assert "Lease was lost" in pass_of_the_backstop(lab.management, lab.namespace)
    assert_commit_stays_stopped(lab, 0, CP)
    lab.finish(lab.submit())
    assert (lab.available(CP, 0), len(lab.seen.departures)) == (3, 2)
    assert "Lease was lost" not in lab.cli("status")


def test_terminate_while_the_first_pod_is_pending_is_a_stop(new_lab: NewLab) -> None:
    lab = new_lab({CP: 3, WEB: 1}, triggered=True)
    lab.finish(triggered_run(lab))
    lab.kubectl("create", "quota", "no-pods", "--hard=pods=0")
    run = commit_and_trigger(lab, 1, CP)
    wait_for("the pending preflight", lambda: run.nodes("preflight"))
    lab.argo("terminate", run)
    assert run.ended().phase == "Failed"
    lab.kubectl("delete", "quota", "no-pods")
    assert_commit_stays_stopped(lab, 2, CP)
