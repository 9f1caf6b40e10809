"""An etcd cluster on the workers' disks, which each replacement wipes. A new member needs two minutes to catch up."""

import json
import os
import shutil
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from string import Template

import pytest

from tests.system.nodes import store_hook
from tests.system.nodes.client import EtcdKeys, Gauge, Servers, Writer
from tests.system.nodes.lab import Lab, holds, log, wait_for
from tests.system.nodes.observation import observed

pytestmark = pytest.mark.nodes
MEGABYTES, RATE = 50, "4mbit"
"""The data in the store, and the rate at which a new worker receives from its peers."""
CHECK = {
    "name": "store",
    "stableFor": "10s",
    "objects": {
        "apiVersion": "apps/v1",
        "kind": "DaemonSet",
        "namespace": "default",
        "name": "store",
        "expression": "object.status.numberReady == 3",
    },
}


@dataclass
class Store:
    lab: Lab
    peer_port: str

    def members(self) -> Servers:
        return Servers(lambda: [f"{each}:2379" for each in self.lab.addresses("workers")])

    def ready(self) -> int:
        return self.lab.workload.get("daemonset/store")["status"]["numberReady"]

    def change_workers(self) -> None:
        """Make the change that both tests roll out: new workers limit the incoming traffic of the store's peers."""
        redirect = "tc filter add dev eth0 ingress protocol ip u32 match ip {} {} 0xffff action mirred egress redirect"
        self.lab.change_workers(
            "ip link add slow up type ifb",
            f"tc qdisc add dev slow root tbf rate {RATE} burst 128k latency 300ms",
            "tc qdisc add dev eth0 ingress",
            *(f"{redirect.format(side, self.peer_port)} dev slow" for side in ("sport", "dport")),
        )


@pytest.fixture
def store(lab: Lab) -> Iterator[Store]:
    """Deploy and fill a store. Its port is new, so the limits of an earlier test do not apply to it."""
    store = Store(lab, str(12000 + lab.management.get(lab.workers)["metadata"]["generation"]))
    address = {
        each["metadata"]["name"]: each["status"]["addresses"][0]["address"] for each in lab.workload.get("nodes")
    }
    members = ",".join(f"{name}=http://{address[name]}:{store.peer_port}" for name in lab.machines("workers"))
    template = Template((Path(store_hook.__file__).with_name("store.yaml")).read_text())
    manifest = template.substitute(members=members, peer_port=store.peer_port, image=lab.etcd_image())
    lab.workload("apply", "-f", "-", stdin=manifest)
    lab.workload("label", "nodes", "--overwrite", *lab.machines("workers"), f"store={store.peer_port}")
    wait_for("the store has three members", lambda: store.ready() == 3)
    with closing(EtcdKeys(store.members(), prefix="ballast")) as ballast:
        for index in range(MEGABYTES * 10):
            ballast.put(str(index), os.urandom(50_000).hex())
    rules = [{"apiGroups": [""], "resources": ["nodes", "pods", "configmaps"], "verbs": ["list", "patch"]}]
    (lab.folder / "store-hook").write_text(lab.account("store-hook", rules))
    yield store
    lab.workload("delete", "--cascade=foreground", "-f", "-", stdin=manifest)


def report(writer: Writer, lost: list[str], ready: Gauge) -> None:
    figures = {"writes": len(writer.acknowledged), "lost": len(lost), "longest gap": round(writer.longest_gap(), 1)}
    log(f"figures of the store: {json.dumps(figures | {'fewest members': min(ready.samples)})}")


def caught_up(members: Servers) -> int:
    """Return how many members have the whole ballast."""
    # The keys from "ballast/" to "ballast0".
    query = {"key": "YmFsbGFzdC8=", "range_end": "YmFsbGFzdDA=", "count_only": True, "serializable": True}
    return sum(each.get("count") == str(MEGABYTES * 10) for each in members.answers("/v3/kv/range", query))


def test_rollout_with_a_health_check_and_a_rejoin_hook_loses_no_acknowledged_write(lab: Lab, store: Store) -> None:
    rules = [
        {"apiGroups": ["apps"], "resources": ["daemonsets"], "verbs": ["get", "list"]},
        {"apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "verbs": ["list"]},  # if it is connected
    ]
    lab.management.secret("capi-rollout-kubeconfigs", {f"{lab.name}.{lab.name}": lab.account("checks", rules)})
    lab.management.secret("store-hook", {"kubeconfig": (lab.folder / "store-hook").read_text()})
    shutil.copy(store_hook.__file__, lab.folder)
    hook = {"name": "rejoin", "python": "store_hook.py:rejoin", "with": {"peer_port": store.peer_port}}
    lab.install(checks=[CHECK], hooks={"afterMachine": [hook]})
    before = lab.machines("workers")
    with closing(EtcdKeys(store.members())) as keys, closing(store.members()) as members:
        with observed(lab), Writer(keys) as writer, Gauge(lambda: caught_up(members)) as copies:
            store.change_workers()
            assert lab.shell("capi-rollout submit --scope workers --watch").wait() == 0
        lost = writer.lost()
    report(writer, lost, copies)
    assert before.keys().isdisjoint(lab.machines())
    assert len(writer.acknowledged) > 200
    assert (lost, min(copies.samples), copies.samples[-1]) == ([], 2, 3)


def test_replacing_all_workers_without_the_gate_loses_data_that_is_replicated_on_their_disks(
    lab: Lab, store: Store
) -> None:
    """The hook's repair is still tried as soon as a new Node is Ready, but by then the next worker is leaving."""
    lab.install()
    before, repaired = lab.machines("workers"), set()

    def repair() -> bool:
        new = {each["metadata"]["name"] for each in lab.workload.get("nodes") if holds(each, "Ready")}
        new &= lab.machines("workers").keys() - before.keys()
        for node in new - repaired:
            try:
                store_hook.rejoin.wrapped_function(node, store.peer_port, str(lab.folder / "store-hook"))
            except (OSError, IndexError) as error:  # no quorum, or no member is left
                log(f"{node} cannot join the store: {error!r}")
            else:
                log(f"{node} has joined the store")
                repaired.add(node)
        return len(new) == 3

    assert (
        lab.shell(f"capi-rollout gate open --pool {lab.name}-workers --reason 'roll out without the gate'").wait() == 0
    )
    with closing(EtcdKeys(store.members())) as keys, closing(store.members()) as members:
        with observed(lab), Writer(keys) as writer, Gauge(lambda: caught_up(members)) as copies:
            store.change_workers()
            wait_for("all workers are replaced", repair)
            lab.wait_until_settled()
        lost = writer.lost()
    assert lab.shell("capi-rollout gate close").wait() == 0
    report(writer, lost, copies)
    assert lost
    assert copies.samples[-1] == 0
