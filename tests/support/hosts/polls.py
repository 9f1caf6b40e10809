"""Polls at which the worker w-0 has left Server s-0 with a permit, and its successor w-3 waits for a host."""

from dataclasses import replace

from guards.core.freed import DataRisk, FreedHost, HostStage, ServerState
from guards.core.poll import Poll
from guards.shared.messages.remedies import safe_remedy
from guards.shared.storage import Disks, StorageEntry, StorageKind, encode_storage
from guards.shared.values import TalosInstallation
from tests.support.core.builders import NOON, WORKERS
from tests.support.gate.polls import heartbeats, make_poll, record, with_snapshot

ROOK = encode_storage([StorageEntry(StorageKind.ROOK, Disks.WIPED)])
RISK = DataRisk("pool-a", "pool-a has no other copy", (safe_remedy("repair pool-a", "repair"),))
ANSWER = TalosInstallation("10.0.0.1", "s-0", "old", "v1.12.4", boot_time=1000)
RELEASED_SERVER = ServerState(
    accepted=True,
    has_power_management=False,
    has_server_binding=False,
    in_use=False,
    is_clean=False,
    is_wiping=False,
    referring_metal_machines=(),
)


def host(stage: HostStage = HostStage.RELEASED, number: int = 0, **changes) -> FreedHost:
    """Return the host of a worker. Without changes, a run may reboot it."""
    rebootable = FreedHost(
        server_name=f"s-{number}",
        machine_name=f"w-{number}",
        node_name=f"node-w-{number}",
        scope=WORKERS,
        addresses=(ANSWER.address,),
        stage=stage,
        stage_since=NOON,
        installation_id=ANSWER.node_identity,
        left_with_permit=True,
    )
    return replace(rebootable, **changes)


def poll_with(*hosts: FreedHost, run_state=(), silent: str = "", **changes) -> Poll:
    """`silent` names a Machine whose Node has no Lease. Without it, the cluster is not connected."""
    facts = {"w": "new new hostless", "records": [record("w")], "reboot_freed": True, "preconditions": "hosts"}
    freed_hosts = {freed.server_name: freed for freed in hosts}
    poll = make_poll(run_state={"freed_hosts": freed_hosts, **dict(run_state)}, **facts | changes)
    if not silent:
        return poll
    nodes = [machine.node_name for machine in poll.snapshot.machines if machine.name != silent]
    return with_snapshot(poll, heartbeats=heartbeats(*nodes))
