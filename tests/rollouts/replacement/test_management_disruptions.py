"""The management cluster is disrupted in mid-rollout: failing lists, evicted pods, stopped controllers or a move."""

import gc
import signal
import threading
from dataclasses import replace

import pytest

from guards import __main__ as entry
from guards import start
from guards.flags import Command
from guards.kube.errors import Conflict, Forbidden, Unreachable
from guards.simulator import faults
from tests.support.hooks.argo import AFTER, Hooked
from tests.support.rollouts.harness import LEASE, Abandoned
from tests.support.rollouts.lab import PATIENT, SOAK, SOAKING, Lab
from tests.support.simulator import extra_faults, lags, permit_edits


class Disrupted(Lab):
    stopped_until, failing_kind, unreadable_kind, read_timeout = -1, "", "", 0
    failure = Unreachable("HTTP 500: conversion webhook failed: connection refused")

    def stop_controllers(self, seconds):
        """Stop the Cluster API controllers, so that all conditions keep their values."""
        self.stopped_until = self.seconds + seconds
        for machine in self.machines():
            lags.hold_back(self, machine, seconds)
        self.after(seconds + 0.01, self.refresh_all)

    def reconcile(self, pool):
        if self.seconds >= self.stopped_until:
            super().reconcile(pool)

    def fail_lists(self, kind, seconds):
        self.failing_kind = kind
        self.changed.add(kind)
        self.after(seconds, setattr, self, "failing_kind", "")

    def list(self, kind, *rest):
        if kind.name == self.failing_kind:
            raise self.failure
        return super().list(kind, *rest)

    def get(self, kind, *rest, **options):
        if kind.name == self.unreadable_kind:
            self.advance(self.read_timeout)
            raise Unreachable("HTTP 429: too many requests")
        return super().get(kind, *rest, **options)

    def close(self):
        pass


def test_unused_permit_is_revoked_while_machines_cannot_be_listed():
    """The check fails 20 s after the grant, and the controller retries after 100 s."""
    lab = Disrupted("w")
    lab.stall("w")
    lab.check(lambda: not lab.grants or lab.seconds < lab.grants[0].at + 20)
    lab.on_grant(lab.fail_lists, "Machine", 120, delay=10)
    lab.on_grant(lab.trigger_reconcile, "w", delay=100)
    lab.run(240, pollInterval="5s")
    assert (len(lab.grants), lab.removed) == (1, [])


@pytest.mark.parametrize("read_timeout", [0, 30])
def test_failing_check_revokes_the_permit_even_if_the_lease_cannot_be_read(read_timeout):
    lab = Disrupted("w")
    lab.read_timeout = read_timeout
    lab.stall("w")
    lab.check(lambda: not lab.grants or lab.seconds < lab.grants[0].at + 20)
    lab.on_grant(setattr, lab, "unreadable_kind", "Lease", delay=10)
    lab.on_grant(lab.trigger_reconcile, "w", delay=45)
    lab.run(240, pollInterval="5s")
    assert (len(lab.grants), lab.removed) == (1, [])


def test_no_machine_is_removed_if_the_workflow_is_suspended_while_it_cannot_be_read():
    lab = Disrupted("w")
    lab.stall("w")
    lab.on_grant(setattr, lab, "unreadable_kind", "Workflow", delay=10)
    lab.on_grant(lab.set_suspend, True, delay=20)
    lab.on_grant(lab.trigger_reconcile, "w", delay=200)
    lab.run(300, pollInterval="5s")
    assert (len(lab.grants), lab.removed) == (1, [])


@pytest.mark.parametrize(
    ("delay", "pool"),
    [
        (0, "w"),
        (1, "cp"),
        pytest.param(0, "cp", marks=pytest.mark.deep),
        pytest.param(1, "w", marks=pytest.mark.deep),
        pytest.param(10, "w", marks=pytest.mark.deep),
        pytest.param(10, "cp", marks=pytest.mark.deep),
    ],
)
def test_rollout_finishes_even_if_the_workflow_is_briefly_unreadable_after_a_permit_is_granted(pool, delay):
    lab = Disrupted(pool)
    lab.on_grant(setattr, lab, "unreadable_kind", "Workflow", delay=delay)
    lab.on_grant(setattr, lab, "unreadable_kind", "", delay=delay + 30)
    run = lab.run(pollInterval="5s")
    run.succeeded()
    assert not run.logged("unpermitted")


