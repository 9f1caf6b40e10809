"""Simulated runs in which a precondition catches a configuration mistake before any machine is removed."""

import pytest

from guards.kube.errors import Unreachable
from guards.simulator import faults
from tests.support.hooks.argo import BEFORE, START
from tests.support.probes.served import METAL, TALOS, Probing, ProbingWithHooks
from tests.support.rollouts.harness import CP, LEASE, W
from tests.support.rollouts.lab import APPROVAL, CLOSED_WINDOW, HOUR, SOAK, SOAKING, Lab

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]

RECHECK = 120 + 30
"""The longest time in seconds until a precondition is evaluated again: the documented two minutes, plus one poll."""


def upgrade(lab: Lab, version: str, *pools: str) -> None:
    for pool in pools or ("cp", "w"):
        lab.change_pool_spec(pool, version=version)
    lab.advance(5)


def misspelt(pool: str = "w", kind: str = METAL, *, lab: type[Probing] = Probing, **options) -> Probing:
    cluster = lab(**options)
    cluster.misspell(pool, kind)
    cluster.advance(5)
    return cluster


def untouched(lab: Lab) -> bool:
    return (lab.grants, lab.removed) == ([], [])


# Versions


@pytest.mark.parametrize(
    ("version", "rule", "probes"),
    [
        ("v1.37.0", "minor-skip", "references"),
        pytest.param(
            "v1.37.0", "minor-skip", None, id="v1.37.0-minor-skip-an older config file", marks=pytest.mark.deep
        ),
        pytest.param("v1.34.0", "downgrade", "references", marks=pytest.mark.deep),
        pytest.param("v1.34.0", "downgrade", None, id="v1.34.0-downgrade-an older config file"),
    ],
)
def test_downgrade_or_skipped_minor_version_removes_no_machine_until_the_version_is_corrected(version, rule, probes):
    lab = Probing()
    upgrade(lab, version)
    run = lab.run(preconditions=probes)
    run.refused(rule)
    lab.advance(HOUR)
    assert untouched(lab) is True
    assert version in run.sentence
    assert any(f"[{rule}]" in each.text for each in lab.urgent)
    upgrade(lab, "v1.36.0")
    lab.run(preconditions=probes).succeeded()
    assert lab.removed == CP + W


def test_upgrade_that_skips_a_minor_version_succeeds_if_the_user_waives_that_precondition():
    lab = Probing()
    upgrade(lab, "v1.37.0")
    lab.run(waive="minor-skip").succeeded()


def test_commit_that_skips_a_minor_version_stops_the_rollout_until_the_version_is_fixed():
    lab = Probing()
    upgrade(lab, "v1.36.0")
    lab.on_ready("cp-4", lambda: lab.change_pool_spec("cp", version="v1.37.0"))
    first = lab.run()
    assert lab.removed == ["cp-1"]
    assert "[minor-skip]" in first.sentence + lab.run().sentence
    upgrade(lab, "v1.36.0", "cp")
    lab.run().succeeded()


@pytest.mark.parametrize("replaced", [0, pytest.param(1, marks=pytest.mark.deep), 2])
def test_unfinished_minor_upgrade_can_be_undone(replaced):
    lab = Probing()
    upgrade(lab, "v1.36.0")
    if replaced:
        lab.on_ready(f"cp-{3 + replaced}", lab.lose_pod)
        lab.run()
        lab.stop_run()
    upgrade(lab, "v1.35.0")
    lab.run(acknowledge="true").succeeded()
    assert len(lab.removed) == 2 * replaced


def test_after_a_finished_upgrade_workers_can_be_downgraded_but_the_control_plane_cannot():
    lab = Probing()
    upgrade(lab, "v1.36.0")
    lab.run().succeeded()
    upgrade(lab, "v1.35.0")
    lab.run().refused("downgrade")
    upgrade(lab, "v1.36.0", "cp")
    lab.run().succeeded()
    assert lab.removed == [*CP, *W, "w-4", "w-5", "w-6"]


