"""`afterMachine` runs only for a removal or an in-place update that was seen, once the machine is back."""

from dataclasses import replace

import pytest

from guards.core.gate.replacements.hooks import are_after_hooks_due
from guards.core.gate.replacements.records import open_replacements
from guards.core.replacements import Departure
from guards.core.rollout.rounds import with_rounds
from guards.parameters import Scope
from guards.shared.argo.stages import Stage
from guards.shared.values import Ready
from guards.simulator.timing import METAL
from tests.support.core.builders import machine
from tests.support.gate.builders import W_2, W_3, WORKERS_KEY, ago, make_poll, opened, succeeded
from tests.support.hooks import polls
from tests.support.hooks.argo import AFTER, ALL, BEFORE, END, START, Hooked
from tests.support.rollouts.lab import IN_PLACE, OtherControlPlane

W_1 = Departure("w-1", version=machine("w-1").version)
UPDATED = succeeded("w-1", "w-1", removed_machine_name="", is_in_place=True, departures_awaiting_hooks=(W_1,))


def updated(seconds: float, node: float = 900, **changes):
    changes = {"ready_since": ago(seconds)} | changes
    return machine(
        "w-1", update_changed_at=ago(seconds), node_ready_status=Ready.TRUE, node_ready_since=ago(node), **changes
    )


@pytest.mark.parametrize(
    ("successor", "due"),
    [
        pytest.param(updated(89), False, id="may still reboot"),
        pytest.param(updated(90), True, id="settled"),
        pytest.param(updated(200, node=89), False, id="just rebooted"),
        pytest.param(updated(200, outdated_kubelet_version="v1.30.0"), False, id="old kubelet"),
        pytest.param(updated(200, ready_status=Ready.FALSE), True, id="a readiness gate waits for the hook"),
    ],
)
def test_after_machine_hook_waits_until_the_node_has_settled_after_an_in_place_update(successor, due):
    assert are_after_hooks_due(make_poll(successor, W_2, W_3), UPDATED) is due


@pytest.mark.parametrize(
    ("entry", "now", "permitted", "pending"),
    [
        pytest.param("w-1", updated(5), None, [], id="condition appears"),
        pytest.param("w-1@20250101T000000", updated(5), None, [], id="condition is restamped"),
        pytest.param(None, updated(5), None, [], id="condition appears, and the roster is lost"),
        pytest.param(
            "w-1", updated(5, outdated_reasons=("version",), ready_since=ago(900)), W_1, [], id="appears, permit unused"
        ),
        pytest.param(
            "w-1",
            updated(5, outdated_reasons=("version",), ready_status=Ready.FALSE, ready_since=ago(900)),
            W_1,
            ["w-1"],
            id="permitted and never Ready, so an update would leave no other trace",
        ),
        pytest.param(
            "w-1", updated(5, outdated_reasons=("config",)), W_1, ["w-1"], id="outdated again at the same version"
        ),
        pytest.param("w-1", updated(5, ready_since=ago(900)), W_1, [], id="appears while a scale-down is permitted"),
        pytest.param("w-1@updating", updated(5), None, [], id="a person closed the record during the update"),
        pytest.param("w-1", updated(5, in_place_update_message="running"), None, ["w-1"], id="seen"),
        pytest.param(
            None, updated(5, in_place_update_message="running"), None, ["w-1"], id="seen, and the roster is lost"
        ),
        pytest.param("w-1", updated(5), W_1, ["w-1"], id="permitted, and done between two polls"),
        pytest.param("w-1", updated(5), Departure("w-2"), [], id="another machine was permitted"),
        pytest.param(
            "w-1",
            updated(5, outdated_reasons=("version",)),
            replace(W_1, version="v1.1.0"),
            ["w-1"],
            id="outdated again",
        ),
    ],
)
def test_after_machine_hook_is_pending_only_if_there_is_evidence_of_an_update(entry, now, permitted, pending):
    records = [opened("w-1", permitted_departure=permitted)] if permitted else []
    poll = make_poll(
        now, W_2, W_3, records=records, roster={WORKERS_KEY: entry and f"{entry} w-2 w-3"}, **polls.hooks()
    )
    (record,) = open_replacements(poll)
    assert [each.machine_name for each in record.departures_awaiting_hooks] == pending


def test_hook_of_an_earlier_update_does_not_count_for_a_second_update_in_the_same_round():
    run_state = polls.in_round(
        "w-1", polls.ran(polls.AFTER, purge=""), stage=Stage.SOAK, stage_started_at=ago(60), replacement_name="w-1"
    )
    stored = {
        "records": [replace(UPDATED, departures_awaiting_hooks=())],
        "roster": {WORKERS_KEY: "w-1@20250101T000000 w-2 w-3"},
    }
    poll = make_poll(
        updated(1, in_place_update_message="running"), W_2, W_3, run_state=run_state, **stored, **polls.hooks()
    )
    assert [each.machine_name for each in open_replacements(poll)[0].departures_awaiting_hooks] == ["w-1"]
    rounds = with_rounds(poll, Scope.WORKERS).run_state.hooks.rounds
    assert [(each.number, each.is_finished) for each in rounds] == [(7, True), (8, False)]


@pytest.mark.thorough
@pytest.mark.parametrize("interruption", ["none", "new pod", "new run", "no run during the update"])
def test_after_machine_hook_starts_after_the_reboot_that_follows_an_in_place_update(interruption):
    lab, down = Hooked(provider="talos-community", timings=METAL), []
    lab.control_plane.in_place = True
    lab.commit("cp")
    lab.advance(3)
    one = lab.machine("cp-1")
    lab.event_callbacks.append(lambda: None if one.is_serving else down.append(lab.seconds))
    if interruption == "new pod":
        lab.schedule_when(lambda: one.updating_reason, lambda: lab.after(16, lab.kill_pod))
    elif interruption != "none":
        lab.run(until=lambda: one.updating_reason if interruption == "new run" else lab.grants, **IN_PLACE)
        lab.advance(16 if interruption == "new run" else 600)
        lab.stop_run()
    lab.run(600, until=lambda: lab.called(AFTER), acknowledge="true", **IN_PLACE)
    (call,) = lab.called(AFTER)
    assert (call.machine, call.values["prepared"]) == ("cp-1", "disk of cp-1")
    assert call.started >= down[-1] + 90


class HookedOther(OtherControlPlane, Hooked):
    pass


@pytest.mark.thorough
@pytest.mark.parametrize("kind", [Hooked, HookedOther], ids=["supported", "unsupported"])
def test_no_hook_runs_for_an_exempt_control_plane(kind):
    own = {BEFORE: ["own"], AFTER: ["own"], END: ["own"]}
    lab = kind(workers={"w": 1}, hooks={"": ALL, "control-plane": own})
    lab.run(exempt="control-plane").succeeded()
    lab.admission.exempt_pool_names.add("cp")
    lab.judge_ignores("cp")
    lab.excused |= {"cp-1", "cp-2", "cp-3"}
    lab.commit("cp", "w")
    lab.advance(1)
    lab.run(exempt="control-plane").succeeded()
    assert (lab.order, len(lab.removed)) == ([(START, ""), (BEFORE, "w-1"), (AFTER, "w-1"), (END, "")], 4)


@pytest.mark.thorough
def test_hooks_that_are_set_on_an_exempt_machine_deployment_do_not_fail_the_run():
    lab = Hooked("w", workers={"w": 1, "cloud": 1}, hooks={"workers/cloud": ALL})
    lab.run(exempt="workers/cloud").succeeded()
    assert (lab.removed, lab.calls) == (["w-1"], [])
