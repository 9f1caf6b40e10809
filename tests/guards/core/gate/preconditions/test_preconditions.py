"""Which removals a precondition holds, one poll at a time.

The expectations come from docs/design/decisions.md and from Kubernetes' version skew policy.
"""

import re
from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.advice.reports.unchecked import disabled_probes, unchecked_preconditions
from guards.core.gate.machines.prediction import predict_removals
from guards.core.gate.plan import plan
from guards.core.gate.preconditions.blocking import precondition_holds, precondition_waits
from guards.core.gate.preconditions.unmet import are_preconditions_current, reasons_not_to_start, unmet_preconditions
from guards.core.lease_state import Action, LeaseState
from guards.core.outcomes import PreconditionOutcome, ProbeResults, Status
from guards.core.poll import Poll
from guards.core.rollout.preflight import preflight
from guards.core.rollout.rules.dead_ends import find_permanent_blocker
from guards.parameters import Scope
from guards.shared.preconditions import Probe
from tests.support.gate.objections import against
from tests.support.gate.polls import NEW, OLD, cases, machine_set, make_poll, pool_of, record, sets
from tests.support.gate.preconditions import permitted, with_results

POOLS = {"cp": "TalosControlPlane cp", "w": "MachineDeployment w", "x": "MachineDeployment x"}
WAITING = ["missing-template", "missing-secret", "host-match", "host-power", "host-contention"]
WAITING += ["missing-image", "disruption-budget"]
PAUSED = {"paused_object_names": ("MachineDeployment x",)}


def failed(pool, rule="missing-template", name="thing", machine="", status=Status.FAILED) -> PreconditionOutcome:
    return PreconditionOutcome(rule, status, POOLS[pool], name, f"the cause of {name}", machine)


def probed(*outcomes: PreconditionOutcome, **state) -> Poll:
    """Return a poll in which `references`, the only enabled precondition, has these outcomes."""
    poll = make_poll(**{"preconditions": "references"} | state)
    return with_results(poll, ProbeResults(poll.now, {Probe.REFERENCES: outcomes}))


def versioned(cp: str, w: str = "", x: str = "", *, states=(), **rest) -> Poll:
    """Return a poll whose pools have the given current and target Kubernetes versions.

    Each pool is written as `MACHINE MACHINE MACHINE > TARGET`, with versions such as 35.1 for v1.35.1. A single machine
    stands for three.
    """
    described, versions = {}, {}
    for name, text in {"cp": cp, "w": w or cp.split()[0], "x": x}.items():
        if not text:
            continue
        running, _, target = text.partition(" > ")
        machines = running.split() * (1 if " " in running else 3)
        target = target or machines[0]
        versions |= {f"{name}-{number}": full(each) for number, each in enumerate(machines, 1)}
        described[name] = dict(states).get(name) or " ".join("new" if each == target else "old" for each in machines)
        described[f"{name}_pool"] = {"version": full(target)} | rest.pop(f"{name}_pool", {})
    poll = make_poll(**described, **rest)
    machines = tuple(replace(each, version=versions[each.name]) for each in poll.snapshot.machines)
    return replace(poll, snapshot=replace(poll.snapshot, machines=machines))


def full(version: str) -> str:
    return "" if version == "-" else version if version[0] == "v" else f"v1.{version}{'' if '.' in version else '.0'}"


def reasons(poll: Poll) -> list[str]:
    return [each.rule for each in reasons_not_to_start(poll)]


def hold_of(poll: Poll, pool: str):
    return next(turn.blocking_finding for turn in plan(poll) if turn.pool.name == pool)


# Versions

CONTROL_PLANE = {
    "patch": ("35.0 > 35.9", []),
    "patch-downgrade": ("35.9 > 35.0", []),
    "one-minor": ("35.9 > 36.0", []),
    "one-minor-to-a-lower-patch": ("35.0 > 36.12", []),
    "numeric-order": ("9 > 10", []),
    "pre-release": ("35 > v1.36.0-rc.1", []),
    "build-metadata": ("v1.35.1+k3s1 > v1.36.0+k3s9", []),
    "two-minors": ("35.9 > 37.0", ["minor-skip"]),
    "two-minors-in-numeric-order": ("9 > 11", ["minor-skip"]),
    "three-minors": ("35 > 38", ["minor-skip"]),
    "mid-upgrade": ("35 36 36 > 36", []),
    "next-minor-before-the-last-machine": ("35 36 36 > 37", ["minor-skip"]),
    "oldest-machine-last": ("36 36 35 > 37", ["minor-skip"]),
    "downgrade": ("35.0 > 34.9", ["downgrade"]),
    "downgrade-in-numeric-order": ("10 > 9", ["downgrade"]),
    "undo-after-one-machine": ("36 35 35 > 35", []),
    "undo-after-two-machines": ("36 36 35 > 35", []),
    "undo-to-another-patch": ("36 36 35.4 > 35.2", []),
    "undo-too-far": ("36 35 35 > 34", ["downgrade"]),
    "undo-after-the-last-machine": ("36 36 36 > 35", ["downgrade"]),
    "machine-without-a-version": ("35 - 35 > 36", []),
    "skip-beside-a-machine-without-a-version": ("35 - 35 > 37", ["minor-skip"]),
}