# Templates


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize(
    ("pool", "kind"), [("cp", METAL), pytest.param("w", METAL, marks=pytest.mark.deep), ("w", TALOS)]
)
def test_no_machine_is_removed_until_a_misspelt_template_name_is_corrected(pool, kind):
    lab = misspelt(pool, kind)
    lab.commit("cp")
    corrected = {"infrastructure" if kind == METAL else "config": "corrected"}
    lab.at(1500, lambda: lab.change_pool_spec(pool, **corrected))
    first = lab.run()
    assert f"{kind} typo" in first.logged("missing-template")
    assert (first.logged("back-off"), first.logged("delete-machine")) == ("", "")
    lab.run().succeeded()
    assert lab.grants[0].at >= 1500
    assert len(lab.removed) == (3 if pool == "cp" else 6)


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize(
    ("pool", "kind"), [pytest.param("cp", METAL, marks=pytest.mark.deep), ("w", METAL), ("w", TALOS)]
)
def test_waiting_run_continues_once_the_missing_template_is_created(pool, kind):
    lab = misspelt(pool, kind)
    lab.at(1000, lambda: lab.create_template("typo", kind))
    lab.run().succeeded()
    assert 1000 <= lab.grants[0].at <= 1000 + RECHECK


@pytest.mark.poll_lag(0)
def test_waiving_a_missing_template_lets_the_rollout_start():
    misspelt().run(waive="missing-template/typo").succeeded()


@pytest.mark.poll_lag(0)
def test_run_logs_template_references_as_not_checked_if_that_precondition_is_disabled():
    lab = misspelt()
    run = lab.run(preconditions=None)
    assert run.exit == 0
    assert lab.reads == {}
    assert "not checked: references" in run.log


def test_run_waits_until_rbac_allows_it_to_list_templates():
    lab = Probing("w")
    lab.denied.add(METAL)
    lab.at(1000, lab.denied.clear)
    run = lab.run()
    run.succeeded()
    assert "not checked" in run.log
    assert 1000 <= lab.grants[0].at <= 1000 + RECHECK


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize(
    ("moment", "pool"),
    [
        ("between two machines", "cp"),
        pytest.param("between two machines", "w", marks=pytest.mark.deep),
        pytest.param("just before the permit", "cp", marks=pytest.mark.deep),
        ("just before the permit", "w"),
        ("during a soak", "cp"),
        pytest.param("during a soak", "w", marks=pytest.mark.deep),
    ],
)
def test_template_deleted_mid_rollout_blocks_the_next_permit_until_it_is_recreated(pool, moment):
    lab = Probing(pool)
    delay = {"between two machines": 0, "just before the permit": SOAK - 2, "during a soak": SOAK / 2}[moment]
    lab.on_ready(f"{pool}-4", lab.delete_template, "metal-1", delay=delay)
    lab.at(1500, lambda: lab.create_template("metal-1"))
    lab.run(**SOAKING if delay else {}).succeeded()
    assert lab.grants[0].at < 100 < 1500 <= lab.grants[1].at


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize("pool", ["cp", "w"])
def test_deleted_template_revokes_an_unused_permit(pool):
    lab = Probing(pool)
    lab.stall(pool)
    lab.on_grant(lab.delete_template, "metal-1", delay=1)
    run = lab.run(900)
    (only,) = lab.grants
    assert only.ended - only.at <= RECHECK
    assert lab.removed == []
    assert lab.unrevoked == []
    assert run.exit is None


@pytest.mark.poll_lag(0)
def test_unused_permit_is_revoked_if_a_precondition_cannot_be_checked_because_of_an_api_error(monkeypatch):
    def fail(_request):
        raise Unreachable("HTTP 500: conversion webhook failed")

    lab = Probing("w")
    lab.stall("w")
    lab.on_grant(lambda: monkeypatch.setattr(lab, "_count", fail), delay=1)
    run = lab.run(1200)
    (only,) = lab.grants
    assert run.exit is None
    assert only.ended - only.at <= RECHECK
    assert "not checked" in run.logged("missing-template")


