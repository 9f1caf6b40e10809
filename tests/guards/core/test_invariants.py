"""The second check, tested against "The invariants" in docs/design/safety.md. Each name begins with its invariant.

Every pool has three replicas unless a test changes that. `CP_1` and `WORKER` each take one machine.
"""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.invariants.check import find_permit_violations, find_renewal_violations
from guards.core.outcomes import PreconditionOutcome, ProbeResults, Status
from guards.core.permits import MACHINE, MACHINE_SET, Permit
from guards.shared.admission import ScaleDownGatedPools
from guards.shared.check_specs import encode_checks
from guards.shared.preconditions import PER_MACHINE_PROBES, Probe
from tests.support.core.builders import after
from tests.support.gate.builders import check
from tests.support.gate.polls import (
    OLD,
    SOAK,
    cases,
    machine_set,
    make_poll,
    override,
    permit,
    record,
    sets,
    with_machine,
    with_snapshot,
)
from tests.support.gate.second_check import violated_invariants, with_objection

CP_1, WORKER, OTHER_POOL = permit("cp-1"), permit("w-old", 2), permit("x-old", 2)
NOT_UP = ["rebooting", "broken", "off", "degraded", "unmet", "hostless", "stale", "deleting", "leaving", "updating"]
DOWN = ["rebooting", "broken", "degraded", "hostless", "nodeless", "updating"]
"""The states of a machine that is not up, and that its MachineSet deletes before one that is."""
UNUSED = {"removed_machine_name": "", "removal_started_at": None, "gone_at": None}
"""The fields of a record whose permit has not been used yet."""


def violated(new: Permit, *, permits=(), updated=(), **description) -> set[str]:
    """Return the invariants that `new` violates beside `permits`, in the cluster that `make_poll` builds.

    `updated` maps a machine to the seconds since the end of its in-place update.
    """
    poll = make_poll(permits=permits, **description)
    for name, seconds in dict(updated).items():
        poll = with_machine(poll, name, update_changed_at=after(-seconds))
    return violated_invariants(poll, new)


@pytest.mark.parametrize("new", [permit("cp-9"), permit("w-gone", 2), permit("cp-1", uid="uid-of-a-namesake")], ids=str)
def test_target_of_a_permit_must_exist(new) -> None:
    assert violated(new, cp=OLD, w=OLD) == {"target"}


@pytest.mark.parametrize(
    ("new", "state", "expected"),
    [
        (WORKER, {"w": OLD}, {"window"}),
        (WORKER, {"w": "old+broken old old"}, {"window"}),
        (CP_1, {"cp": "old+off old old"}, {"window"}),
        (WORKER, {"w": "old+broken old old", "windows": "11:00 2h"}, set()),
        (WORKER, {"w": "old+broken old old", "repair": True}, set()),
        (WORKER, {"w": "old+hostless old old"}, set()),
        (CP_1, {"cp": "old+broken old old", "records": [record("cp", "cp-1", successor_was_ready=False)]}, set()),
    ],
)
def test_outside_a_window_only_a_repair_run_takes_a_machine_that_has_been_in_service(new, state, expected) -> None:
    assert violated(new, **{"windows": "22:00 2h"} | state) == expected


def go_ahead(name: str) -> Permit:
    return Permit(MACHINE, name, f"uid-{name}", go_ahead_of="run-1")


@pytest.mark.parametrize(
    ("new", "named", "state", "expected"),
    [
        (go_ahead("w-2"), "w-2", {"cp": OLD, "windows": "22:00 2h"}, set()),
        (go_ahead("w-1"), "w-2", {}, {"named"}),
        (go_ahead("w-2"), "", {}, {"named"}),
        (CP_1, "cp-1", {"cp": OLD, "windows": "22:00 2h"}, set()),
        (CP_1, "cp-2", {"cp": OLD}, {"named"}),
        (WORKER, "w-1", {"w": OLD}, {"named"}),
        (WORKER, "w-1", {"w": "old+broken old old"}, {"named"}),
        (WORKER, "w-1", {"w": "old+marked old old", "cp": OLD}, set()),
        (WORKER, "w-2", {"w": "old+marked old old"}, {"named"}),
        (WORKER, "w-1", {"w": "old+marked old+marked old"}, {"named"}),
        (go_ahead("w-2"), "w-2", {"w": OLD, "permits": [OTHER_POOL], "x": OLD}, {"budget"}),
        (OTHER_POOL, "", {"x": OLD, "permits": [go_ahead("w-2")]}, {"budget"}),
    ],
)
def test_named_machine_alone_gets_a_permit_or_a_go_ahead_which_counts_like_one(new, named, state, expected) -> None:
    assert violated(new, replaceMachine=named, **state) == expected


@pytest.mark.parametrize(
    ("workers", "listed", "word", "is_refused"),
    [
        ("new new+broken new", "w-2", "", True),
        ("new new+broken new", "w-2", "w-1", True),
        ("new new+broken new", "w-2", "w-2", False),
        ("new new+broken new", "w-1", "", False),
        ("new new new", "w-2", "", False),
        ("new+broken new new", "w-2", "", False),
    ],
)
def test_named_worker_that_is_down_with_a_last_copy_needs_the_word(workers, listed, word, is_refused) -> None:
    poll = make_poll(w=workers, replaceMachine="w-2", repairMachines=word)
    assert ("named" in violated_invariants(poll, go_ahead("w-2"), [listed])) is is_refused


DEAD = "new+broken new new"
FOR_A_HEALTH_CHECK = {"repair": True, "workflowName": "capi-homelab-mhc-0123456789ab"}


@pytest.mark.parametrize(
    ("state", "expected"),
    [
        ({"w": DEAD}, set()),
        ({"w": DEAD, "cp": OLD, "windows": "22:00 2h", "pools": "control-plane"}, set()),
        ({"w": DEAD, **FOR_A_HEALTH_CHECK}, set()),
        ({"w": "old+broken old old"}, {"target"}),
        ({"w": "new+broken new+broken new"}, {"data"}),
        ({"w": DEAD, "cp": "new+broken new new"}, {"data"}),
        ({"w": DEAD, "x": OLD, "permits": [OTHER_POOL]}, {"order"}),
        ({"w": DEAD, "cp": OLD, "permits": [permit("cp-1", revoked=10)]}, {"order"}),
        ({"cp": OLD, **FOR_A_HEALTH_CHECK}, set()),
        ({"windows": "22:00 2h", **FOR_A_HEALTH_CHECK}, {"window"}),
        ({"x": "new+hostless new new"}, {"budget"}),
    ],
)
def test_worker_that_a_health_check_wants_deleted_goes_alone(state, expected) -> None:
    poll = with_machine(make_poll(**state), "w-1", is_remediation_due=True)
    assert violated_invariants(poll, permit("w-1")) == expected


def test_data_of_a_listed_last_copy_is_not_given_to_a_health_check() -> None:
    poll = with_machine(make_poll(w=DEAD), "w-1", is_remediation_due=True)
    assert violated_invariants(poll, permit("w-1"), ["w-1"]) == {"data"}