@pytest.mark.parametrize(("versions", "expected"), **cases(CONTROL_PLANE))
def test_control_plane_gets_no_permit_if_it_would_skip_a_minor_version_or_be_downgraded_by_one(versions, expected):
    poll = versioned(versions, "-")
    assert reasons(poll) == expected
    assert bool(permitted(poll)) == (not expected)


@pytest.mark.parametrize("target", ["v2.0.0", "v2.35.0", "v2.36.0", "v0.35.0"])
def test_change_to_another_kubernetes_major_version_gets_no_permit(target):
    poll = versioned(f"35 > {target}", "-")
    assert (permitted(poll), reasons(poll)) == ([], ["downgrade" if target < "v1" else "minor-skip"])


@pytest.mark.parametrize(
    ("versions", "rule", "words"),
    [("35.1 > 37.2", "minor-skip", ["v1.35", "v1.37.2", "v1.36"]), ("35.1 > 34.2", "downgrade", ["v1.35", "v1.34.2"])],
)
def test_downgrade_or_skipped_minor_version_fails_the_run_with_a_message_on_how_to_waive_the_check(
    versions, rule, words
):
    poll = versioned(versions, "34")
    result = preflight(poll, LeaseState(), None, None)
    assert (result.exit, find_permanent_blocker(poll).rule) == (3, rule)
    assert [each for each in (*words, POOLS["cp"], f"[{rule}]", "waive", f"{rule}/cp") if each not in result.text] == []


UNDO = {
    "last-replacement-has-not-joined": ("old old old+hostless", []),
    "last-replacement-has-a-host-but-no-node": ("old old old+nodeless", []),
    "last-replacement-has-joined": ("old old old", ["downgrade"]),
    "last-replacement-has-joined-and-is-broken": ("old old old+broken", ["downgrade"]),
}


@pytest.mark.parametrize(("states", "expected"), **cases(UNDO))
def test_reverting_a_control_plane_upgrade_is_a_downgrade_once_every_machine_has_joined_the_cluster(states, expected):
    poll = versioned("36 > 35", "35", states={"cp": states}, records=[record("cp", "cp-3", successor_was_ready=False)])
    assert reasons(poll) == expected


@pytest.mark.parametrize(("joined", "expected"), [(False, []), (True, ["downgrade"])])
def test_reverting_the_version_counts_as_a_downgrade_once_all_upgraded_control_plane_machines_joined(joined, expected):
    poll = versioned("36 36 36 > 35")
    *others, last = poll.snapshot.machines_in_scope(Scope.CONTROL_PLANE)
    machines = (*others, last if joined else replace(last, node_name=""))
    snapshot = replace(poll.snapshot, machines=machines, pools=poll.snapshot.pools_in_scope(Scope.CONTROL_PLANE))
    assert reasons(replace(poll, snapshot=snapshot)) == expected


def test_downgrade_by_two_minor_versions_is_refused_even_during_an_unfinished_control_plane_rollout():
    assert "downgrade" in reasons(versioned("36 > 34", "34", states={"cp": "old old old+hostless"}))


def test_upgrade_that_skips_a_minor_version_may_continue_once_it_has_begun():
    assert reasons(versioned("37", "35 > 37")) == []


