"""The preconditions `local-volume` and `last-copy`, one poll at a time. The probes read a cluster in memory."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.advice.reports.unchecked import unchecked_preconditions
from guards.core.gate.plan import plan
from guards.core.gate.preconditions.unmet import reasons_not_to_start
from guards.core.gate.waits import find_waits
from guards.core.outcomes import ProbeResults, Status
from guards.core.poll import Poll
from guards.core.verdict import Wait
from guards.probes.prober import Prober
from guards.shared.messages.remedies import Risk
from guards.shared.preconditions import PER_MACHINE_RULES, Probe
from guards.shared.storage import encode_storage
from tests.guards.probes.test_disruption_budgets import budget
from tests.support.core.builders import NOON
from tests.support.gate.objections import against
from tests.support.gate.polls import OLD, cases, machine_of, make_poll, record, sets, with_gate
from tests.support.gate.preconditions import permitted, with_results
from tests.support.probes.workers import Stored, stored
from tests.support.storage.cloudnativepg import KEPT, World, on, ready, serve

BOTH = {"preconditions": "localVolumes,storage", "storage": encode_storage([KEPT])}
NODES = [f"node-{pool}-{number}" for pool in ("cp", "w") for number in (1, 2, 3, 4)]
IN_PLACE = {"w_pool": sets(3, 0, updates_in_place=True)}


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    return serve(World(NODES), monkeypatch)


@pytest.fixture(params=["local-volume", "last-copy"])
def put(request: pytest.FixtureRequest, world: World):
    """Return a function that puts data on a machine, so that one of the two rules holds it."""

    def put(machine: str) -> str:
        if request.param == "last-copy":
            world.cluster(f"node-{machine}", name=machine)
        else:
            world.claim(f"{machine}-1", {"local": {}} | on(f"node-{machine}"))
        return f"{request.param}/db/{machine}-1"

    return put


def prober(poll: Poll) -> Prober:
    machines = Stored([stored("Machine", each.name) for each in poll.snapshot.machines])
    return Prober(machines, poll.parameters, poll.parameters.preconditions.probes)


def evaluated(poll: Poll) -> Poll:
    return replace(poll, snapshot=prober(poll).with_results(poll.snapshot))


def probed(**state) -> Poll:
    return evaluated(make_poll(**BOTH | state))


def held(poll: Poll) -> list[Wait]:
    """Return the waits of these preconditions for every pending removal, whether or not it is its turn."""
    found = (wait for turn in plan(poll) for each in turn.removals for wait in find_waits(poll, turn.pool, each))
    return [each for each in found if each.rule in PER_MACHINE_RULES and not each.key.startswith("unproven ")]


NEVER_READY = {
    "records": [record("w", "w-1", successor_was_ready=False)],
    "run_state": {"never_ready_confirmed_at": {"w-1": NOON}},
}
NAMED = {"repair": True, "repair_machines": "w-1,w-2"}
"""Two machines that are down together may hold a last copy, and go only by their names."""
HOLDS = {
    "the next worker": ("w-1", {"w": OLD}),
    "the next control-plane machine": ("cp-1", {"cp": OLD}),
    "a broken worker": ("w-2", {"w": "old old+broken old"} | NAMED),
    "a broken control-plane machine": (
        "cp-1",
        {"cp": "old+broken old old", "cp_pool": {"etcd_safe_to_remove_names": ("cp-1",)}},
    ),
    "a scale-down of an up-to-date control plane": ("cp-1", {"cp": "new new new new"}),
    "a second broken worker, which ties": ("w-2", {"w": "old+broken old+broken old"} | NAMED),
    "a second annotated and broken worker": ("w-2", {"w": "old+broken+marked old+broken+marked old"} | NAMED),
    "a surplus in a pool that updates in place": (
        "w-1",
        {"w": f"{OLD} old", "w_pool": sets(4, 0, updates_in_place=True)},
    ),
}


@pytest.mark.parametrize(("machine", "state"), **cases(HOLDS))
def test_a_machine_with_data_is_held_until_its_claim_is_waived(put, machine, state):
    waiver = put(machine)
    poll = probed(**state)
    (wait,) = held(poll)
    assert permitted(poll) == []
    assert wait.urgent is True
    assert reasons_not_to_start(poll) == []
    assert f"add {waiver} to preconditions.waive, and run install; then stop the run: capi-rollout stop" in str(
        wait.finding
    )
    assert permitted(probed(**state, waive=f"{waiver}x")) == []
    waived = probed(**state, waive=waiver)
    assert permitted(waived)
    assert [each.text.split(":")[0] for each in unchecked_preconditions(waived)] == ["waived"]


def test_a_waiver_alone_does_not_release_a_broken_worker_with_a_last_copy(world):
    world.cluster("node-w-2", name="w-2")
    assert permitted(probed(w="old old+broken old", waive="last-copy")) == []


FREE = {
    "a later worker": ("w-2", {"w": OLD}),
    "a worker, while the control plane rolls": ("w-1", {"cp": OLD, "w": OLD}),
    "a control-plane machine that is up to date": ("cp-1", {"w": OLD}),
    "an in-place update": ("w-1", {"w": OLD} | IN_PLACE),
    "a successor that was never Ready": ("w-1", {"w": "old+broken new new"} | NEVER_READY),
    "a broken worker, while another is annotated": ("w-2", {"w": "old+broken+marked old+broken old"} | NAMED),
}


@pytest.mark.parametrize(("machine", "state"), **cases(FREE))
def test_data_holds_no_removal_that_cannot_destroy_it(put, machine, state):
    put(machine)
    poll = probed(**state)
    assert permitted(poll)
    assert not any(turn.waits for turn in plan(poll))


def test_a_successor_that_was_never_ready_is_not_held_beside_a_broken_worker(put):
    put("w-1")
    assert held(probed(w="old+broken old+broken new", **NEVER_READY)) == []


def test_a_held_scale_down_of_up_to_date_workers_waits(put):
    put("w-1")
    poll = make_poll(w="new+marked new new new", **BOTH)
    poll = evaluated(with_gate(poll, replace(poll.snapshot.gate, held_pools=("w",))))
    assert (len(held(poll)), permitted(poll)) == (1, [])


def test_a_tie_names_the_annotation_that_ends_it(put):
    put("w-2")
    (wait,) = held(probed(w="old+broken old+broken old"))
    assert "annotate machines.cluster.x-k8s.io w-1 cluster.x-k8s.io/delete-machine=true" in wait.remedies[1].command
    assert wait.remedies[1].loss is Risk.DATA


def aged(days: int, states: str = OLD, *, order: str = "Oldest", apart: int = 30, at: int = 0) -> Poll:
    """Return a poll `at` seconds after noon. Each worker is `apart` seconds older than the one before it."""
    poll = make_poll(w=states, w_pool={"deletion_order": order}, **BOTH)
    born = {f"w-{number}": NOON - timedelta(days, number * apart + at) for number in (1, 2, 3)}
    machines = tuple(replace(m, created_at=born.get(m.name, m.created_at)) for m in poll.snapshot.machines)
    return evaluated(replace(poll, snapshot=replace(poll.snapshot, machines=machines)))


@pytest.mark.thorough
def test_data_on_any_worker_that_rounding_can_put_first_holds_the_pool(put):
    """Priorities by age converge, so that after nine months the controller's choice changes by the minute."""
    put("w-3")
    polls = [aged(280, at=seconds) for seconds in range(0, 300, 10)]
    assert {m.name for poll in polls for m in plan(poll)[0].removals[0].machines} >= {"w-1", "w-3"}
    assert not any(map(permitted, polls))
    assert permitted(aged(280, "old+marked old old"))