def test_broken_worker_is_repaired_while_another_pool_lacks_its_template():
    lab = misspelt("x", workers={"w": 3, "x": 1})
    lab.commit("w")
    lab.at(300, lambda: faults.not_ready(lab, "w-2"))
    run = lab.run(1500)
    assert (lab.removed, run.exit) == (["w-2"], None)


@pytest.mark.poll_lag(0)
def test_missing_template_of_an_exempt_pool_does_not_block_other_pools():
    lab = Probing("w", workers={"w": 1, "x": 1})
    lab.admission.exempt_pool_names.add("x")
    lab.judge_ignores("x")
    lab.misspell("x")
    assert (lab.run(exempt="workers/x").exit, lab.permitted) == (0, ["w-1"])


@pytest.mark.poll_lag(0)
def test_missing_template_of_a_paused_pool_does_not_block_other_pools():
    lab = misspelt("x", workers={"w": 1, "x": 1})
    faults.pause(lab, "MachineDeployment", "x")
    lab.commit("w")
    lab.run(600)
    assert lab.removed == ["w-1"]


# The wait


@pytest.mark.poll_lag(0)
def test_no_hook_runs_while_a_machine_template_is_missing():
    lab = misspelt(lab=ProbingWithHooks, workers={"w": 1})
    lab.at(600, lambda: lab.create_template("typo"))
    lab.run().succeeded()
    assert lab.order[:2] == [(START, ""), (BEFORE, "w-1")]
    assert lab.calls[0].started >= 600


@pytest.mark.poll_lag(0)
def test_next_before_machine_hook_waits_while_the_pools_machine_template_is_missing():
    lab = ProbingWithHooks("w", workers={"w": 2})
    lab.on_ready("w-3", lab.delete_template, "metal-1", delay=SOAK / 2)
    lab.at(1500, lambda: lab.create_template("metal-1"))
    lab.run(**SOAKING).succeeded()
    assert [each.started >= 1500 for each in lab.called(BEFORE)] == [False, True]


def test_no_hook_runs_if_the_upgrade_is_refused_for_skipping_a_minor_version():
    lab = ProbingWithHooks()
    upgrade(lab, "v1.37.0")
    lab.run().refused("minor-skip")
    assert lab.called(START) + lab.called(BEFORE) == []


@pytest.mark.poll_lag(0)
def test_template_deleted_during_a_before_machine_hook_prevents_the_machines_removal():
    lab = ProbingWithHooks("w", workers={"w": 1})
    lab.during(BEFORE, lab.delete_template, "metal-1")
    lab.run(600)
    assert len(lab.called(BEFORE)) == 1
    assert untouched(lab) is True


@pytest.mark.poll_lag(0)
def test_run_does_not_ask_for_approval_while_a_machine_template_is_missing():
    lab, asked = misspelt(), []
    lab.at(900, lambda: lab.create_template("typo"))
    lab.schedule_when(lambda: lab.runs and lab.runs[-1].approval, lambda: asked.append(lab.seconds))
    lab.at(1200, lambda: lab.runs[-1].approve())
    lab.run(**APPROVAL).succeeded()
    assert asked[0] >= 900
    assert [each.text for each in lab.messages if each.at < 900 and "approve" in each.text] == []