WORKERS = {
    "with-the-control-plane": ("35 > 36", "35 > 36", []),
    "after-the-control-plane": ("36", "35 > 36", []),
    "skip-minors": ("36", "33 > 36", []),
    "return-one-minor": ("36", "36 > 35", []),
    "return-three-minors": ("36", "36 > 33", []),
    "return-four-minors": ("36", "36 > 32", ["version-skew"]),
    "ahead-by-a-patch": ("36.0", "36.0 > 36.5", []),
    "ahead-by-a-minor": ("36", "36 > 37", ["version-skew"]),
    "left-three-behind": ("35 > 36", "33", []),
    "left-four-behind": ("35 > 36", "32", ["kubelet-skew"]),
    "four-behind-until-their-turn": ("35 > 36", "32 > 36", ["kubelet-skew"]),
    "one-machine-four-behind": ("35 > 36", "35 32 35 > 35", ["kubelet-skew"]),
    "three-behind-during-a-patch": ("35.0 > 35.1", "32", []),
    "catch-up-from-four-behind": ("36", "32 > 36", []),
}


@pytest.mark.parametrize(("cp", "w", "expected"), **cases(WORKERS))
def test_no_permit_is_granted_if_workers_would_be_over_three_minor_versions_behind_the_control_plane(cp, w, expected):
    poll = versioned(cp, w)
    assert reasons(poll) == expected
    assert bool(permitted(poll)) == (not expected)
    assert (find_permanent_blocker(poll) is not None) == bool(expected)


def test_kubelet_version_skew_message_names_the_worker_pool_and_both_kubernetes_versions():
    (only,) = reasons_not_to_start(versioned("35 > 36", "35", "32.4"))
    assert [each for each in (POOLS["x"], "v1.32", "v1.36", "waive") if each not in str(only)] == [], str(only)


@pytest.mark.parametrize("pool", [PAUSED, {"unsupported_strategy_reason": "maxSurge is 1"}], ids=["paused", "surging"])
def test_too_old_kubelets_block_a_control_plane_upgrade_even_if_the_run_cannot_roll_out_their_pool(pool):
    poll = versioned("35 > 36", "35", "32", x_pool=pool)
    assert (reasons(poll), permitted(poll)) == (["kubelet-skew"], [])


def test_kubelet_version_skew_of_the_workers_blocks_even_a_control_plane_only_run():
    poll = versioned("35 > 36", "32", scope="control-plane")
    assert (reasons(poll), permitted(poll)) == (["kubelet-skew"], [])


def test_old_version_of_an_empty_pool_does_not_count_as_kubelet_skew():
    poll = versioned("35 > 36", "35")
    empty = make_poll(x="", x_pool={"version": "v1.30.0", "replicas": 0}).snapshot.pools[-1]
    poll = replace(poll, snapshot=replace(poll.snapshot, pools=(*poll.snapshot.pools, empty)))
    assert (reasons(poll), permitted(poll)) == ([], ["cp-1"])


def test_control_plane_gets_no_permit_if_the_workers_would_end_up_on_a_newer_kubernetes_version():
    poll = versioned("35.0 > 35.1", "35 > 36")
    assert (permitted(poll), find_permanent_blocker(poll).rule) == ([], "version-skew")


def test_preflight_refusal_lists_every_violated_kubernetes_version_rule():
    text = preflight(versioned("35 > 37", "33", "35 > 38"), LeaseState(), None, None).text
    assert [rule for rule in ("minor-skip", "kubelet-skew", "version-skew") if f"[{rule}]" not in text] == []


@pytest.mark.parametrize(("versions", "exit_code"), [("35 > 36", 0), ("35 > 37", 3), ("35 > 34", 3)])
def test_watch_mode_preflight_refuses_a_skipped_minor_version_or_downgrade_and_prints_pause_commands(
    versions, exit_code
):
    poll = versioned(versions, "34", enforce=False)
    result = preflight(replace(poll, snapshot=replace(poll.snapshot, gate=None)), LeaseState(), None, None)
    assert result.exit == exit_code
    assert bool(result.commands) == bool(exit_code)


def test_control_plane_that_is_exempt_from_the_gate_may_skip_a_minor_version():
    assert reasons(versioned("35 > 37", "35", cp_pool={"is_exempt": True})) == []


def test_control_plane_downgrade_does_not_block_replacing_a_broken_worker():
    assert permitted(versioned("35 > 34", "34.0 > 34.1", states={"w": "old+broken old old"})) == ["w-old"]


def test_minor_version_skip_blocks_replacing_even_a_broken_control_plane_machine():
    poll = versioned("35 > 37", states={"cp": "old+broken old old"})
    assert (permitted(poll), hold_of(poll, "cp").rule) == ([], "minor-skip")


# What holds which removal

