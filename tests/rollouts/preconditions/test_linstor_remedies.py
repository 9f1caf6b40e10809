"""An operator does what a run prints about LINSTOR, and nothing else. The rollout must then finish with all data."""

import re
from collections.abc import Callable, Iterator
from contextlib import closing, nullcontext

import pytest

from guards.checks.linstor.controller import EVACUATION_ACTION
from guards.checks.linstor.health import evaluate
from guards.checks.linstor.reading import read_state
from guards.checks.outcome import CheckState
from guards.checks.session import WorkloadCluster
from guards.storage.copies import copies_of
from tests.rollouts.preconditions.test_linstor import OnLinstor, set_policy, under_evacuate
from tests.support.rollouts.harness import CP
from tests.support.storage.linstor import NAMESPACE, PRE_TERMINATE, Linstor, diskless
from tests.support.storage.linstor_api import KEPT, LinstorApi

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]

WORKERS = ["w-1", "w-2"]
VOLUME = r"LINSTOR volume apps/([-\w]+)"


@pytest.fixture
def api(monkeypatch: pytest.MonkeyPatch) -> Iterator[LinstorApi]:
    """Two workers that share a volume, and a third storage pool on the last control-plane Node."""
    linstor = Linstor(*WORKERS)
    for name in CP:
        linstor.join(name, with_disks=name == "cp-3")
    linstor.volume("data", *WORKERS)
    with closing(LinstorApi(linstor)) as server, closing(server.client()) as client:
        monkeypatch.setattr(WorkloadCluster, "session", lambda *_: nullcontext(client))
        server.reader = client
        yield server


class Operated(OnLinstor):
    """Here Piraeus also evacuates, balancing also trims, and the CSI driver keeps creating volumes."""

    may_be_missing = ()

    def __init__(self, api: LinstorApi, pool: str) -> None:
        super().__init__(api, pool, workers=len(WORKERS))
        self.pools_with_disks = ("w", "cp")
        self._evacuate()

    def _evacuate(self) -> None:
        """Remove the hook of a deleting Machine once its Node is empty, or has another policy."""
        for machine in self.machines():
            if machine.deleted and PRE_TERMINATE in machine.annotations:
                node = self.linstor.nodes.get(machine.name)
                if node is None or node.policy != "Evacuate" or self.linstor.evacuate(machine.name):
                    del machine.annotations[PRE_TERMINATE]
                    self.touch(machine)
                self.linstor.sync()
        self.after(20, self._evacuate)

    def _balance(self) -> None:
        self.linstor.provision()
        self.linstor.trim()
        self.linstor.balance()
        self.after(30, self.linstor.sync)
        self.after(120, self._balance)

    def outcome(self):
        return evaluate(read_state(self.client, NAMESPACE), self.may_be_missing)

    def _is_healthy(self) -> bool:
        if (state := repr((vars(self.linstor), self.may_be_missing))) not in self._health:
            self._health[state] = self.outcome().state is CheckState.PASSING
        return self._health[state]

    def follow(self, text: str) -> None:
        """Carry out every instruction in the text that loses nothing."""
        self._change_volumes(text)
        self._change_piraeus(text)

    def _change_volumes(self, text: str) -> None:
        linstor, volumes = self.linstor, self.linstor.volumes
        for name, count in re.findall(rf"recreate the StorageClass of {VOLUME}.*?placementCount (\d)", text):
            volumes[name].has_class, volumes[name].parameters = True, {"placementCount": count}
        for name, count in re.findall(r"resource-group modify sc-(\S+) --place-count (\d)", text):
            volumes[name].place_count = int(count)
        for name, key in re.findall(r"resource-definition set-property pvc-(\S+) (\w+) true", text):
            volumes[name].props[key] = "true"
        for name in re.findall(rf"remove that property from the LinstorCluster and the StorageClass of {VOLUME}", text):
            volumes[name].group_props.clear()
        for name, key, value in re.findall(rf"annotate the PersistentVolume of {VOLUME} with (\S+)=(\w+)", text):
            volumes[name].annotations[key] = value
        for name in re.findall(rf"move the data of {VOLUME} to a class with DRBD and several replicas", text):
            linstor.volume(name, "w-2", "cp-3")
        for name, snapshot in re.findall(r"back up snapshot pvc-(\S+)/(\w+), and then delete it", text):
            volumes[name].snapshots.pop(snapshot, None)

    def _change_piraeus(self, text: str) -> None:
        linstor = self.linstor
        for policy in re.findall(r"set deletionPolicy: (\w+)", text):
            set_policy(linstor, policy)
        for name in re.findall(r"list (\w+) under storagePools .*? with source.hostDevices", text):
            for node in linstor.nodes.values():
                if pool := node.pools.get(name):
                    pool.declared = pool.has_devices = True
        if "set its CLUSTER_API_KUBECONFIG" in text:
            for machine in self.machines():
                machine.annotations[PRE_TERMINATE] = ""
                self.touch(machine)


