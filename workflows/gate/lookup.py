"""Find the pool or the Machine that the operator has named in `gate open`."""

from guards.core.model import Machine, Pool
from guards.core.poll import Poll
from guards.core.wording import join_truncated
from guards.exits import Exit
from guards.shared.text import did_you_mean
from workflows.live.gate import exempt_deployment_names
from workflows.live.insight import cluster_command
from workflows.terminal.problem import CommandError


def find_pool(poll: Poll, name: str) -> Pool:
    """Return the pool given as NAME or KIND/NAME. Raises CommandError if it is unknown, ambiguous or exempt."""
    pools = {f"{pool.kind}/{pool.name}": pool for pool in poll.snapshot.pools}
    matches = [pool for key, pool in pools.items() if name.lower() in (pool.name, key.lower())]
    if len(matches) == 1:
        if matches[0].is_exempt:
            raise exempt_error(poll, str(matches[0]))
        return matches[0]

    deployment = name.lower().removeprefix("machinedeployment/")
    if deployment in exempt_deployment_names(poll.parameters):  # the snapshot omits these
        raise exempt_error(poll, f"MachineDeployment {deployment}")
    how_many = "several pools" if matches else "no pool"
    cause = f"Cluster {poll.snapshot.cluster.name} has {how_many} named {name}"
    raise CommandError(Exit.USAGE, f"{cause}. Next: use --pool with one of {', '.join(pools)}")


def find_machine(poll: Poll, name: str) -> tuple[Machine, Pool]:
    """Return the named Machine and its pool. Raises CommandError if it is unknown or already being removed."""
    snapshot = poll.snapshot
    machines = {}
    for pool in snapshot.pools:
        for machine in snapshot.machines_in_pool(pool):
            machines[machine.name] = (machine, pool)

    advice = f"Next: {cluster_command('status', snapshot)} -o wide"
    if name not in machines:
        cause = f"no pool of Cluster {snapshot.cluster.name} has a Machine {name}"
        if exempt := join_truncated(exempt_deployment_names(poll.parameters)):
            cause += f" (exempt pools need no override: {exempt})"
        cause += did_you_mean(name, machines) or "."
        raise CommandError(Exit.USAGE, f"{cause} {advice}")

    machine, pool = machines[name]
    if machine.is_leaving_etcd or machine.deleting_since is not None:
        raise CommandError(Exit.REFUSED, f"Machine {name} is already being removed and needs no override. {advice}")
    return machine, pool


def exempt_error(poll: Poll, pool: str) -> CommandError:
    status = cluster_command("status", poll.snapshot)
    return CommandError(Exit.REFUSED, f"{pool} is exempt from the gate and needs no override. Next: {status}")
