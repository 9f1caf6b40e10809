"""A printed remedy destroys nothing that its message does not name."""

from dataclasses import replace

import pytest

from guards.core.advice.remedies.manual_repairs import find_blocked_repairs, manual_delete_remedy
from guards.core.advice.remedies.suggest import suggest_remedies
from guards.core.advice.reports.gate_summary import summarize_gate
from guards.core.replacements import Cause
from guards.core.verdict import Finding
from guards.shared.admission import ScaleDownGatedPools
from guards.shared.check_specs import encode_checks
from guards.shared.messages.remedies import Risk
from guards.shared.messages.sentences import format_findings, format_with_remedies
from tests.support.core.builders import after
from tests.support.gate.polls import OBSERVED, STATES, cases, make_poll, permit, record, with_gate, with_machine
from tests.support.rollouts.checked import CHECK

ANNOTATE = "kubectl -n default annotate machines.cluster.x-k8s.io {} cluster.x-k8s.io/delete-machine{}"
MARK, UNMARK = ANNOTATE.format("w-3", "=true"), ANNOTATE.format("w-1", "-")
LOST_HOST = {
    "the others are healthy": ("new new new+hostless", []),
    "it is marked already": ("new+degraded new new+hostless+marked", []),
    "the gate holds the scale-down": ("new+degraded old new+hostless", []),
    "a worker has disk pressure": ("new+degraded new new+hostless", [MARK]),
    "a worker reboots": ("new+rebooting new new+hostless", [MARK]),
    "a worker is marked": ("new+marked new new+hostless", [MARK, UNMARK]),
    "a year-old worker ties with it": ("new+ancient new new+hostless", [MARK]),
}


@pytest.mark.parametrize(("workers", "annotations"), **cases(LOST_HOST))
def test_lost_host_is_scaled_away_only_once_its_machine_is_certain_to_go(workers, annotations, monkeypatch):
    monkeypatch.setitem(STATES, "ancient", {"created_at": after(-365 * 86_400)})
    poll = make_poll(w=workers, w_pool={"deletion_order": "Oldest"})
    steps = next(
        each.steps for each in suggest_remedies(poll) if any("set replicas" in step.text for step in each.first)
    )
    scaling = next(place for place, step in enumerate(steps) if "set replicas of MachineDeployment w to 2" in step.text)
    assert [step.command for step in steps[:scaling]] == annotations
    assert ("may take a worker with data (w-1)" in format_with_remedies("", suggest_remedies(poll))) == bool(
        annotations
    )


@pytest.mark.parametrize("state", ["new+degraded", "new+broken", "old+broken"])
def test_deleting_the_only_control_plane_machine_is_never_offered(state):
    poll = make_poll(cp=state, cp_pool={"replicas": 1, "etcd_healthy": False})
    text = " ".join([format_with_remedies("", suggest_remedies(poll)), *map(str, find_blocked_repairs(poll))])
    assert "delete machine" not in text
    assert "cp-1 is the only control-plane machine" in text


def test_etcd_is_checked_only_through_the_machines_that_can_be_reached():
    poll = make_poll(cp="old+degraded new new+hostless", cp_pool={"provider": "talos"})
    assert manual_delete_remedy(poll, poll.snapshot.machines[0], "if").commands[0] == "talosctl -n cp-2 etcd status"


def test_deleting_the_only_machine_that_has_joined_is_never_offered():
    poll = make_poll(cp="old+degraded new+hostless new+hostless")
    remedy = manual_delete_remedy(poll, poll.snapshot.machines[0], "if")
    assert remedy.commands == ()
    assert "cp-1 is the only control-plane machine that has joined" in remedy.text


def test_unavailable_worker_gets_replace_in_place_of_an_override_and_the_warning_that_it_can_lose_data():
    (remedy,) = (each for each in suggest_remedies(make_poll(w="old+degraded old old")) if each.is_last_resort)
    assert (remedy.run.replaced_machine, remedy.loss) == ("w-1", Risk.DATA)


SCALE_DOWNS = {
    "the last worker is outdated": ("old new+hostless", True, Risk.DATA),
    "no check guards the outdated workers": ("old old new+hostless", False, Risk.DATA),
    "a check guards them": ("old old new+hostless", True, Risk.NOTHING),
    "no worker is outdated": ("new new+hostless", False, Risk.NOTHING),
}