def test_target_that_no_health_check_wants_deleted_is_named_in_no_permit() -> None:
    assert violated(permit("w-1"), w=DEAD) == {"target"}


def test_target_of_the_backstops_repair_run_is_never_an_outdated_machine() -> None:
    assert violated(WORKER, w="old+broken old old", **FOR_A_HEALTH_CHECK) == {"target"}


def test_target_of_a_permit_must_belong_to_a_pool() -> None:
    assert violated(CP_1, cp="old+orphaned old old") == {"target"}


# quorum


@pytest.mark.parametrize("size", [1, 3, 5])
def test_quorum_allows_one_machine_of_a_complete_and_healthy_control_plane(size) -> None:
    assert violated(CP_1, cp="old " * size, cp_pool={"replicas": size}) == set()


@pytest.mark.parametrize("state", NOT_UP)
@pytest.mark.parametrize("own", ["old", "old+broken"])
def test_quorum_needs_every_other_machine_up(own, state) -> None:
    assert "quorum" in violated(CP_1, cp=f"{own} new+{state} old")


@pytest.mark.parametrize("state", DOWN)
def test_quorum_lets_the_only_machine_that_is_down_go(state) -> None:
    assert violated(CP_1, cp=f"old+{state} old old") == set()


@pytest.mark.parametrize("own", ["old", "old+broken"])
def test_quorum_needs_all_replicas(own) -> None:
    assert "quorum" in violated(CP_1, cp=f"{own} old")


def test_quorum_counts_a_surplus_machine_as_another_machine() -> None:
    assert violated(CP_1, cp="old old old new") == set()
    assert "quorum" in violated(CP_1, cp="old old old new+rebooting")


def test_quorum_counts_a_control_plane_machine_that_has_no_owner() -> None:
    assert "quorum" in violated(CP_1, cp="old old old new+orphaned+broken")


@pytest.mark.parametrize(
    "other",
    **cases({
        "unused": permit("cp-2"),
        "expired, but not revoked": permit("cp-2", expires_at=after(-600)),
        "just revoked": permit("cp-2", revoked=0),
        "revoked almost 74 s ago": permit("cp-2", revoked=73.9),
    }),
)  # fmt: skip
def test_quorum_forbids_a_second_usable_permit(other) -> None:
    assert "quorum" in violated(CP_1, cp=OLD, permits=[other])


@pytest.mark.parametrize(
    "other",
    **cases({
        "revoked 74 s ago": permit("cp-2", revoked=74),
        "its machine is gone": permit("cp-0"),
        "for an earlier machine of that name": permit("cp-2", uid="uid-of-a-namesake"),
        "for the same machine": permit("cp-1", revoked=1),
    }),
)  # fmt: skip
def test_quorum_ignores_a_permit_that_can_remove_no_other_machine(other) -> None:
    assert violated(CP_1, cp=OLD, permits=[other]) == set()


@pytest.mark.parametrize(("revoked", "counts"), [(None, True), (73.9, True), (74, False)])
def test_quorum_counts_a_usable_permit_that_the_same_write_drops(revoked, counts) -> None:
    poll = make_poll(cp=OLD, permits=[permit("cp-2", revoked=revoked)])
    found = find_permit_violations(poll.snapshot, poll.parameters, replace(poll.snapshot.gate, permits=(CP_1,)), CP_1)
    assert ("quorum" in {each.invariant for each in found}) == counts


@pytest.mark.parametrize(("ahead", "expected"), [(0, {"quorum"}), (20, set())])
def test_quorum_measures_a_revocation_on_the_clock_of_the_api_server(ahead, expected) -> None:
    poll = make_poll(cp=OLD, permits=[permit("cp-2", revoked=60), CP_1])
    snapshot = replace(poll.snapshot, server_clock_offset=timedelta(seconds=ahead))
    found = find_permit_violations(snapshot, poll.parameters, snapshot.gate, CP_1)
    assert {each.invariant for each in found} - {"budget"} == expected


@pytest.mark.parametrize("uid", ["", "uid-cp-2"])
def test_quorum_counts_an_override_for_another_machine_as_a_permit(uid) -> None:
    assert "quorum" in violated(CP_1, cp=OLD, overrides=[override(MACHINE, "cp-2", uid=uid)])


@pytest.mark.parametrize(("expired", "expected"), [(-60, {"quorum"}), (33.9, {"quorum"}), (34, set())])
def test_quorum_counts_an_override_until_34_s_after_its_expiry(expired, expected) -> None:
    opened = override(MACHINE, "cp-2", expires_at=after(-expired))
    assert violated(CP_1, cp=OLD, overrides=[opened], maxConcurrentUnavailable=2) == expected


@pytest.mark.parametrize(("granted", "expected"), [(-101, set()), (-100, set()), (-99, {"quorum"})])
def test_quorum_ignores_a_permit_that_an_in_place_update_has_used(granted, expected) -> None:
    other = permit("cp-2", granted_at=after(granted))
    assert (
        violated(CP_1, cp="old new old", updated={"cp-2": 100}, permits=[other], maxConcurrentUnavailable=2) == expected
    )


def test_quorum_ignores_an_override_for_the_same_machine() -> None:
    assert violated(CP_1, cp=OLD, overrides=[override(MACHINE, "cp-1")]) == set()


def test_quorum_is_not_relaxed_by_a_larger_budget() -> None:
    five = {"cp_pool": {"replicas": 5}, "maxConcurrentUnavailable": 2}
    assert violated(CP_1, cp="old old+broken old old old", **five) == {"quorum"}
    assert violated(CP_1, cp="old old old old old", permits=[permit("cp-2")], **five) == {"quorum"}


def test_quorum_is_not_relaxed_by_a_repair_run() -> None:
    assert violated(CP_1, cp="old+broken old+broken old", repair=True, repairMachines="cp-1") == {"quorum"}


def test_quorum_does_not_depend_on_the_workers() -> None:
    assert violated(CP_1, cp=OLD, w="old+broken old+broken old") == set()


# budget


def test_budget_allows_one_machine_of_a_healthy_pool() -> None:
    assert violated(WORKER, w=OLD) == set()


@pytest.mark.parametrize("state", NOT_UP)
def test_budget_counts_a_machine_that_is_not_up(state) -> None:
    assert violated(permit("w-old", 1), w=f"old old new+{state}") == {"budget"}


def test_budget_counts_a_missing_machine() -> None:
    assert violated(permit("w-old", 1), w="old old") == {"budget"}


@pytest.mark.parametrize(("budget", "expected"), [(2, {"budget"}), (3, set())])
def test_budget_may_be_used_up_but_not_exceeded(budget, expected) -> None:
    assert violated(WORKER, w=OLD, x="new new+broken new+broken", maxConcurrentUnavailable=budget) == expected


