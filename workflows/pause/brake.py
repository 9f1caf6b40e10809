"""What `brake` asks, does and prints."""

from collections.abc import Callable, Iterator

from guards.core.gate.machines.pauses import is_rolling, pools_not_fully_paused
from guards.core.model import Pool, Snapshot
from guards.core.poll import Poll
from guards.exits import Exit
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.adapter import DeleteGate
from guards.kube.ports import ManagementCluster
from guards.shared.messages.remedies import safe_remedy
from workflows.live.gate import exempt_deployment_names
from workflows.live.next_run import cluster_command
from workflows.pause.pause import pause_pools
from workflows.terminal.confirm import print_and_confirm
from workflows.terminal.console import print_message
from workflows.terminal.problem import CommandError
from workflows.terminal.program import with_invoked_name


def brake_rollout(client: ManagementCluster, poll: Poll, echo: Callable[[str], object], *, yes: bool) -> None:
    """Pause the pools that are rolling out, once the operator agrees. Raises CommandError if a pause fails."""
    snapshot = poll.snapshot
    pools = pools_not_fully_paused(snapshot)
    exempt = exempt_deployment_names(poll.parameters)
    for name in exempt:
        print_message(f"warning: MachineDeployment {name} is exempt, so it is not paused")
    if snapshot.control_plane_kind_error:
        print_message(f"warning: the control plane is not paused: {snapshot.control_plane_kind_error}")

    if not pools:
        noun = "MachineDeployment" if snapshot.control_plane_kind_error else "pool"
        every = "every other" if exempt else "every"
        echo(f"{snapshot.cluster.name}: nothing to pause; {every} {noun} is idle or already paused")
        return

    print_and_confirm(_brake_prompt(snapshot, pools), yes)
    failures = pause_pools(client, snapshot, pools, echo)
    if failures:
        cause = "\n".join(["the rollout is only partly paused, so machines may still be replaced", *failures])
        raise CommandError(Exit.REFUSED, cause, safe_remedy("try again", cluster_command("brake", snapshot)))
    release_command = with_invoked_name(cluster_command("release", snapshot))
    echo(f"Paused. No replacement is created until you run:\n  {release_command}")


def _brake_prompt(snapshot: Snapshot, pools: tuple[Pool, ...]) -> str:
    lines = [f"pause {pool}" for pool in pools]
    lines += [f"skip {pool}: it is not rolling out" for pool in snapshot.pools if not is_rolling(snapshot, pool)]
    lines += ongoing_work_warnings(snapshot, pools)
    return "\n".join(lines)


def ongoing_work_warnings(snapshot: Snapshot, pools: tuple[Pool, ...]) -> Iterator[str]:
    """Yield a warning for each deletion or in-place update in progress that a pause does not fully stop."""
    for pool in pools:
        adapter = registry.adapter_for_provider(pool.provider)
        # Such a provider deletes the Machine first, and removes its etcd member only after the drain.
        deletes_first = adapter is not None and isinstance(adapter.gate, DeleteGate)
        for machine in snapshot.machines_in_pool(pool):
            name = machine.name
            if machine.deleting_since is not None and deletes_first:
                yield f"{name} is still drained; unless it has left etcd already, its deletion waits until release"
            elif machine.deleting_since is not None:
                yield f"pausing does not stop the deletion of {name}"
            elif machine.in_place_update_message:
                yield f"the in-place update of {name} is paused too; a running installation or reboot continues"
