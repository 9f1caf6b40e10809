"""Whole simulated rollouts on LINSTOR, with the real check, probes and steps. Every replacement wipes its host."""

from collections.abc import Iterator
from contextlib import closing, nullcontext
from dataclasses import replace

import pytest

from guards.checks.linstor.health import evaluate
from guards.checks.linstor.reading import read_state
from guards.checks.outcome import CheckState
from guards.checks.session import WorkloadCluster
from guards.shared.argo.hooks import Phase
from guards.shared.storage import encode_storage
from guards.storage.steps import Refused
from tests.guards.drill.test_examine import drill
from tests.support.hooks.argo import AFTER, BEFORE, Call
from tests.support.plan.live import Live
from tests.support.probes.served import ProbingWithHooks
from tests.support.rollouts.harness import CP
from tests.support.rollouts.replacing import replace_machine
from tests.support.status.world import parameters, reader
from tests.support.storage.linstor import NAMESPACE, PRE_TERMINATE, Linstor, Pool, diskless
from tests.support.storage.linstor_api import KEPT, WIPED, LinstorApi, run_step
from workflows.live.mode import DetectedMode
from workflows.plan.ahead import preview_run
from workflows.plan.document import build_live_plan
from workflows.site.storage_levels import storage_entry_checks

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]

WORKERS = ["w-1", "w-2", "w-3", "w-4"]
ENTRY = {"preconditions": "storage", "storage": encode_storage([WIPED])}
BALANCING, SYNC = 600, 300
"""The seconds between two rounds of balancing, and the seconds that a sync takes. Both outlast a replacement."""


@pytest.fixture
def api(monkeypatch: pytest.MonkeyPatch) -> Iterator[LinstorApi]:
    """Four workers with a ring of volumes of two replicas, and a tie-breaker on a control-plane Node."""
    linstor = Linstor(*WORKERS)
    for name in CP:
        linstor.join(name, with_disks=False)
    for number, name in enumerate(WORKERS):
        linstor.volume(f"data-{number}", name, WORKERS[number - 1]).replicas["cp-1"] = diskless("TIE_BREAKER")
    with closing(LinstorApi(linstor)) as server, closing(server.client()) as client:
        monkeypatch.setattr(WorkloadCluster, "session", lambda *_: nullcontext(client))
        server.reader = client
        yield server


class OnLinstor(ProbingWithHooks):
    """A simulated cluster whose Nodes come and go in LINSTOR too."""

    def __init__(self, api: LinstorApi, *changed: str, workers: int = 4) -> None:
        super().__init__(*changed, workers={"w": workers}, hooks={"": {BEFORE: [WIPED.name], AFTER: [WIPED.name]}})
        self.linstor, self.client = api.linstor, api.reader
        self.fewest_copies = 2
        self.successors_have_disks = True
        self.pools_with_disks = ("w",)
        self.seconds_of[AFTER] = 30
        self._health: dict[str, bool] = {}
        self.checks = dict.fromkeys(storage_entry_checks(WIPED), self._is_healthy)
        self.result_of = self._step
        self.event_callbacks.append(self._follow_the_nodes)
        self._balance()

    def finish(self, call: Call) -> None:
        if call.phase == AFTER:
            try:
                self._step(call)
            except Refused:
                self.fail(AFTER)
        super().finish(call)

    def _step(self, call: Call) -> str:
        values = call.values | ({"gone_at": "2020-01-01T00:00:00Z"} if call.phase == AFTER else {})  # no grace period
        return run_step(self.client, WIPED, Phase(call.phase), values)

    def _is_healthy(self) -> bool:
        if (state := repr(vars(self.linstor))) not in self._health:  # reading every five seconds would take minutes
            self._health[state] = evaluate(read_state(self.client, NAMESPACE)).state is CheckState.PASSING
        return self._health[state]

    def _follow_the_nodes(self) -> None:
        present = {machine.node.name for machine in self.machines() if machine.node}
        for name in sorted(present - self.linstor.nodes.keys()):
            self.linstor.join(name, with_disks=name.startswith(self.pools_with_disks) and self.successors_have_disks)
        for name in [name for name, node in self.linstor.nodes.items() if node.in_kubernetes and name not in present]:
            self.linstor.wipe(name)
            self.linstor.leave(name)
        self.fewest_copies = min(self.fewest_copies, *(len(self.linstor.copies(name)) for name in self.linstor.volumes))

    def _balance(self) -> None:
        self.linstor.balance()
        self.after(SYNC, self.linstor.sync)
        self.after(BALANCING, self._balance)

    def roll(self, seconds: float = 8 * 3600, **changes: str):
        return self.run(seconds, **ENTRY | changes)