@pytest.mark.parametrize(("workers", "has_check", "loss"), **cases(SCALE_DOWNS))
def test_scale_down_for_a_lost_host_declares_that_the_run_wipes_a_healthy_worker(workers, has_check, loss):
    poll = make_poll(w=workers, **{"checks": encode_checks([CHECK])} if has_check else {})
    offers = [each for each in suggest_remedies(poll) if any("set replicas" in step.text for step in each.first)]
    assert {each.loss for each in offers} == {loss}
    assert all(("wipes w-1" in each.first[-1].text) == (loss is Risk.DATA) for each in offers)


def test_etcd_of_kubeadm_is_checked_without_talosctl():
    poll = make_poll(cp="old+degraded new new", cp_pool={"provider": "kubeadm"})
    checks = manual_delete_remedy(poll, poll.snapshot.machines[0], "if").first
    assert [check.command for check in checks] == ["", ""]


def test_replacement_stops_the_active_run_once():
    poll = make_poll(w="old+broken old old", run_state={"last_copy_names": frozenset({"w-1"})})
    runs = [remedy for remedy in suggest_remedies(poll, active=True) if remedy.ends_with_a_run]
    assert [[step.stops_the_run for step in run.first] for run in runs] == [[True]]


@pytest.mark.parametrize(("own_word", "offers"), [("", 1), ("w-1", 0)])
def test_run_with_replace_is_not_advised_again_unless_it_lacks_the_word(own_word, offers):
    run_state = {"last_copy_names": frozenset({"w-1"})}
    poll = make_poll(w="new+broken new new", replace_machine="w-1", repair_machines=own_word, run_state=run_state)
    assert sum("--replace w-1" in remedy.command for remedy in suggest_remedies(poll)) == offers


def test_replacement_keeps_its_condition_if_the_mark_is_set_already():
    poll = make_poll(w="old+off+marked old+off old")
    first, *_ = (remedy for remedy in suggest_remedies(poll) if "--replace w-1" in remedy.command)
    assert "its data exists elsewhere" in first.steps[0].text


@pytest.mark.parametrize(
    ("facts", "status"),
    [({"missing": "it is gone"}, "gets no permit"), ({"cp_pool": {"ungated_reason": "no hook"}}, "goes next")],
)
def test_machine_goes_next_with_an_ungated_provider_but_not_without_a_rollout_permit(facts, status):
    assert f"cp-1 {status}: " in summarize_gate(make_poll(cp="old old old", **facts))


def test_marking_a_failed_machine_is_not_called_harmless():
    """The mark makes it the next to be wiped, and its disks may have the last copy of some data."""
    poll = make_poll(w="old+marked old old+broken")
    (finding,) = find_blocked_repairs(poll)
    (remedy,) = finding.remedies
    assert [step.command for step in remedy.steps] == [UNMARK, MARK]
    assert remedy.loss is Risk.DATA


MEMBERS = {
    "one is down": ("old+broken old old", 1, 0),
    "two are down": ("old+broken old+broken old", 0, 0),
    "one too many, which would get no successor": ("new+broken new new new", 0, 1),
}


@pytest.mark.parametrize(("members", "replacements", "deletes"), **cases(MEMBERS))
@pytest.mark.parametrize("permits", [[], [permit("cp-1", granted_at=after(-200))]])
def test_member_that_stops_its_provider_is_deleted_by_hand_only_if_no_run_can_take_it(
    members, replacements, deletes, permits
):
    poll = make_poll(cp=members, cp_pool={"etcd_healthy": False, "provider": "talos"}, permits=permits)
    stall = Finding("", "no progress", remedies=suggest_remedies(poll))
    message = format_findings([stall, *find_blocked_repairs(poll)])
    assert (message.count("--replace cp-1"), message.count("delete machines")) == (replacements, deletes)
    assert message.count("its data exists elsewhere") == replacements + deletes


def steps_of(remedies):
    return " ".join(step.text for remedy in remedies for step in remedy.steps)