STATES = {"healthy": OLD, "degraded": "old+degraded old old", "broken": "old+broken old old"}
STATES |= {"never-joined": "old+hostless old old"}
ELSEWHERE = {"healthy": True, "broken": False, "never-joined": False}
CONCERNS = {
    "own-pool": (failed("w"), dict.fromkeys(STATES, True)),
    "own-host": (failed("w", "host-power", machine="w-1"), {"healthy": True, "degraded": True, "broken": True}),
    "other-pool": (failed("x"), ELSEWHERE),
    "host-of-a-peer": (failed("w", "host-power", machine="w-3"), ELSEWHERE),
    "host-in-another-pool": (failed("x", "host-power", machine="x-1"), ELSEWHERE),
}
HELD = {
    f"{name}-{state}": (outcome, STATES[state], held)
    for name, (outcome, by_state) in CONCERNS.items()
    for state, held in by_state.items()
}


@pytest.mark.parametrize("status", [Status.FAILED, Status.UNKNOWN])
@pytest.mark.parametrize(("outcome", "workers", "held"), **cases(HELD))
def test_broken_machine_is_blocked_only_by_failed_preconditions_of_its_own_pool_or_host(outcome, workers, held, status):
    assert permitted(probed(w=workers, x=OLD)) == ["w-old"]
    assert permitted(probed(replace(outcome, status=status), w=workers, x=OLD)) == ([] if held else ["w-old"])


@pytest.mark.parametrize("rule", [*WAITING, "talos-config"])
def test_failed_precondition_of_a_worker_pool_also_blocks_the_control_plane(rule):
    poll = probed(failed("w", rule), cp=OLD, w=OLD)
    hold = hold_of(poll, "cp")
    assert (permitted(poll), hold.rule, reasons(poll)) == ([], rule, [rule])
    assert [
        each for each in ("the cause of thing", POOLS["w"], f"{rule}/thing") if each not in hold.text_with_remedies
    ] == []


@pytest.mark.parametrize(("pool", "expected"), [("w", ["cp-1"]), ("cp", [])])
def test_failed_worker_precondition_does_not_block_replacing_a_broken_control_plane_machine(pool, expected):
    assert permitted(probed(failed(pool), cp="old+broken old old", w=OLD)) == expected


@pytest.mark.parametrize("rule", WAITING)
def test_run_waits_when_a_failed_precondition_can_be_fixed_without_a_new_commit(rule):
    poll = probed(failed("w", rule), w=OLD)
    (turn,) = plan(poll)
    assert (find_permanent_blocker(poll), preflight(poll, LeaseState(), None, None).exit) == (None, 0)
    assert [(each.rule, each.until, each.suspends) for each in turn.waits] == [(rule, None, False)]


def test_run_fails_with_code_3_if_the_talos_config_precondition_fails():
    poll = probed(failed("w", "talos-config"), w=OLD)
    assert (find_permanent_blocker(poll).rule, preflight(poll, LeaseState(), None, None).exit) == ("talos-config", 3)


def test_run_ends_if_one_of_two_failed_preconditions_can_only_be_fixed_by_a_new_commit():
    poll = probed(failed("w"), failed("w", "talos-config"), w=OLD)
    assert (find_permanent_blocker(poll).rule, sorted(reasons(poll))) == (
        "talos-config",
        ["missing-template", "talos-config"],
    )


def test_failed_precondition_does_not_end_the_run_while_a_replacement_is_in_progress():
    poll = probed(failed("w", "talos-config"), w="old old new+rebooting")
    assert (permitted(poll), find_permanent_blocker(poll)) == ([], None)


def test_run_blames_a_missing_template_when_a_pool_has_no_new_machine_set():
    poll = probed(failed("w"), w=OLD, w_pool={"machine_sets": (machine_set("w-old", 3),)})
    (turn,) = plan(poll)
    assert (turn.blocking_finding.rule, [each.rule for each in turn.waits]) == (
        "missing-template",
        ["missing-template"],
    )


@pytest.mark.parametrize("rule", ["missing-template", "talos-config"])
def test_no_approval_is_requested_while_a_precondition_is_unmet(rule):
    asked = {"w": OLD, "canary": '{"": {"beforeWorkers": true}}'}
    assert hold_of(probed(**asked), "w").rule == "approval"
    assert hold_of(probed(failed("w", rule), **asked), "w").rule == rule


# Pools that the run does not replace