def set_policy(linstor: Linstor, policy: str) -> None:
    linstor.policy = policy
    for node in linstor.nodes.values():
        node.policy = policy


def test_every_machine_is_replaced_and_no_volume_loses_its_last_copy(api):
    lab = OnLinstor(api, "cp", "w")
    lab.roll().succeeded()
    assert lab.removed == CP + WORKERS
    assert lab.fewest_copies == 1
    assert {len(api.linstor.copies(name)) for name in api.linstor.volumes} == {2}
    assert lab.urgent == []
    assert {method for method, _, _ in api.requests} == {"GET"}


def test_api_tls_with_replicas_on_the_control_plane_keeps_every_volume(api):
    api.linstor.require_tls()
    for number, name in enumerate(CP):
        api.linstor.nodes[name].pools["data"] = Pool()
        api.linstor.volume(f"on-{name}", name, CP[number - 1])
    lab = OnLinstor(api, "cp", "w")
    lab.pools_with_disks = ("cp", "w")
    lab.roll(waive="last-copy/snapshot/linstor").succeeded()
    assert lab.removed == CP + WORKERS
    assert lab.fewest_copies == 1
    assert {len(api.linstor.copies(name)) for name in api.linstor.volumes} == {2}
    assert lab.urgent == []


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize(
    ("waive", "removed"),
    [
        ("last-copy/snapshot/linstor", []),
        ("storage-setup/apps/data-0", []),
        ("last-copy/snapshot/linstor,storage-setup/apps/data-0", ["w-1"]),
    ],
)
def test_unknown_count_and_unseen_snapshots_hold_a_worker_until_they_are_waived(api, waive, removed):
    api.linstor.require_tls()
    api.linstor.volumes["data-0"].has_class = False
    lab = OnLinstor(api, "w")
    lab.roll(300, waive=waive)
    assert lab.removed == removed


def test_the_same_rollout_without_the_entry_loses_data(api):
    lab = OnLinstor(api, "w")
    lab.checks, lab.hooks = {}, {}
    lab.run().succeeded()
    assert lab.fewest_copies == 0


def test_last_copy_alone_keeps_the_data_if_the_check_wrongly_passes(api):
    lab = OnLinstor(api, "w")
    lab.checks = {}
    lab.roll().succeeded()
    assert lab.fewest_copies == 1


@pytest.mark.parametrize("has_disks", [True, False])
def test_named_machine_that_is_up_to_date_gets_the_steps_and_the_check(api, has_disks):
    lab = OnLinstor(api)
    lab.successors_have_disks = has_disks
    run = replace_machine(lab, "w-2", 3600, **ENTRY)
    assert (lab.removed, run.exit) == (["w-2"], 0 if has_disks else 3)
    assert not has_disks or {len(api.linstor.copies(name)) for name in api.linstor.volumes} == {2}


def test_named_machine_keeps_its_last_copy_if_the_check_wrongly_passes(api):
    lab = OnLinstor(api)
    lab.checks = {}
    api.linstor.volume("single", "w-2")
    replace_machine(lab, "w-2", 300, repairMachines="w-2", **ENTRY)
    assert (lab.removed, bool(lab.runs[-1].logged("last-copy"))) == ([], True)


def test_successor_without_its_pool_stops_the_rollout(api):
    lab = OnLinstor(api, "w")
    lab.successors_have_disks = False
    assert lab.roll().exit == 3
    assert lab.removed == ["w-1"]