@pytest.mark.poll_lag(0)
def test_no_machine_is_removed_if_its_infrastructure_template_is_deleted_just_before_the_approval():
    lab = Probing("w")
    lab.at(300, lambda: lab.delete_template("metal-1"))
    lab.at(301, lambda: lab.runs[-1].approve())
    assert lab.run(900, **APPROVAL).exit is None
    assert untouched(lab) is True


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize("wait", [{}, {"windows": CLOSED_WINDOW}], ids=["at once", "before a window"])
def test_missing_template_is_notified_once_within_minutes(wait):
    lab = misspelt()
    lab.run(1800, **wait)
    sent = [each for each in lab.messages if "[missing-template]" in each.text and each.event != "started"]
    assert [(each.at < 300, f"{METAL} typo" in each.text) for each in sent] == [(True, True)]


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize("pool", ["cp", pytest.param("w", marks=pytest.mark.deep)])
def test_run_alerts_and_keeps_waiting_instead_of_timing_out_while_a_template_is_missing(pool):
    lab, alerts = misspelt(pool), []
    lab.at(1.5 * HOUR, lambda: (alerts.append(lab.alerting), lab.create_template("typo")))
    lab.run(2 * HOUR, deadline="20m").succeeded()
    assert alerts == [True]
    assert lab.alerting is False
    assert lab.grants[0].at >= 1.5 * HOUR
    assert any("[missing-template]" in each.text for each in lab.urgent)


def test_run_releases_the_max_concurrent_clusters_semaphore_while_it_waits_for_a_missing_template():
    lab, yielded = misspelt(), []
    lab.schedule_when(lambda: lab.runs and lab.runs[-1].suspensions, lambda: yielded.append(lab.seconds))
    lab.at(1.5 * HOUR, lambda: lab.create_template("typo"))
    run = lab.run(2 * HOUR, queue=True)
    run.succeeded()
    assert [each.rule for each in run.suspensions] == ["missing-template"]
    assert yielded[0] <= HOUR + 60
    assert 1.5 * HOUR <= lab.grants[0].at <= 1.5 * HOUR + RECHECK


WAITS = {"window": {"windows": CLOSED_WINDOW}, "approval": APPROVAL, "missing-template": {}}


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize("pools", [pytest.param(1, marks=pytest.mark.deep), 20])
@pytest.mark.parametrize(
    "rule",
    [
        pytest.param("window", marks=pytest.mark.deep),
        pytest.param("approval", marks=pytest.mark.deep),
        "missing-template",
    ],
)
def test_waiting_run_sends_at_most_15_requests_a_minute(rule, pools):
    """Check that a waiting run sends at most 15 API requests a minute, not counting Lease renewals, as in
    docs/design/benchmarks.md.
    """
    names, counts, written = [f"w{number}" for number in range(pools)], [], []
    lab = Probing(*names, workers=dict.fromkeys(names, 1))
    if rule == "missing-template":
        lab.misspell(names[-1])
    lab.around_write = lambda body, send: (written.append(body["metadata"]["name"]), send())[1]
    for seconds in (120, 480):
        lab.at(seconds, lambda: counts.append(lab.request_count - written.count(LEASE)))
    run = lab.run(490, **WAITS[rule])
    assert run.exit is None
    assert untouched(lab) is True
    assert run.logged(rule)
    assert (counts[1] - counts[0]) / 6 <= 15


# Watch mode


def test_watch_mode_run_fails_and_prints_pause_commands_if_the_upgrade_skips_a_minor_version():
    lab = Probing(enforce=False)
    lab.change_pool_spec("cp", version="v1.37.0")
    result = lab.start(enforce="false").step("preflight")
    assert result.exit == 3
    assert "[minor-skip]" in result.sentence
    assert any("paused" in each for each in result.commands)


def test_watch_mode_does_not_check_that_referenced_templates_exist():
    lab = Probing(enforce=False)
    lab.misspell("w")
    assert (lab.run(enforce="false").exit, lab.reads) == (0, {})


@pytest.mark.poll_lag(0)
def test_no_version_skew_is_reported_if_the_control_plane_gets_the_new_version_seconds_after_the_workers():
    lab = Probing("w", enforce=False)
    lab.at(8, lambda: lab.change_pool_spec("w", version="v1.36.0"))
    lab.at(14, lambda: lab.change_pool_spec("cp", version="v1.36.0"))
    run = lab.run(enforce="false")
    assert "following generation" in run.log
    assert "[version-skew]" not in run.log