IGNORED = {
    "up-to-date": {"x": NEW},
    "paused": {"x": OLD, "x_pool": PAUSED},
    "empty": {"x": "", "x_pool": {"replicas": 0}},
    "outside-the-scope": {"x": OLD, "scope": "control-plane"},
}


@pytest.mark.parametrize("rule", ["missing-template", "talos-config"])
@pytest.mark.parametrize("state", **cases(IGNORED))
def test_failed_precondition_is_ignored_for_a_pool_that_the_run_does_not_roll_out(state, rule):
    poll = probed(failed("x", rule), cp=OLD, **state)
    assert (permitted(poll), reasons(poll)) == (["cp-1"], [])


def test_failed_precondition_of_an_exempt_control_plane_does_not_block_the_run():
    assert reasons(probed(failed("cp"), cp=OLD, cp_pool={"is_exempt": True}, w=OLD)) == []


def test_failed_precondition_of_one_worker_pool_blocks_permits_for_all_worker_pools():
    poll = probed(failed("x"), w=OLD, x=OLD, scope="workers")
    assert (permitted(poll), reasons(poll)) == ([], ["missing-template"])


def test_failed_preconditions_are_ignored_when_the_cluster_is_already_up_to_date():
    poll = probed(failed("cp"), failed("w", "talos-config"))
    assert (reasons(poll), preflight(poll, LeaseState(), None, None).exit) == ([], 0)


# Waivers

WAIVERS = {
    "host-power": True,
    "host-power/server-3": True,
    "host-power/server-*": True,
    "host-power/*": True,
    "downgrade,host-power/server-3": True,
    "host-power/server-": False,
    "host-power/server-33": False,
    "host-power/Server-3": False,
    "host-power/w": False,
    "host-match": False,
    "host-match/server-3": False,
}


@pytest.mark.parametrize("status", [Status.FAILED, Status.UNKNOWN])
@pytest.mark.parametrize(("waive", "covered"), WAIVERS.items())
def test_waiver_applies_only_to_the_precondition_rule_and_the_object_that_it_names(waive, covered, status):
    poll = probed(failed("w", "host-power", "server-3", status=status), w=OLD, waive=waive)
    assert permitted(poll) == (["w-old"] if covered else [])
    assert reasons(poll) == (["host-power"] if status is Status.FAILED and not covered else [])


def test_waiving_a_failed_precondition_for_one_object_does_not_waive_it_for_other_objects():
    poll = probed(failed("w", name="a"), failed("w", name="b"), w=OLD, waive="missing-template/a")
    (only,) = reasons_not_to_start(poll)
    assert permitted(poll) == []
    assert "the cause of b" in only.text


VERSION_FAILURES = {
    "minor-skip": ("35 > 37", "35"),
    "downgrade": ("35 > 34", "34"),
    "kubelet-skew": ("35 > 36", "32"),
    "version-skew": ("35", "35 > 36"),
}


@pytest.mark.parametrize(("rule", "pools"), VERSION_FAILURES.items(), ids=list(VERSION_FAILURES))
def test_failed_version_precondition_can_be_waived_with_the_waiver_that_its_message_suggests(rule, pools):
    (only,) = reasons_not_to_start(versioned(*pools))
    (printed,) = re.findall(rf"{rule}/\S+", only.text_with_remedies)
    for waive in (rule, printed):
        poll = versioned(*pools, waive=waive)
        assert (reasons(poll), len(permitted(poll))) == ([], 1), waive
    assert permitted(versioned(*pools, waive=f"{rule}/another,missing-image")) == []


# Not checked


@pytest.mark.parametrize("rule", [*WAITING, "talos-config"])
def test_run_waits_on_unknown_precondition_result_and_reports_it_as_not_checked(rule):
    poll = probed(failed("w", rule, status=Status.UNKNOWN), w=OLD)
    hold = hold_of(poll, "w")
    assert (permitted(poll), find_permanent_blocker(poll), hold.rule) == ([], None, rule)
    assert "not checked" in hold.text
    assert "the cause of thing" in hold.text


def test_precondition_that_failed_is_not_also_reported_as_unchecked():
    poll = probed(failed("w"), w=OLD)
    assert "not checked" not in hold_of(poll, "w").text
    assert list(unchecked_preconditions(poll)) == []


@pytest.mark.parametrize("rule", ["missing-secret", "talos-config"])
def test_skipped_precondition_is_reported_as_not_checked_and_blocks_no_permit(rule):
    poll = probed(failed("w", rule, status=Status.SKIPPED), w=OLD)
    (only,) = unchecked_preconditions(poll)
    assert (permitted(poll), reasons(poll), only.rule) == (["w-old"], [], rule)
    assert "not checked" in only.text
    assert "the cause of thing" in only.text