def test_budget_does_not_let_the_surplus_of_one_pool_make_up_for_another() -> None:
    assert violated(WORKER, w=OLD, x="new new", cp="new new new new", budgetScope="cluster") == {"budget"}


@pytest.mark.parametrize(
    ("other", "expected"),
    **cases({
        "unused": (OTHER_POOL, {"budget"}),
        "expired, but not revoked": (replace(OTHER_POOL, expires_at=after(-600)), {"budget"}),
        "revoked almost 74 s ago": (permit("x-old", 2, revoked=73.9), {"budget"}),
        "revoked just over 74 s ago": (permit("x-old", 2, revoked=74.1), set()),
        "for an earlier generation": (replace(OTHER_POOL, generation=0), set()),
        "for an earlier MachineSet of that name": (replace(OTHER_POOL, uid="uid-of-a-namesake"), set()),
    }),
)  # fmt: skip
def test_budget_counts_the_permit_of_another_pool_while_it_is_usable(other, expected) -> None:
    assert violated(WORKER, w=OLD, x=OLD, permits=[other]) == expected


def test_budget_counts_a_machine_whose_permit_is_used_before_its_deletion_shows() -> None:
    lowered = {"machine_sets": (machine_set("x-old", 2, generation=2), machine_set("x-new", 1))}
    assert violated(WORKER, w=OLD, x=OLD, x_pool=lowered, permits=[OTHER_POOL]) == {"budget"}
    assert violated(WORKER, w=OLD, x=OLD, x_pool=lowered) == {"budget"}


def test_budget_counts_two_permits_for_the_same_write_once() -> None:
    assert violated(WORKER, w=OLD, permits=[permit("w-old", 2, revoked=1)]) == set()


def test_budget_counts_the_lowest_of_two_permits_for_one_machine_set() -> None:
    assert "budget" in violated(WORKER, w=OLD, permits=[permit("w-old", 1, revoked=1)])


def test_budget_counts_an_override_for_one_machine_as_a_permit() -> None:
    opened = override(MACHINE_SET, "x-old", uid="uid-x-old", generation=1, min_replicas=2)
    assert violated(WORKER, w=OLD, x=OLD, overrides=[opened]) == {"budget"}
    assert violated(WORKER, w=OLD, x=OLD, overrides=[replace(opened, generation=0)]) == set()


@pytest.mark.parametrize(("held", "expected"), [("", set()), ("w", set()), ("x", {"budget"})])
def test_budget_counts_an_override_for_a_current_machine_set_only_if_its_scale_down_is_held(held, expected) -> None:
    opened = override(MACHINE_SET, "x-new", uid="uid-x-new", generation=1, min_replicas=2)
    poll = make_poll(w=OLD, x="new new new", permits=[WORKER], overrides=[opened])
    gate = replace(poll.snapshot.gate, held_pools=ScaleDownGatedPools.parse(held))
    assert {each.invariant for each in find_permit_violations(poll.snapshot, poll.parameters, gate, WORKER)} == expected


@pytest.mark.parametrize(("scope", "expected"), [("scope", set()), ("cluster", {"budget"})])
@pytest.mark.parametrize("workers", [{"w": "new new new+broken"}, {"w": OLD, "permits": [WORKER]}], ids=str)
def test_budget_is_shared_between_the_scopes_only_with_the_cluster_scope(workers, scope, expected) -> None:
    assert violated(CP_1, cp=OLD, budgetScope=scope, **workers) == expected


@pytest.mark.parametrize("state", DOWN)
def test_budget_is_not_needed_for_a_worker_that_is_down(state) -> None:
    assert violated(WORKER, w=f"old old+{state} old", x="new+broken new+broken new") == set()


def test_budget_is_not_needed_for_a_control_plane_machine_that_is_down() -> None:
    assert violated(CP_1, cp="old+broken old old", w="new+broken new new", budgetScope="cluster") == set()


def test_budget_is_not_needed_for_a_surplus_machine() -> None:
    assert violated(WORKER, w="old old old new", x="new+broken new+broken new") == set()


@pytest.mark.parametrize(("revoked", "expected"), [(None, {"budget"}), (74, set())])
def test_budget_is_needed_if_another_permit_takes_the_surplus(revoked, expected) -> None:
    other = permit("w-new", 0, revoked=revoked)
    assert violated(WORKER, w="old old old new", x="new+broken new new", permits=[other]) == expected


def test_budget_is_needed_if_the_surplus_machine_is_not_up() -> None:
    assert violated(WORKER, w="old old old new+rebooting", x="new+broken new new") == {"budget"}


@pytest.mark.parametrize(
    "workers",
    **cases({
        "another machine is marked for deletion": {"w": "old+marked old+broken old"},
        "a required condition does not affect the order": {"w": "old+unmet old old"},
        "a silent kubelet does not affect the order": {"w": "old+off old old"},
        "a stale status does not affect the order": {"w": "old+stale old old"},
    }),
)  # fmt: skip
def test_budget_assumes_that_a_machine_that_is_up_goes_unless_the_one_that_is_down_goes_first(workers) -> None:
    assert violated(WORKER, **workers) == {"budget"}


def test_budget_is_not_needed_for_a_machine_that_is_down_and_marked_for_deletion() -> None:
    assert violated(WORKER, w="old old+unmet+marked old", x="new+broken new new") == set()


@pytest.mark.parametrize(("state", "expected"), [("unmet+marked", set()), ("broken", {"budget"})])
def test_budget_assumes_that_only_a_marked_machine_goes_before_one_that_is_up_but_unhealthy(state, expected) -> None:
    poll = with_machine(make_poll(w=f"old old old+{state}", permits=[WORKER]), "w-1", has_failed_health_condition=True)
    found = find_permit_violations(poll.snapshot, poll.parameters, poll.snapshot.gate, WORKER)
    assert {each.invariant for each in found} == expected


def test_budget_is_needed_if_the_first_marked_machine_by_name_is_up() -> None:
    assert violated(WORKER, w="old+broken+marked old+marked old") == set()
    assert violated(WORKER, w="old+marked old+broken+marked old") == {"budget"}


@pytest.mark.parametrize(
    ("order", "age", "expected"),
    [
        ("Oldest", 1, set()),
        ("Oldest", 0, {"budget"}),
        ("Oldest", -1, {"budget"}),
        ("Newest", -1, set()),
        ("Newest", 1, {"budget"}),
        ("Random", 1, {"budget"}),
    ],
)
def test_budget_is_not_needed_for_a_silent_worker_that_goes_first_by_age(order, age, expected) -> None:
    """`age` is the number of days by which it is older than the others."""
    poll = make_poll(w="old old old+off", w_pool={"deletion_order": order}, permits=[WORKER])
    *others, silent = poll.snapshot.machines
    silent = replace(silent, created_at=silent.created_at - timedelta(days=age))
    found = find_permit_violations(
        replace(poll.snapshot, machines=(*others, silent)), poll.parameters, poll.snapshot.gate, WORKER
    )
    assert {each.invariant for each in found} == expected