def single_replica(linstor: Linstor) -> None:
    linstor.volume("db", "w-1", parameters={})


def manual_placement(linstor: Linstor) -> None:
    linstor.volume("db", "w-1", "w-2", place_count=0, parameters={"nodeList": "w-1 w-2"})


def no_balancing(linstor: Linstor) -> None:
    linstor.volume("db", "w-1", "w-2", group_props={"BalanceResourcesEnabled": "false"})


def no_drbd(linstor: Linstor) -> None:
    linstor.volume("db", "w-1", drbd=False)


def last_snapshot(linstor: Linstor) -> None:
    linstor.volume("db", "w-1", "w-2", snapshots={"nightly": ["w-1"]})


def default_policy(linstor: Linstor) -> None:
    set_policy(linstor, "Retain")


def pool_without_devices(linstor: Linstor) -> None:
    linstor.nodes["w-1"].pools["data"].has_devices = False


def evacuation_without_hooks(linstor: Linstor) -> None:
    set_policy(linstor, "Evacuate")


def deleted_by_evacuation(linstor: Linstor) -> None:
    linstor.volume("db", "w-1", "w-2", group_props={f"Aux/{EVACUATION_ACTION}": "Delete"})


def no_target(linstor: Linstor) -> None:
    linstor.volume("db", *WORKERS, "cp-3")


def nothing(_linstor: Linstor) -> None:
    pass


def follow_to_the_end(lab: Operated, expected: list[str], waive: str = "") -> None:
    def read_the_pages() -> None:
        assert lab.removed == [], "nothing was held"
        lab.follow(" ".join(page.text for page in lab.urgent))

    lab.after(90, read_the_pages)
    lab.roll(3600, pollInterval="2m", waive=waive).succeeded()
    assert lab.removed == expected
    assert lab.fewest_copies >= 1
    assert min(len(lab.linstor.copies(name)) for name in lab.linstor.volumes) >= 2


@pytest.mark.parametrize(
    ("prepare", "has_tls"),
    [
        *((each, False) for each in (single_replica, manual_placement, no_balancing)),
        (single_replica, True),
        *(pytest.param(each, True, marks=pytest.mark.deep) for each in (manual_placement, no_balancing)),
        *((each, False) for each in (no_drbd, last_snapshot, default_policy, pool_without_devices)),
        (evacuation_without_hooks, False),
    ],
)
def test_printed_remedy_leads_to_a_finished_rollout(api, prepare: Callable[[Linstor], None], has_tls):
    prepare(api.linstor)
    if has_tls:
        api.linstor.require_tls()
    follow_to_the_end(Operated(api, "w"), WORKERS, waive="last-copy/snapshot/linstor")


@pytest.mark.parametrize(
    ("prepare", "pool"), [(deleted_by_evacuation, "w"), (no_target, "w"), (no_drbd, "w"), (nothing, "cp")]
)
def test_printed_remedy_for_an_evacuation_leads_to_a_finished_rollout(api, prepare, pool):
    prepare(api.linstor)
    follow_to_the_end(under_evacuate(api, Operated(api, pool)), WORKERS if pool == "w" else CP)


@pytest.mark.parametrize(("remedy", "is_attached"), [("delete", False), ("waive", True)])
def test_check_shows_the_way_after_a_waived_volume_is_lost(api, remedy, is_attached):
    cache = api.linstor.volume("cache", "w-1")
    if is_attached:
        cache.replicas["cp-2"] = diskless()
    lab = Operated(api, "w")

    def read_the_check() -> None:
        assert lab.removed == ["w-1"]
        message = lab.outcome().message
        if remedy == "waive":
            (pattern,) = re.findall(r"add storage-setup/linstor/missing/(\S+) to", message)
            lab.may_be_missing = (pattern,)
        elif "delete its claim and its PersistentVolume" in message:
            del api.linstor.volumes["cache"]

    lab.after(480, read_the_check)
    lab.roll(3600, pollInterval="2m", waive="last-copy/apps/cache").succeeded()
    assert lab.removed == WORKERS


@pytest.mark.parametrize("prepare", [no_target, lambda linstor: linstor.fail("w-1")], ids=["no target", "offline"])
def test_policy_that_is_advised_for_kept_disks_does_not_hold_again(api: LinstorApi, prepare):
    def setup_holds():
        holds = [hold for hold in copies_of(KEPT, api.reader).node_holds if hold.rule == "storage-setup"]
        return [hold for hold in holds if not (hold.exempting_annotation or hold.only_if_node_deleted_early)]

    set_policy(api.linstor, "Evacuate")
    prepare(api.linstor)
    (policy,) = set(re.findall(r"set deletionPolicy: (\w+)", str([hold.remedies for hold in setup_holds()])))
    set_policy(api.linstor, policy)
    assert setup_holds() == []