def test_step_that_ends_with_an_internal_error_revokes_its_permit():
    lab = Disrupted("w")
    lab.failure = RuntimeError("a bug")
    lab.stall("w")
    lab.on_grant(lab.fail_lists, "Machine", 120, delay=10)
    run = lab.start(pollInterval="5s")
    assert [run.step(step).exit for step in ("preflight", "control-plane")] == [0, 0]
    with pytest.raises(RuntimeError):
        run.step("workers")
    assert (len(lab.grants), lab.unrevoked) == (1, [])


def test_step_that_fails_with_http_403_revokes_its_permit_before_the_exit_handler_runs():
    lab = Disrupted("w")
    lab.failure = Forbidden("HTTP 403: cannot list machines")
    lab.stall("w")
    lab.on_grant(lab.fail_lists, "Machine", 120, delay=10)
    run = lab.start(pollInterval="5s")
    exits = [run.step(step).exit for step in ("preflight", "control-plane", "workers")]
    assert (exits, len(lab.grants), lab.unrevoked) == ([0, 0, 77], 1, [])


@pytest.mark.parametrize(
    ("delay", "pool"),
    [
        (0, "w"),
        (1, "cp"),
        pytest.param(0, "cp", marks=pytest.mark.deep),
        pytest.param(1, "w", marks=pytest.mark.deep),
        pytest.param(10, "w", marks=pytest.mark.deep),
        pytest.param(10, "cp", marks=pytest.mark.deep),
    ],
)
def test_rollout_finishes_even_if_listing_machines_fails_just_after_a_permit_is_granted(pool, delay):
    lab = Disrupted(pool)
    lab.on_grant(lab.fail_lists, "Machine", 30, delay=delay)
    run = lab.run(pollInterval="5s")
    run.succeeded()
    assert "poll failed" in run.log
    assert not run.logged("unpermitted")


@pytest.mark.parametrize(
    ("step", "workflow", "left"), [("workers", "run-1", 0), ("workers", "run-2", 1), ("preflight", "run-1", 1)]
)
def test_step_that_gets_sigterm_revokes_its_own_permits_but_not_those_of_another_run(step, workflow, left, monkeypatch):
    lab = Disrupted("w")
    lab.stall("w")
    run = lab.run(until=lambda: lab.grants)
    assert len(lab.unrevoked) == 1
    send_sigterm(lab, step, run.parameters.model_copy(update={"workflow_name": workflow}), monkeypatch)
    assert len(lab.unrevoked) == left


def test_sigterm_revokes_the_permit_even_if_the_first_write_conflicts(monkeypatch):
    lab = Disrupted("w")
    lab.stall("w")
    run = lab.run(until=lambda: lab.grants)

    def write_first(_body, send):
        lab.around_write = lambda _body, send: send()
        permit_edits.patch(lab, message="a write that the step had already sent")
        return send()

    lab.around_write = write_first
    send_sigterm(lab, "workers", run.parameters, monkeypatch)
    assert lab.unrevoked == []


@pytest.mark.parametrize(("pool", "step"), [("cp", "control-plane"), ("w", "workers")])
def test_grant_that_is_in_flight_at_sigterm_fails_with_a_conflict(pool, step, monkeypatch):
    lab, in_flight = Disrupted(pool), []

    def delay_the_grant(body, send):
        if all("revokedAt" in each for each in body.get("status", {}).get("permits") or []):
            return send()
        lab.around_write = lambda _body, send: send()
        in_flight.append(send)
        raise Abandoned

    lab.around_write = delay_the_grant
    run = lab.run(600)
    send_sigterm(lab, step, run.parameters, monkeypatch)
    lab.caller = run.parameters
    with pytest.raises(Conflict):
        in_flight[0]()
    lab.advance(60)
    assert (lab.unrevoked, lab.removed) == ([], [])