@pytest.mark.parametrize("pool", ["cp", "w"])
@pytest.mark.parametrize("state", ["broken", "off", "degraded", "hostless", "nodeless", "unbooted"])
@pytest.mark.parametrize("count", [1, 3])
def test_no_revert_is_advised_if_nothing_was_committed(pool, state, count):
    poll = make_poll(**{pool: " ".join([f"new+{state}"] * count + ["new"] * (3 - count))}, **OBSERVED)
    assert "revert" not in steps_of(suggest_remedies(poll))


SUCCESSORS = {
    "a rollout is under way": ("old old new+broken", Cause.UNPERMITTED, True),
    "it is the rollout's last": ("new new new+broken", Cause.PERMIT, True),
    "a person has deleted a machine": ("new new new+broken", Cause.UNPERMITTED, False),
    "a person has named one": ("new new new+broken", Cause.GO_AHEAD, False),
}


@pytest.mark.parametrize(("workers", "cause", "is_reverted"), **cases(SUCCESSORS))
def test_spec_of_a_failed_successor_is_reverted_after_a_commit_and_otherwise_corrected(workers, cause, is_reverted):
    advice = steps_of(suggest_remedies(make_poll(w=workers, records=[replace(record("w", "w-3"), cause=cause)])))
    assert ("revert" in advice, "correct the spec of" in advice) == (is_reverted, not is_reverted)


@pytest.mark.parametrize(("pool", "state"), [("w", "broken"), ("w", "off"), ("cp", "broken"), ("cp", "hostless")])
def test_three_failed_machines_get_no_command_twice(pool, state):
    remedies = suggest_remedies(make_poll(**{pool: " ".join([f"new+{state}"] * 3)}, **OBSERVED))
    offers = [command for remedy in remedies for command in remedy.commands]
    assert offers
    assert len(set(offers)) == len(offers)


def protected_with_a_dead_worker(workers, **facts):
    poll = make_poll(w=workers, run_state={"last_copy_names": frozenset({"w-1"})}, **OBSERVED, **facts)
    poll = with_machine(poll, "w-1", is_kubelet_unresponsive=True)
    return with_gate(poll, replace(poll.snapshot.gate, held_pools=ScaleDownGatedPools(("w",))))


@pytest.mark.parametrize("others", ["new new", "new+off new+off"])
@pytest.mark.parametrize("active", [False, True])
def test_worker_that_may_be_retired_gets_no_command_twice(others, active):
    remedies = suggest_remedies(protected_with_a_dead_worker(f"new+off {others}"), active=active)
    assert sum("--replace w-1" in remedy.command for remedy in remedies) == 1
    (retirement,) = (remedy for remedy in remedies if remedy.text.startswith("remove w-1 with the command"))
    assert retirement.commands == (ANNOTATE.format("w-1", "=true"),)
    assert (retirement.first[-1].text, retirement.loss) == (
        "set replicas of MachineDeployment w to 2 in git",
        Risk.DATA,
    )


@pytest.mark.parametrize("others", ["new new", "new+off new+off"])
def test_run_of_a_retirement_is_advised_after_its_scale_down(others):
    poll = protected_with_a_dead_worker(f"new+off+marked {others}", w_pool={"replicas": 2})
    (removal,) = (remedy for remedy in suggest_remedies(poll) if "--replace w-1" in remedy.command)
    assert (removal.first, removal.text.endswith("remove w-1")) == ((), True)


@pytest.mark.parametrize(("count", "others"), [(3, "w-3"), (5, "w-3, w-4, w-5")])
def test_every_failed_worker_is_advised_on_and_the_remedies_do_not_multiply(count, others):
    remedies = suggest_remedies(make_poll(w=" ".join(["new+broken"] * count), **OBSERVED))
    repair, first, second, rest = remedies
    assert repair.text == f"repair w-1, w-2, {others}"
    assert (first.run.replaced_machine, second.run.replaced_machine) == ("w-1", "w-2")
    assert (f"replace {others} in the same way" in rest.text, rest.loss) == (True, Risk.DATA)


@pytest.mark.parametrize(("count", "others"), [(3, []), (4, ["replace w-4"])])
def test_worker_under_maintenance_is_not_among_the_further_ones_to_replace(count, others):
    poll = with_machine(make_poll(w=" ".join(["new+broken"] * count), **OBSERVED), "w-3", skips_remediation=True)
    texts = [remedy.text for remedy in suggest_remedies(poll)]
    assert [text.partition(" in the same way")[0] for text in texts if "in the same way" in text] == others