@pytest.mark.parametrize(("days", "expected"), [(100, set()), (380, {"budget"})])
def test_budget_is_needed_once_the_workers_are_too_old_for_an_order_by_age(days, expected) -> None:
    poll = make_poll(w="old old old+off", w_pool={"deletion_order": "Oldest"}, permits=[WORKER])
    for older, name in enumerate(["w-1", "w-2", "w-3"]):
        poll = with_machine(poll, name, created_at=after(0) - timedelta(days=days + older))
    found = find_permit_violations(poll.snapshot, poll.parameters, poll.snapshot.gate, WORKER)
    assert {each.invariant for each in found} == expected


# cost


@pytest.mark.parametrize(("floor", "expected"), [(2, set()), (1, {"cost"}), (0, {"cost"})])
def test_cost_is_at_most_one_machine_whatever_the_budget(floor, expected) -> None:
    assert violated(permit("w-old", floor), w=OLD, maxConcurrentUnavailable=3) == expected


@pytest.mark.parametrize(("floor", "expected"), [(1, set()), (0, {"cost"})])
def test_cost_leaves_out_a_machine_that_is_down(floor, expected) -> None:
    assert violated(permit("w-old", floor), w="old old+broken old", maxConcurrentUnavailable=3) == expected


@pytest.mark.parametrize(("floor", "expected"), [(3, set()), (2, set()), (1, {"cost"})])
def test_cost_leaves_out_surplus_machines(floor, expected) -> None:
    assert violated(permit("w-old", floor), w="old old old old old", maxConcurrentUnavailable=3) == expected


def test_cost_of_a_permit_does_not_include_an_earlier_scale_down() -> None:
    lowered = {"w": OLD, "w_pool": sets(2, 1), "maxConcurrentUnavailable": 3}
    assert violated(permit("w-old", 1), **lowered) == set()
    assert violated(permit("w-old", 0), **lowered) == {"cost"}


@pytest.mark.parametrize(
    ("new", "cluster"),
    **cases({
        "a worker": (WORKER, {"w": OLD}),
        "a worker beside one that is down": (permit("w-old", 1), {"w": "old+broken old old"}),
        "a surplus worker": (permit("w-old", 3), {"w": "old old old old"}),
        "a control-plane machine": (CP_1, {"cp": OLD}),
        "a surplus control-plane machine": (CP_1, {"cp": "old old old old"}),
    }),
)  # fmt: skip
def test_cost_in_a_repair_run_is_no_machine_that_is_up(new, cluster) -> None:
    assert violated(new, maxConcurrentUnavailable=3, repair=True, **cluster) == {"cost"}
    assert violated(new, maxConcurrentUnavailable=3, **cluster) == set()


def test_cost_in_a_repair_run_allows_a_machine_that_is_down() -> None:
    assert violated(WORKER, w="old+broken old+broken old", repair=True) == set()
    assert violated(CP_1, cp="old+broken old old", repair=True) == set()


# order


@pytest.mark.parametrize("state", NOT_UP)
def test_order_needs_every_control_plane_machine_up(state) -> None:
    assert violated(WORKER, cp=f"new new+{state} new", w=OLD) == {"order"}


def test_order_needs_every_control_plane_replica() -> None:
    assert violated(WORKER, cp="new new", w=OLD) == {"order"}


@pytest.mark.parametrize("control_plane", [OLD, "new new old"])
def test_order_needs_every_control_plane_machine_up_to_date(control_plane) -> None:
    assert violated(WORKER, cp=control_plane, w=OLD, maxConcurrentUnavailable=3) == {"order"}


@pytest.mark.parametrize(
    ("entries", "expected"),
    **cases({
        "unused": ({"permits": [CP_1]}, {"order"}),
        "revoked almost 74 s ago": ({"permits": [permit("cp-1", revoked=73.9)]}, {"order"}),
        "revoked just over 74 s ago": ({"permits": [permit("cp-1", revoked=74.1)]}, set()),
        "its machine is gone": ({"permits": [permit("cp-0")]}, set()),
        "an override": ({"overrides": [override(MACHINE, "cp-1")]}, {"order"}),
    }),
)  # fmt: skip
def test_order_forbids_a_usable_permit_in_the_control_plane(entries, expected) -> None:
    assert violated(WORKER, w=OLD, **entries) == expected


def test_order_applies_to_an_exempt_control_plane() -> None:
    assert violated(WORKER, cp=OLD, cp_pool={"is_exempt": True}, w=OLD, exempt="control-plane") == {"order"}


def test_order_applies_to_a_run_for_the_workers_only() -> None:
    assert violated(WORKER, cp=OLD, w=OLD, scope="workers") == {"order"}


@pytest.mark.parametrize("workers", ["old+broken old old", "old old old new"])
def test_order_lets_a_worker_without_a_cost_go_earlier(workers) -> None:
    assert violated(WORKER, cp="old old+broken old", w=workers) == set()


RETRY = {"w": "old+marked old old", "records": [record("w", "w-1", available_at=after(-60))], "repairMachines": "w-1"}
"""A run that retries w-1, the successor of an open replacement."""


def test_order_allows_an_outdated_control_plane_during_a_retry() -> None:
    assert violated(WORKER, cp=OLD, **RETRY) == set()


@pytest.mark.parametrize(
    "control_plane", [{"cp": "old old+broken old"}, {"cp": "old old"}, {"cp": OLD, "permits": [CP_1]}], ids=str
)
def test_order_needs_a_complete_control_plane_even_during_a_retry(control_plane) -> None:
    assert violated(WORKER, **RETRY, **control_plane) == {"order"}


@pytest.mark.parametrize(
    "change",
    **cases({
        "no machine is named": {"repairMachines": ""},
        "the named machine is no successor": {"records": []},
        "another machine is named": {"repairMachines": "w-2"},
        "another machine would go": {"w": "old old+marked old"},
    }),
)  # fmt: skip
def test_order_makes_its_exception_only_for_the_named_successor(change) -> None:
    assert violated(WORKER, cp=OLD, **RETRY | change) == {"order"}


# replacement

GUARDS = {
    "a soak time": lambda pool: {"canary": f'{{"{pool}": {{"soak": "10m"}}}}'},
    "a check": lambda pool: {"checks": encode_checks([check(pool=pool)])},
    "a beforeMachine hook": lambda pool: {"hooks": f'{{"{pool}": {{"beforeMachine": ["drain"]}}}}'},
    "an afterMachine hook": lambda pool: {"hooks": f'{{"{pool}": {{"afterMachine": ["purge"]}}}}'},
}
OPEN_IN_X = {"w": OLD, "x": "new new new", "records": [record("x", "x-1")]}


@pytest.mark.parametrize("guard", **cases(GUARDS))
@pytest.mark.parametrize("pool", ["", "workers/w", "workers/x"])
def test_replacement_holds_the_next_machine_if_either_pool_is_guarded(guard, pool) -> None:
    assert violated(WORKER, **OPEN_IN_X, **guard(pool)) == {"replacement"}