@pytest.mark.parametrize(
    ("days", "more"), [(200, {}), (400, {}), (280, {"order": "Random"}), (280, {"apart": 0})], ids=str
)
def test_data_on_a_later_worker_holds_nothing_if_the_order_is_certain(put, days, more):
    put("w-2")
    assert permitted(aged(days, **more))


def test_a_remediation_does_not_delete_a_machine_with_data_even_in_a_pool_that_updates_in_place(put):
    waiver = put("w-1")
    for state in ({"w": "new+broken new new"}, {"w": "old+broken old old"} | IN_PLACE):
        for waive, expected in (("", 1), (waiver, 0)):
            poll = probed(**state, waive=waive)
            found = against(machine_of(poll, "w-1"), poll, rules=("R-data", "R-successor"))
            assert [waiver in each for each in found] == [True] * expected


def test_a_setup_that_blocks_the_drain_holds_its_machine_and_has_its_own_waiver(world):
    world.cluster("node-w-1")
    world.objects["clusters", "pg"]["spec"]["enablePDB"] = True
    poll = probed(w=OLD, waive="last-copy")
    assert ([(each.key, each.urgent) for each in held(poll)], permitted(poll)) == ([("storage-setup/db/pg", True)], [])
    assert permitted(probed(w=OLD, waive="last-copy,storage-setup/db/pg"))
    during = probed(w="old old new", waive="last-copy", records=[record("w", "w-3")])
    assert [each.urgent for each in held(during)] == [False]