def send_sigterm(lab, step, parameters, monkeypatch):
    def evicted(_argv, _journal, stop):
        signal.pthread_kill(threading.main_thread().ident, signal.SIGTERM)
        stop.wait()

    monkeypatch.setattr(entry, "_run", evicted)
    monkeypatch.setattr(entry, "_begin_shutdown", lambda *_, **__: 75)
    monkeypatch.setattr(start, "read_command", lambda *_: Command(step, parameters, None, None))
    monkeypatch.setattr(start, "_client", lambda *_: lab)
    handlers = {number: signal.getsignal(number) for number in entry.STOP_SIGNALS}
    try:
        assert entry.main([]) == 75
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)
        gc.unfreeze()


def test_health_check_blocks_the_rollout_if_a_node_dies_while_the_cluster_api_controllers_are_down():
    """The Machine stays Ready, because nothing updates it. Only a check reads the Node itself."""
    lab, died = Disrupted("w"), []

    def die():
        died.append(lab.seconds)
        faults.cut_power(lab, "w-3")
        lab.stop_controllers(350)

    lab.check(lambda: not died or lab.seconds < died[0] + 50)
    lab.on_ready("w-4", die, delay=10)
    lab.run(900, **SOAKING, **PATIENT)
    assert lab.permitted == ["w-1"]


@pytest.mark.parametrize("pool", ["w", "cp"])
def test_new_machine_still_soaks_after_clusterctl_move_resets_all_timestamps(pool):
    lab = Lab(pool)
    lab.replace_first(f"{pool}-4", **SOAKING)
    available = lab.available_at(f"{pool}-4")
    lab.stop_run()
    lab.restore_with_new_uids()
    lab.drop_status()
    extra_faults.drop_lease(lab, LEASE)
    for record in (each for kind in ("Cluster", "MachineSet", "Machine") for each in lab.records_of_kind(kind)):
        record.created_at = lab.wall_clock()
        lab.touch(record)
    for machine in lab.machines():
        machine.conditions = {
            name: replace(each, last_transition_at=lab.wall_clock()) for name, each in machine.conditions.items()
        }
    lab.advance(10)
    lab.rerun(600, until=lambda: len(lab.grants) > 1, **SOAKING)
    assert lab.grants[1].at - available >= SOAK


@pytest.mark.parametrize("pool", ["w", "cp"])
def test_run_still_waits_for_a_health_check_after_a_hook_if_a_machines_status_is_briefly_stale(pool):
    """The hook starts a rebuild, which the check notices after 50 s, within its `stableFor`."""
    lab = Hooked(pool, hooks={"": {AFTER: ["purge"]}})
    lab.latency, lab.seconds_of[AFTER] = 2, 100

    def since_hook():
        return lab.seconds - min((call.ended for call in lab.called(AFTER)), default=float("inf"))

    def change_in_place():
        machine = lab.machine(f"{pool}-4")
        machine.generation += 1
        lags.hold_back(lab, machine, 3)
        lab.touch(machine)

    lab.check(lambda: not 50 <= since_hook() < 400, stable_seconds=60)
    lab.following(AFTER, lab.after, 30, change_in_place)
    lab.run(900, until=lambda: len(lab.grants) > 1, **PATIENT)
    assert lab.grants[1].at - lab.called(AFTER)[0].ended >= 400


def test_stable_for_counts_from_the_end_of_the_hook_after_a_scale_down():
    """The hook starts a rebuild, which the check notices after 50 s, within its `stableFor`."""
    lab = Hooked(hooks={"": {AFTER: ["purge"]}}, control_planes=5)
    lab.latency, lab.seconds_of[AFTER] = 2, 100
    lab.scale("cp", 3)
    lab.advance(10)

    def since_hook():
        return lab.seconds - min((call.ended for call in lab.called(AFTER)), default=float("inf"))

    lab.check(lambda: not 50 <= since_hook() < 400, stable_seconds=60)
    lab.run(1500, until=lambda: len(lab.grants) > 1, **PATIENT | {"pollInterval": "30s"})
    assert lab.grants[1].at - lab.called(AFTER)[0].ended >= 400