@pytest.mark.parametrize("guard", **cases(GUARDS))
def test_replacement_does_not_hold_the_next_machine_if_only_a_third_pool_is_guarded(guard) -> None:
    assert violated(WORKER, **OPEN_IN_X, **guard("control-plane")) == set()


@pytest.mark.parametrize(
    "settings",
    **cases({
        "nothing": {},
        "hooks for the whole rollout": {"hooks": '{"": {"beforeRollout": ["a"], "afterRollout": ["b"]}}'},
        "an approval": {"canary": '{"": {"afterFirstMachine": true}}'},
        "a soak time that both pools turn off": {
            "canary": '{"": {"soak": "10m"}, "workers/w": {"soak": "0s"}, "workers/x": {"soak": "0s"}}'
        },
    }),
)  # fmt: skip
def test_replacement_does_not_hold_the_next_machine_without_a_guard(settings) -> None:
    assert violated(WORKER, **OPEN_IN_X, **settings) == set()


@pytest.mark.parametrize(("exempt", "expected"), [("", {"replacement"}), ("control-plane", set())])
def test_replacement_does_not_take_an_exempt_pool_for_guarded_by_hooks_that_never_run(exempt, expected) -> None:
    hooks = GUARDS["an afterMachine hook"]("control-plane")
    assert violated(WORKER, w=OLD, records=[record("cp", "cp-1")], exempt=exempt, **hooks) == expected


def test_replacement_holds_the_next_machine_of_its_own_pool() -> None:
    assert violated(permit("w-old", 1), w="new old old", records=[record("w", "w-1")], canary=SOAK) == {"replacement"}
    assert violated(CP_1, cp="old old new", records=[record("cp", "cp-3")], canary=SOAK) == {"replacement"}


@pytest.mark.parametrize("pool", ["control-plane", "workers/w"])
def test_replacement_counts_across_the_scopes(pool) -> None:
    soak = GUARDS["a soak time"](pool)
    assert violated(WORKER, w=OLD, records=[record("cp", "cp-1")], **soak) == {"replacement"}
    assert violated(CP_1, cp=OLD, records=[record("w", "w-1")], **soak) == {"replacement"}


@pytest.mark.parametrize(("budget", "expected"), [(2, {"replacement"}), (3, set())])
def test_replacement_count_may_reach_the_budget_but_not_exceed_it(budget, expected) -> None:
    two = {"records": [record("x", "x-1"), record("cp", "cp-1")]}
    assert violated(WORKER, **OPEN_IN_X | two, canary=SOAK, maxConcurrentUnavailable=budget) == expected


def test_replacement_that_the_permit_itself_opens_counts_once() -> None:
    assert violated(WORKER, w=OLD, records=[replace(record("w", **UNUSED), name="w-1")], canary=SOAK) == set()
    assert violated(CP_1, cp=OLD, records=[replace(record("cp", **UNUSED), name="cp-1")], canary=SOAK) == set()


def test_replacement_is_counted_after_the_record_of_an_unused_permit() -> None:
    records = [replace(record("w", **UNUSED), name="w-1"), record("x", "x-1")]
    assert violated(WORKER, **OPEN_IN_X | {"records": records}, canary=SOAK) == {"replacement"}


@pytest.mark.parametrize(("revoked", "expected"), [(None, {"replacement"}), (73.9, {"replacement"}), (74.1, set())])
def test_replacement_is_counted_for_each_usable_permit(revoked, expected) -> None:
    assert violated(CP_1, cp=OLD, w=OLD, permits=[permit("w-old", 2, revoked=revoked)], canary=SOAK) == expected


@pytest.mark.parametrize(("new", "earlier"), [(WORKER, OTHER_POOL), (OTHER_POOL, WORKER)], ids=["w", "x"])
def test_replacement_of_another_permit_counts_in_either_order_of_the_pools(new, earlier) -> None:
    assert "replacement" in violated(new, w=OLD, x=OLD, permits=[earlier], canary=SOAK)


def test_replacement_is_not_counted_twice_for_another_permit_and_its_record() -> None:
    other = {"x": OLD, "permits": [OTHER_POOL], "records": [replace(record("x", **UNUSED), name="x-1")]}
    assert violated(WORKER, w=OLD, canary=SOAK, maxConcurrentUnavailable=2, **other) == set()


def test_replacement_is_counted_between_the_permitted_write_and_the_deletion() -> None:
    lowered = {"w": OLD, "w_pool": sets(2, 1, generation=2), "permits": [WORKER]}
    unused = replace(record("w", **UNUSED), name="w-1")
    assert violated(CP_1, cp=OLD, records=[unused], canary=SOAK, **lowered) == {"replacement"}


def test_replacement_counts_a_scale_down_of_a_pool_without_a_guard_as_one() -> None:
    soak = GUARDS["a soak time"]("workers/x")
    assert violated(permit("w-old", 3), w="old old old old old", **soak) == set()
    assert violated(permit("w-old", 3), **OPEN_IN_X | {"w": "old old old old old"}, **soak) == {"replacement"}


def test_replacement_is_counted_for_each_surplus_machine_that_is_up() -> None:
    surplus = {"w": "old old old old old", "canary": SOAK}
    assert violated(permit("w-old", 4), **surplus) == set()
    assert violated(permit("w-old", 3), **surplus) == {"replacement"}


def test_replacement_does_not_hold_a_machine_that_is_down() -> None:
    assert violated(WORKER, **OPEN_IN_X | {"w": "old+broken old old"}, canary=SOAK) == set()
    assert violated(CP_1, cp="old+broken old old", **OPEN_IN_X, canary=SOAK) == set()


def test_replacement_does_not_hold_a_machine_that_is_down_although_too_many_are_open() -> None:
    records = [record("x", "x-1"), record("cp", "cp-1")]
    assert violated(WORKER, w="old+broken old old", x="new new new", records=records, canary=SOAK) == set()


def test_replacement_does_not_hold_the_retry_of_its_own_successor() -> None:
    assert violated(WORKER, **RETRY, canary=SOAK) == set()
    assert violated(CP_1, cp=OLD, records=[record("cp", "cp-1")], repairMachines="cp-1", canary=SOAK) == set()


def test_replacement_does_not_hold_the_retry_of_the_last_machine_of_a_machine_set() -> None:
    assert violated(permit("w-old", 0), **RETRY | {"w": "old new new"}, canary=SOAK) == set()


def test_replacement_does_not_hold_a_retry_beside_another_one_because_it_opens_none() -> None:
    assert violated(WORKER, **RETRY | {"records": [record("w", "w-1"), record("w", "w-2")]}, canary=SOAK) == set()


@pytest.mark.parametrize(("available_at", "expected"), [(None, set()), (after(-60), {"replacement"})])
@pytest.mark.parametrize(("pool", "new"), [("cp", CP_1), ("w", WORKER)], ids=["cp", "w"])
def test_replacement_counts_a_successor_that_has_not_been_available_once(pool, new, available_at, expected) -> None:
    own = record(pool, f"{pool}-1", available_at=available_at)
    assert violated(new, **{pool: "old+marked old old"}, records=[own], canary=SOAK) == expected