def test_default_policy_of_the_workers_is_named_before_the_control_plane_goes(api):
    set_policy(api.linstor, "Retain")
    lab = OnLinstor(api, "cp", "w")
    pages_before_the_first_removal = []
    lab.on_removal("cp-1", lambda: pages_before_the_first_removal.extend(lab.urgent))
    run = lab.roll(600)
    (page,) = pages_before_the_first_removal
    assert "deletionPolicy Retain" in page.text
    assert "[storage-setup]" in page.text
    assert "rollout of Cluster" in run.logged("storage-setup")


def test_default_policy_pages_before_any_worker_goes(api):
    set_policy(api.linstor, "Retain")
    lab = OnLinstor(api, "w")
    lab.roll(900)
    assert lab.grants == []
    assert "storage-setup/linstor/retain" in lab.urgent[0].text


def test_unreachable_controller_holds_every_machine(api):
    api.linstor.get = lambda _path: (503, "")
    lab = OnLinstor(api, "w")
    lab.checks = {}
    lab.roll(900)
    assert lab.grants == []


def planned(lab: Live, entry=WIPED, **changes: str) -> list:
    live = replace(reader(lab), mode=DetectedMode(is_enforcing=True))
    asked = parameters(enforce="true", **ENTRY | {"storage": encode_storage([entry])} | changes)
    live.poller.observer.parameters = asked
    return [
        insight for insight in build_live_plan(preview_run(live, asked)).insights if insight.rule == "storage-setup"
    ]


def waits_before(*machines: str) -> list[str]:
    """Return the impact of the one finding about a setting that holds these machines, if there are any."""
    return [f"A run waits before {', '.join(machines)}."] if machines else []


def test_evacuate_holds_each_worker_whose_machine_lacks_the_hook(api):
    set_policy(api.linstor, "Evacuate")
    lab = Live("w", workers={"w": 4})
    for name in ("w-1", "w-3"):
        lab.machine(name).annotations[PRE_TERMINATE] = ""
        lab.touch(lab.machine(name))
    assert [insight.impact for insight in planned(lab)] == waits_before("w-2", "w-4")


def under_evacuate(api: LinstorApi, lab):
    set_policy(api.linstor, "Evacuate")
    for machine in lab.machines():
        machine.annotations[PRE_TERMINATE] = ""
        lab.touch(machine)
    return lab


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize(("provider", "held"), [("talos", CP), ("talos-community", []), ("kubeadm", [])])
def test_evacuate_holds_a_control_plane_whose_nodes_go_at_once(api, provider, held):
    lab = under_evacuate(api, Live("cp", "w", workers={"w": 4}, provider=provider))
    assert [insight.impact for insight in planned(lab, controlPlaneProvider=provider)] == waits_before(*held)


@pytest.mark.parametrize(("waive", "is_held"), [("", True), ("storage-setup/linstor/control-plane", False)])
def test_evacuate_keeps_every_etcd_member_unless_it_is_waived(api, waive, is_held):
    lab = under_evacuate(api, OnLinstor(api, "cp"))
    lab.roll(300, waive=waive)
    assert (lab.removed == []) is is_held


def test_setting_of_the_last_worker_is_named_before_the_first_goes(api):
    api.linstor.nodes["w-4"].policy = "Retain"
    lab = OnLinstor(api, "w")
    pages_before_the_first_removal = []
    lab.on_removal("w-1", lambda: pages_before_the_first_removal.extend(lab.urgent))
    lab.roll(300)
    (page,) = pages_before_the_first_removal
    assert "[storage-setup]" in page.text


def test_kept_disks_under_sidero_hold_the_machines_with_pools(api):
    set_policy(api.linstor, "Retain")
    insights = planned(Live("cp", "w", workers={"w": 4}), KEPT)
    assert [insight.impact for insight in insights if insight.machine] == waits_before(*WORKERS)


def test_plan_shows_each_warning_once(api):
    insights = planned(Live("cp", "w", workers={"w": 4}))
    assert ["warning: " in insight.cause for insight in insights] == [True, True]


def test_drill_names_a_setting_that_holds_and_passes_despite_warnings(api):
    def row():
        return drill(Live(workers={"w": 4}), **ENTRY)[0]["precondition storage"]

    assert row().result == "good"
    assert row().seen.count("warning: ") == 2
    set_policy(api.linstor, "Retain")
    assert row().result == "bad"
