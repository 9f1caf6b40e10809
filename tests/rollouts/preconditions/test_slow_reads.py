"""A large workload cluster takes longer to read than a poll's lists stay current."""

from contextlib import nullcontext

import pytest

from guards.checks.session import WorkloadCluster
from guards.probes.prober import Prober
from guards.runner.poller import Poller
from guards.shared.workload_access import LOCAL_VOLUME_ACCESS
from guards.simulator import faults
from guards.simulator.timing import NEVER
from tests.support.remediation.successors import REMEDIATING, hung_successor
from tests.support.rollouts.lab import Lab
from tests.support.storage.cloudnativepg import World, on

pytestmark = pytest.mark.thorough


def read_slowly(lab, monkeypatch, seconds, world=None):
    def session(*_):
        lab.advance(seconds)
        return nullcontext((world or World()).account(LOCAL_VOLUME_ACCESS))

    monkeypatch.setattr(WorkloadCluster, "session", session)


def run_slowly(lab, monkeypatch, seconds=25, world=None, until=None):
    read_slowly(lab, monkeypatch, seconds, world)
    return lab.run(500, until=until or (lambda: lab.grants), scope="workers", preconditions="localVolumes")


@pytest.mark.parametrize(("seconds", "permits"), [(25, True), (61, False)])
def test_permit_follows_unless_the_results_are_too_old(monkeypatch, seconds, permits):
    lab = Lab("w")
    run_slowly(lab, monkeypatch, seconds)
    assert bool(lab.grants) is permits


def test_slow_result_still_holds_the_machine(monkeypatch):
    lab, world = Lab("w", workers={"w": 1}), World(["w-1"])
    world.claim("data", {"local": {}} | on("w-1"))
    assert run_slowly(lab, monkeypatch, world=world).logged("local-volume")
    assert not lab.grants


def test_revocation_does_not_wait_for_the_next_read(monkeypatch):
    lab, failed_at, revoked_at = Lab("w"), [], []
    lab.stall("w")

    def write(body, send):
        permits = body.get("status", {}).get("permits") or []
        if permits and not failed_at:
            failed_at.append(lab.seconds + 5)
            lab.after(5, faults.not_ready, lab, "w-3")
        if any("revokedAt" in permit for permit in permits):
            revoked_at.append(lab.seconds)
        return send()

    lab.around_write = write
    run_slowly(lab, monkeypatch, 40, until=lambda: revoked_at)
    assert revoked_at[0] - failed_at[0] < 35


@pytest.mark.parametrize(("becomes_ready", "permitted"), [(True, ["w-1"]), (False, ["w-1", "w-4"])])
def test_successor_that_was_ready_only_during_a_read_is_not_empty(monkeypatch, becomes_ready, permitted):
    lab = Lab("w")
    lab.plan("w-4", boot=60, ready=60 if becomes_ready else NEVER)
    lab.check_fails_after_a_removal()
    lab.on_ready("w-4", faults.not_ready, lab, "w-4", delay=10)
    run_slowly(lab, monkeypatch, 15, until=lambda: lab.seconds > 300)
    lab.stop_run()
    lab.revert("w")
    lab.advance(3)
    lab.rerun(60)
    assert lab.permitted == permitted


def test_stalled_pod_does_not_take_cached_results_for_new_ones(monkeypatch):
    lab, cached, polled = Lab("w"), [], []
    with_results, poll = Prober.with_results, Poller.poll

    def stalling(prober, snapshot, **options):
        snapshot = with_results(prober, snapshot, **options)
        if snapshot.probe_results.evaluated_at != snapshot.taken_at:
            cached.append(snapshot)
            lab.advance(5)
        return snapshot

    def recording(poller, **options):
        snapshot = poll(poller, **options)
        if cached:
            polled.append(snapshot)
        return snapshot

    monkeypatch.setattr(Prober, "with_results", stalling)
    monkeypatch.setattr(Poller, "poll", recording)
    lab.stall("w")
    run_slowly(lab, monkeypatch, 0, until=lambda: polled)
    assert polled[0].probe_results.evaluated_at == cached[0].probe_results.evaluated_at


@pytest.mark.parametrize("seconds", [12, 40])
def test_slow_read_does_not_disable_remediation(monkeypatch, seconds):
    lab = hung_successor("w")
    read_slowly(lab, monkeypatch, seconds)
    lab.run(2400, until=lambda: lab.api_deleted_uids, scope="workers", preconditions="localVolumes", **REMEDIATING)
    assert (len(lab.reboot_times_by_uid), len(lab.api_deleted_uids)) == (1, 1)