@pytest.mark.parametrize(
    "machine",
    [
        {"spec": {"deletion": {"nodeDrainTimeoutSeconds": 60}}},
        {"metadata": {"name": "w-1", "annotations": {"machine.cluster.x-k8s.io/exclude-node-draining": ""}}},
    ],
    ids=["timeout", "no drain"],
)
def test_a_blocked_drain_does_not_hold_a_machine_that_does_not_wait_for_it_but_its_data_does(world, machine):
    world.cluster("node-w-1")
    world.objects["clusters", "pg"]["spec"]["enablePDB"] = True
    poll = make_poll(w=OLD, **BOTH)
    probes = Prober(Stored([stored("Machine", "w-1") | machine]), poll.parameters, {Probe.STORAGE: ""})
    found = probes.with_results(poll.snapshot).probe_results.outcomes_by_probe[Probe.STORAGE]
    assert [each.rule for each in found] == ["last-copy"]


def test_an_entry_covers_only_its_own_claims(world):
    world.cluster("node-w-1", "node-w-2")
    assert permitted(probed(w=OLD))
    without = probed(w=OLD, preconditions="localVolumes", storage="")
    assert [each.key for each in held(without)] == ["local-volume/db/pg-1", "local-volume/db/pg-1-wal"]


def test_without_a_kubeconfig_nothing_is_wiped_and_the_message_names_connect():
    found = held(poll := probed(w=OLD))
    assert ([each.key for each in found], permitted(poll)) == (["local-volume/w", "last-copy/w"], [])
    assert all("not checked" in each.text and " connect --cluster" in each.remedies[0].command for each in found)
    assert permitted(probed(w=OLD, waive="local-volume/w,last-copy/w"))
    assert permitted(probed(w=OLD, **IN_PLACE))


def test_a_machine_is_held_until_the_probes_have_run():
    assert permitted(with_results(make_poll(w=OLD, **BOTH), ProbeResults())) == []


def test_a_last_copy_does_not_page_during_a_rebuild_and_is_read_again_when_that_ends(world):
    world.cluster("node-w-2", "node-w-1")
    world.objects["pods", "pg-2"]["status"] = ready(False)
    during = make_poll(w="new old old", records=[record("w", "w-1")], **BOTH)
    probe = prober(during)
    assert [each.urgent for each in held(replace(during, snapshot=probe.with_results(during.snapshot)))] == [False]
    world.objects["pods", "pg-2"]["status"] = ready(True)
    after = make_poll(w="new old old", **BOTH)
    assert permitted(replace(after, snapshot=probe.with_results(after.snapshot)))


def test_a_run_names_ten_claims_and_counts_the_rest(world):
    for number in range(25):
        world.claim(f"data-{number}", {"local": {}} | on("node-w-1"))
    *named, rest = held(probed(w=OLD))
    assert (len(named), rest.reason) == (10, "15 more volumes")
    assert rest.remedies[0].command.startswith("capi-rollout plan ")


def test_only_the_budget_that_the_operator_lifts_is_skipped(world):
    world.cluster("node-w-1", "node-w-2").cluster("node-w-1", name="solo")
    for name in ("pg", "solo"):
        fields = budget(spec={"selector": {"matchLabels": {"cnpg.io/instanceName": f"{name}-1"}}})
        world.add("poddisruptionbudgets", f"{name}-primary", "db", spec=fields["spec"], status=fields["status"])
    found = probed(w=OLD, preconditions="disruptionBudgets=any").snapshot.probe_results.outcomes_by_probe[
        Probe.DISRUPTION_BUDGETS
    ]
    assert {each.object_name: each.status for each in found} == {
        "db/pg-primary": Status.SKIPPED,
        "db/solo-primary": Status.FAILED,
    }