def test_replacement_makes_no_exception_for_a_healthy_machine_that_goes_with_a_named_one_that_is_down() -> None:
    workers = {"w": "old+marked+broken old old old old", "canary": SOAK}
    assert violated(permit("w-old", 3), **RETRY | workers) == {"replacement"}


def test_replacement_lets_one_machine_continue_only_one_record() -> None:
    both = [record("w", "w-1"), replace(record("w", "w-2"), name="w-9")]
    assert violated(WORKER, w=OLD, records=both, canary=SOAK) == {"replacement"}


def test_replacement_of_a_scale_down_holds_a_control_plane_that_changes_its_version() -> None:
    scaled_down = {"w": "new new new", "records": [record("w", is_scale_down=True, available_at=after(-60))]}
    assert violated(CP_1, **UPGRADE | scaled_down) == {"replacement"}


@pytest.mark.parametrize("uid", ["", "uid-x-old"])
def test_replacement_counts_an_override_for_the_successor_of_another_pool_once(uid) -> None:
    opened = override(MACHINE_SET, "x-old", uid=uid, generation=1, min_replicas=2)
    other = {"x": "old+marked old old", "records": [record("x", "x-1")], "overrides": [opened]}
    assert violated(WORKER, w=OLD, **other, canary=SOAK, maxConcurrentUnavailable=2) == set()


def test_replacement_holds_a_retry_that_takes_a_second_machine() -> None:
    surplus = {"w": "old+marked old old old old"}
    assert violated(permit("w-old", 3), **RETRY | surplus, canary=SOAK) == {"replacement"}


def test_replacement_holds_another_pool_during_a_retry() -> None:
    assert violated(OTHER_POOL, x=OLD, **RETRY, canary=SOAK) == {"replacement"}
    assert violated(CP_1, cp=OLD, **RETRY, canary=SOAK) == {"replacement"}


@pytest.mark.parametrize(
    "change",
    **cases({
        "no machine is named": {"repairMachines": ""},
        "another machine is named": {"repairMachines": "w-2"},
        "another machine would go": {"w": "old old+marked old"},
    }),
)  # fmt: skip
def test_replacement_makes_its_exception_only_for_the_named_successor(change) -> None:
    assert violated(WORKER, **RETRY | change, canary=SOAK) == {"replacement"}


UPGRADE = {"cp": "old+v1.34 old+v1.34 old+v1.34", "w": "new new", "records": [record("w")], "canary": SOAK}
"""A control plane that is changing its version, and a missing worker."""


@pytest.mark.parametrize(
    "workers",
    **cases({
        "no successor": {"records": [record("w", successor_was_ready=False)]},
        "no successor after a restore, which sets wasReady": {},
        "a successor that was never Ready": {
            "w": "new new hostless", "records": [record("w", "w-3", successor_was_ready=False)],
        },
    }),
)  # fmt: skip
def test_replacement_of_a_missing_worker_does_not_hold_a_control_plane_that_changes_its_version(workers) -> None:
    assert violated(CP_1, **UPGRADE | workers) == set()


@pytest.mark.parametrize(
    "change",
    **cases({
        "the version stays": {"cp": OLD},
        "the old worker is still there": {"w": "new new deleting", "records": [record("w", gone_at=None)]},
        "the worker exists": {"w": "new new new", "records": [record("w", "w-3")]},
        "the replacement is the control plane's": {"w": "new new new", "records": [record("cp", "cp-3")]},
    }),
)  # fmt: skip
def test_replacement_holds_the_control_plane_unless_a_worker_waits_for_its_version(change) -> None:
    assert violated(CP_1, **UPGRADE | change) == {"replacement"}


def test_replacement_holds_the_control_plane_beside_a_worker_that_waits_for_its_version() -> None:
    assert violated(CP_1, **UPGRADE | {"records": [record("w"), record("cp", "cp-3")]}) == {"replacement"}


def test_budget_assumes_that_an_in_place_update_passes_over_a_worker_without_a_node() -> None:
    assert violated(permit("w-old", 2), w="old old old+nodeless", w_pool=sets(3, 0, updates_in_place=True)) == {
        "budget"
    }


@pytest.mark.parametrize("change", [{"generation": 0}, {"generation": 2}, {"name": "another"}], ids=str)
def test_target_must_have_the_name_and_the_generation_of_the_permit(change) -> None:
    assert violated(replace(permit("w-old", 0), **change), w=OLD) == {"target"}


@pytest.mark.parametrize(
    ("fourth", "permits", "expected"), [("new", [], set()), ("new", [CP_1], {"order"}), ("broken", [], {"order"})]
)
def test_order_counts_a_surplus_control_plane_machine(fourth, permits, expected) -> None:
    assert violated(WORKER, cp=f"new new new {fourth}", w=OLD, permits=permits) == expected


def test_order_makes_no_exception_for_a_named_successor_that_an_earlier_write_takes() -> None:
    assert violated(WORKER, cp=OLD, w_pool=sets(3, 0), **RETRY | {"w": "old+marked old old old"}) == {"order"}


@pytest.mark.parametrize(("budget", "expected"), [(2, {"replacement"}), (3, set())])
def test_replacement_counts_a_machine_that_goes_with_the_successor_of_another_pool(budget, expected) -> None:
    other = {"x": "old+marked old old old old", "records": [record("x", "x-1")], "permits": [permit("x-old", 3)]}
    assert violated(WORKER, w=OLD, **other, canary=SOAK, maxConcurrentUnavailable=budget) == expected


@pytest.mark.parametrize(("seconds", "may_reboot"), [(-90, False), (-1, True), (0, True), (89, True), (90, False)])
@pytest.mark.parametrize(
    ("new", "pools", "machine", "expected"),
    [
        (CP_1, {"cp": "old new old"}, "cp-2", {"quorum", "budget"}),
        (WORKER, {"w": OLD}, "cp-2", {"order"}),
        (WORKER, {"w": OLD, "x": "new new new"}, "x-1", {"budget"}),
    ],
)
def test_machine_is_not_relied_on_for_90_s_after_an_in_place_update(new, pools, machine, expected, seconds, may_reboot):
    assert violated(new, **pools, updated={machine: seconds}) == (expected if may_reboot else set())


@pytest.mark.parametrize("timeout", ["controlPlaneTimeout", "workersTimeout"])
def test_in_place_update_that_is_older_than_a_timeout_is_over(timeout) -> None:
    assert violated(WORKER, w=OLD, updated={"cp-2": 70}, **{timeout: "60s"}) == set()


def test_machine_that_has_just_been_updated_in_place_still_has_a_cost() -> None:
    assert violated(WORKER, cp=OLD, w="old+updated+marked old old") == {"order"}


