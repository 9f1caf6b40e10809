"""The instructions for deleting a control-plane Machine by hand.

The gate does not hold a manual delete, so the operator must verify that etcd keeps its quorum without the machine.
"""

from guards.core.gate import commands
from guards.core.gate.machines.order import exclude_deleting
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.parameters import Scope
from guards.shared.remedies import Remedy, Risk, Step, safe_remedy
from guards.shared.resources import MACHINES


def manual_delete_remedy(poll: Poll, machine: Machine, condition: str) -> Remedy:
    """Return the steps that delete a control-plane Machine. They keep quorum only if the operator heeds the checks.

    The instruction begins with `condition`, such as "if cp-1 does not recover".
    """
    members = exclude_deleting(poll.snapshot.machines_in_scope(Scope.CONTROL_PLANE))
    peers = [peer for peer in members if peer is not machine]
    # talosctl can reach only the peers that have joined. The output of `etcd members` still lists every member.
    joined = [peer for peer in peers if peer.addresses or peer.node_name]
    if not joined:
        reason = f"{machine.name} is the only control-plane machine"
        if peers:
            reason += " that has joined"
        return safe_remedy(f"{reason}, so do not delete it: etcd's data would go with it")

    health = "that all other members are healthy and have one leader"
    majority = "check that they are a majority of the members, so that etcd keeps its quorum"
    if any(pool.provider.startswith("talos") for pool in poll.snapshot.pools_in_scope(Scope.CONTROL_PLANE)):
        etcd = commands.talosctl(joined, "etcd")
        checks = (Step(f"{condition}, check {health}", f"{etcd} status"), Step(majority, f"{etcd} members"))
    else:
        checks = (Step(f"{condition}, check with etcdctl {health}"), Step(majority))

    text = f"delete {machine.name} only if both are true, which skips all checks"
    delete = commands.kubectl(poll, f"delete {MACHINES} {machine.name}")
    return Remedy(text, delete, loss=Risk.QUORUM, first=checks)