@pytest.mark.parametrize("evaluated", [{}, {Probe.REFERENCES: ()}], ids=["none", "one of two"])
def test_no_permit_is_granted_until_every_enabled_precondition_has_a_result(evaluated):
    poll = make_poll(w=OLD, preconditions="references,hosts")
    poll = with_results(poll, ProbeResults(poll.now if evaluated else None, evaluated))
    assert not (permitted(poll) and are_preconditions_current(poll))


@pytest.mark.parametrize(("age", "current"), [(0, True), (120, False)])
def test_precondition_results_from_an_earlier_poll_are_too_old_to_grant_a_permit(age, current):
    poll = make_poll(w=OLD, preconditions="references")
    assert (
        are_preconditions_current(
            with_results(poll, ProbeResults(poll.now - timedelta(seconds=age), {Probe.REFERENCES: ()}))
        )
        is current
    )


def test_permit_is_granted_without_waiting_for_preconditions_if_none_are_enabled():
    poll = make_poll(w=OLD)
    assert permitted(poll) == ["w-old"]
    assert are_preconditions_current(poll) is True


def test_disabled_preconditions_are_reported_as_not_checked():
    poll = probed(w=OLD)
    assert set(disabled_probes(poll)) == set(Probe) - {Probe.REFERENCES, Probe.STORAGE}
    assert "not checked: talosctl" in preflight(poll, LeaseState(), None, None).text


# Remediation


@pytest.mark.parametrize("status", [Status.FAILED, Status.UNKNOWN])
@pytest.mark.parametrize(
    ("pool", "machine", "held"), [("w", "", True), ("w", "w-1", True), ("w", "w-2", False), ("cp", "", False)]
)
def test_remediation_deletes_no_machine_whose_replacement_would_fail_a_precondition(pool, machine, held, status):
    poll = probed(failed(pool, machine=machine, status=status), cp="old old old", w="new old old")
    stuck = next(each for each in poll.snapshot.machines if each.name == "w-1")
    found = against(stuck, poll, rules=("R-successor",))
    assert ["the cause of thing" in each for each in found] == [True] * held
    assert against(stuck, poll, Action.REBOOT) == []


def test_provider_that_is_down_does_not_hold_the_repair_of_a_broken_machine():
    assert permitted(probed(failed("w", "host-provider"), w="old+broken old old")) == ["w-old"]


def test_failure_that_needs_a_commit_ends_the_run_although_the_controllers_are_awaited():
    (turn,) = plan(
        probed(failed("w", "removed-flag"), w=OLD, w_pool={"unknown_state_reasons": ("its status is out of date",)})
    )
    assert (turn.blocking_finding.rule, turn.ends_run) == ("removed-flag", True)


@pytest.mark.parametrize("observes", [False, True])
def test_probe_without_a_result_is_unmet_only_for_a_run(observes):
    poll = make_poll(w=OLD, preconditions="references", run_state={"is_read_only": observes})
    assert bool(unmet_preconditions(poll)) is not observes


@pytest.mark.parametrize("find", [precondition_holds, precondition_waits])
def test_failure_in_another_pool_does_not_hide_one_that_blocks_a_repair(find):
    poll = probed(failed("w", "version-skew"), failed("x", "version-skew", "own"), w=OLD, x="old+broken old old")
    pool = pool_of(poll, "x")
    (removal,) = predict_removals(poll, pool)
    assert [each.rule for each in find(poll, pool, removal)] == ["version-skew"]


def test_failure_does_not_block_dropping_an_unfilled_replica():
    poll = probed(failed("w"), w="old old", w_pool=sets(3, 0))
    pool = pool_of(poll, "w")
    (removal,) = predict_removals(poll, pool)
    assert removal.machines == ()
    assert list(precondition_waits(poll, pool, removal)) == []


@pytest.mark.parametrize(("status", "is_failed_read"), [(Status.FAILED, False), (Status.UNKNOWN, True)])
def test_unknown_outcome_is_a_failed_read(status, is_failed_read):
    poll = probed(failed("w", status=status), w=OLD)
    pool = pool_of(poll, "w")
    (wait,) = precondition_waits(poll, pool, predict_removals(poll, pool)[0])
    assert wait.is_failed_read is is_failed_read