@pytest.mark.parametrize(
    ("pool", "skipped", "expected"),
    [
        ("w_pool", "ControlPlaneIsStable", {"replacement"}),
        ("w_pool", "All", {"replacement"}),
        ("w_pool", "KubeadmVersionSkew", set()),
        ("x_pool", "All", set()),
    ],
)
def test_replacement_counts_a_missing_worker_that_need_not_wait_for_the_upgrade(pool, skipped, expected) -> None:
    assert violated(CP_1, **UPGRADE, x="new new new", **{pool: {"skipped_preflight_checks": (skipped,)}}) == expected


@pytest.mark.parametrize("guarded", ["control-plane", "workers/w"])
def test_replacement_counts_another_pools_permit_if_only_one_of_the_pools_is_guarded(guarded: str) -> None:
    canary = f'{{"{guarded}": {{"soak": "10m"}}}}'
    assert violated(CP_1, cp=OLD, w=OLD, permits=[WORKER], canary=canary) == {"replacement"}


def test_replacement_counts_no_successor_twice_if_another_pool_has_several_permits() -> None:
    other = {"x": "old+marked old+marked old", "records": [record("x", "x-1"), record("x", "x-2")]}
    permits = [permit("x-old", 1, revoked=1), OTHER_POOL]
    assert violated(WORKER, w=OLD, **other, permits=permits, canary=SOAK, maxConcurrentUnavailable=3) == set()


@pytest.mark.parametrize(("others", "is_violated"), [([], False), ([record("w", "w-3")], True)])
def test_replacements_pass_over_one_that_waits_only_for_workloads(others, is_violated) -> None:
    checked = record("cp", "cp-3", has_passed_checks=True, available_at=after(-900))
    assert bool(violated(permit("w-old", 1), w="old old new", canary=SOAK, records=[checked, *others])) is is_violated


def test_budget_ignores_an_override_for_the_current_set_of_any_pool() -> None:
    reverted = override(MACHINE_SET, "w-new", generation=1, min_replicas=2)
    assert violated(OTHER_POOL, x=OLD, overrides=[reverted]) == set()


def test_quorum_counts_an_override_that_follows_an_expired_one() -> None:
    expired = override(MACHINE, "cp-2", expires_at=after(-600))
    assert "quorum" in violated(CP_1, cp=OLD, overrides=[expired, override(MACHINE, "cp-3")])


def test_quorum_counts_a_new_permit_that_follows_a_used_one() -> None:
    permits = [permit("cp-2", granted_at=after(-200)), permit("cp-2", granted_at=after(-10))]
    assert "quorum" in violated(CP_1, cp=OLD, updated={"cp-2": 100}, permits=permits)


def test_quorum_counts_an_override_that_follows_one_for_a_current_set() -> None:
    reverted = override(MACHINE_SET, "w-new", generation=1, min_replicas=2)
    assert "quorum" in violated(CP_1, cp=OLD, overrides=[reverted, override(MACHINE, "cp-3")])


# data


def protected(new: Permit, ages=(), **description) -> list[str]:
    """Return the machines and pools whose volumes would forbid `new`. `ages` maps a machine to its age in days."""
    poll = make_poll(**description)
    for name, days in dict(ages).items():
        poll = with_machine(poll, name, created_at=after(-86_400 * days))
    names = [each.name for each in (*poll.snapshot.machines, *poll.snapshot.pools)]
    return [name for name in names if "data" in violated_invariants(with_objection(poll, name), new)]


@pytest.mark.parametrize("probe", PER_MACHINE_PROBES)
@pytest.mark.parametrize(
    ("status", "expected"), [(Status.FAILED, {"data"}), (Status.UNKNOWN, {"data"}), (Status.SKIPPED, set())]
)
def test_data_of_a_machine_is_not_wiped_against_a_probe(probe, status, expected) -> None:
    assert violated_invariants(with_objection(make_poll(w=OLD), "w-1", probe, status), WORKER) == expected


@pytest.mark.parametrize(
    ("waiver", "expected"),
    [("local-volume", set()), ("local-volume/db/*", set()), ("local-volume/db/x", {"data"}), ("last-copy", {"data"})],
)
def test_data_may_be_given_up_with_its_own_waiver(waiver, expected) -> None:
    assert violated_invariants(with_objection(make_poll(w=OLD, waive=waiver), "w-1"), WORKER) == expected


def test_data_is_protected_behind_a_waived_objection() -> None:
    poll = with_objection(make_poll(w=OLD, waive="local-volume/db/cache"), "w-1")
    (objection,) = poll.snapshot.probe_results.outcomes_by_probe[Probe.LOCAL_VOLUMES]
    results = ProbeResults(poll.now, {Probe.LOCAL_VOLUMES: (replace(objection, object_name="db/cache"), objection)})
    assert violated_invariants(with_snapshot(poll, probe_results=results), WORKER) == {"data"}


def test_data_of_a_control_plane_machine_concerns_only_its_own_permit() -> None:
    assert protected(permit("cp-2"), cp=OLD) == ["cp-2", "cp"]


@pytest.mark.parametrize(("order", "first"), [("", "w-1"), ("Random", "w-1"), ("Oldest", "w-2"), ("Newest", "w-3")])
def test_data_is_protected_on_the_worker_that_the_deletion_order_picks(order, first) -> None:
    ages = {"w-1": 5, "w-2": 9, "w-3": 1}
    assert protected(WORKER, ages, w=OLD, w_pool={"deletion_order": order}) == [first, "w"]


@pytest.mark.parametrize(
    ("new", "description", "expected"),
    **cases({
        "annotated": (WORKER, {"w": "old old old+marked"}, ["w-3", "w"]),
        "in its own MachineSet": (permit("w-old", 1), {"w": "new old old"}, ["w-2", "w"]),
        "two in one write": (WORKER, {"w": "old old old old"}, ["w-1", "w-2", "w"]),
        "uncertain after an earlier write": (WORKER, {"w": "old old old old", "w_pool": sets(3, 0)}, []),
        "annotated, after an earlier write": (
            WORKER, {"w": "old old old+marked old+marked", "w_pool": sets(3, 0)}, ["w-4", "w"]
        ),
        "uncertain beside one that is down": (WORKER, {"w": "old old old+off"}, []),
        "annotated, beside one that is down": (WORKER, {"w": "old old+marked old+broken"}, ["w-2", "w"]),
        "annotated and down": (WORKER, {"w": "old old+marked+broken old"}, []),
        "one that is down goes first": (WORKER, {"w": "old old old+broken"}, []),
        "an unfilled replica": (WORKER, {"w": "old old", "w_pool": sets(3, 0)}, []),
        "in place": (WORKER, {"w": OLD, "w_pool": sets(3, 0, updates_in_place=True)}, []),
        "in place, beside a deleting machine": (
            WORKER, {"w": f"{OLD} old+deleting", "w_pool": sets(3, 0, updates_in_place=True)}, []
        ),
        "in place, with a surplus": (
            WORKER, {"w": f"{OLD} new", "w_pool": sets(3, 1, updates_in_place=True)}, ["w-1", "w"]
        ),
        "in place, until a revert": (
            WORKER, {"w": OLD, "w_pool": sets(3, 0, updates_in_place=True, is_outdated=False)}, ["w-1", "w"]
        ),
        "a retry": (WORKER, {"w": OLD, "records": [record("w", "w-1")], "repairMachines": "w-1"}, ["w-1", "w"]),
    }),
)  # fmt: skip
def test_data_is_protected_on_the_available_workers_that_the_permit_deletes(new, description, expected) -> None:
    assert protected(new, **description) == expected


def test_data_of_a_worker_that_fails_a_health_check_is_safe_if_a_year_old_one_goes_first() -> None:
    poll = with_machine(make_poll(w=OLD, w_pool={"deletion_order": "Oldest"}), "w-1", created_at=after(-86_400 * 400))
    poll = with_machine(poll, "w-3", has_failed_health_condition=True)
    assert "data" not in violated_invariants(with_objection(poll, "w-3"), WORKER)


@pytest.mark.parametrize("probe", PER_MACHINE_PROBES)
def test_data_needs_a_result_of_each_enabled_probe_from_this_poll(probe) -> None:
    poll = make_poll(w=OLD, preconditions=f"images,{probe}")

    def with_results(age: int, *evaluated: Probe) -> set[str]:
        results = ProbeResults(after(-age), dict.fromkeys(evaluated, ()))
        return violated_invariants(with_snapshot(poll, probe_results=results), WORKER)

    assert with_results(0, probe) == set()
    assert with_results(1, probe) == {"data"}
    assert with_results(0, Probe.IMAGES) == {"data"}


@pytest.mark.parametrize(
    ("held", "generation", "expected"), [("w-1", 1, ["data"]), ("w-2", 1, []), ("w-1", 2, [])], ids=str
)
def test_data_is_checked_again_at_a_renewal_with_the_latest_results(held, generation, expected) -> None:
    poll = with_objection(make_poll(w=OLD, w_pool=sets(3, 0, generation), preconditions="localVolumes"), held)
    later = replace(poll.snapshot, taken_at=after(60))
    assert [each.invariant for each in find_renewal_violations(later, poll.parameters, WORKER)] == expected


def objecting(name: str, rule="local-volume", status=Status.FAILED, **description):
    """Return a poll with both probes for data enabled, in which only `rule` objects to this machine or pool."""
    probe = next(probe for probe, rules in PER_MACHINE_PROBES.items() if rule in rules)
    poll = with_objection(make_poll(preconditions="localVolumes,storage", **description), name, probe, status)
    outcomes = poll.snapshot.probe_results.outcomes_by_probe
    renamed = {probe: tuple(replace(each, rule=rule) for each in outcomes[probe])}
    return with_snapshot(poll, probe_results=ProbeResults(poll.now, outcomes | renamed))


def violated_at_renewal(poll, renewed: Permit) -> set[str]:
    later = replace(poll.snapshot, taken_at=after(60), gate=replace(poll.snapshot.gate, permits=(renewed,)))
    return {each.invariant for each in find_renewal_violations(later, poll.parameters, renewed)}


@pytest.mark.parametrize("violated_by", [violated_invariants, violated_at_renewal], ids=["grant", "renewal"])
@pytest.mark.parametrize(
    ("objection", "waiver", "expected"),
    **cases({
        "an unguarded volume of the pool": (("w", "unguarded-volume"), "", {"data"}),
        "a storage setting": (("w-1", "storage-setup"), "", {"data"}),
        "a waived storage setting": (("w-1", "storage-setup"), "storage-setup/db/data", set()),
        "a waiver of the probe's other rule": (("w-1", "storage-setup"), "last-copy", {"data"}),
        "a waiver that names the machine": (("w-1", "last-copy"), "last-copy/w-1", {"data"}),
        "a failed read for the pool": (("w", "last-copy", Status.UNKNOWN), "", {"data"}),
        "a waived failed read": (("w", "last-copy", Status.UNKNOWN), "last-copy", set()),
        "another MachineDeployment": (("x", "last-copy"), "", set()),
    }),
)  # fmt: skip
def test_data_is_protected_by_each_unwaived_objection_to_the_machine_or_its_pool(
    objection, waiver, expected, violated_by
) -> None:
    assert violated_by(objecting(*objection, w=OLD, x=OLD, waive=waiver), WORKER) == expected


@pytest.mark.parametrize(("pool", "new"), [("cp", CP_1), ("w", WORKER)], ids=["cp", "w"])
@pytest.mark.parametrize(
    ("state", "expected"),
    [("just-ready", {"data"}), ("updated", {"data"}), ("unavailable", {"data"}), ("unmet", set())],
)
def test_data_is_protected_exactly_while_its_machine_is_up(state, expected, pool, new) -> None:
    poll = objecting(f"{pool}-1", **{pool: f"old+marked+{state} old old"})
    assert violated_invariants(poll, new) == expected
    assert violated_at_renewal(poll, new) == expected


@pytest.mark.parametrize(
    "description",
    **cases({
        "a surplus machine": {"cp": f"{OLD} new"},
        "a retry": {"cp": OLD, "records": [record("cp", "cp-1")], "repairMachines": "cp-1"},
    }),
)  # fmt: skip
def test_data_of_a_control_plane_machine_is_protected_in_every_removal(description) -> None:
    assert protected(CP_1, **description) == ["cp-1", "cp"]


def test_data_does_not_depend_on_the_other_preconditions() -> None:
    poll = make_poll(w=OLD, preconditions="localVolumes,hosts,images")
    powerless = PreconditionOutcome("host-power", Status.FAILED, "MachineDeployment w", "host", "it has no BMC", "w-1")
    results = ProbeResults(poll.now, {Probe.LOCAL_VOLUMES: (), Probe.HOSTS: (powerless,)})
    assert violated_invariants(with_snapshot(poll, probe_results=results), WORKER) == set()


def test_data_is_the_only_invariant_of_a_renewal() -> None:
    poll = objecting("cp-1", cp="old old+broken old")
    assert violated_invariants(poll, CP_1) == {"quorum", "budget", "data"}
    assert violated_at_renewal(poll, CP_1) == {"data"}


def test_data_raises_no_alarm_at_the_renewal_of_a_permit_whose_machine_is_already_deleting() -> None:
    assert violated_at_renewal(objecting("cp-1", cp="old+deleting old old"), CP_1) == set()


@pytest.mark.parametrize(
    ("new", "pools", "expected"),
    [(WORKER, "w", set()), (WORKER, "x", {"target"}), (CP_1, "w", {"target"}), (CP_1, "control-plane,w", set())],
)
def test_target_is_in_a_pool_that_the_run_names(new: Permit, pools: str, expected: set[str]) -> None:
    outdated = {"cp": OLD} if new is CP_1 else {"w": OLD}
    assert violated(new, pools=pools, **outdated) == expected
