"""The rules of a run that names its pools with `--pool`: whether the names are valid, and what the run leaves.

`Parameters` narrows the scope to the named pools, and `Poll.pools` omits the other worker pools of that scope. The gate
then treats those like any pool outside the scope. `guards.core.requests.left_pools` keeps them from automatic runs.
"""

from collections.abc import Iterator

from guards.core.gate.machines.outdated import outdated_machines_in
from guards.core.gate.machines.prediction import predict_removals
from guards.core.gate.machines.versions import awaits_topology_version
from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.core.wording.phrases import join_truncated
from guards.parameters import scope_of_pool_name
from guards.shared.canary import pool_key
from guards.shared.messages.remedies import inspection_remedy, new_run_remedy
from guards.shared.messages.text import did_you_mean

_MAX_LISTED_POOLS = 20


def check_pool_names(poll: Poll) -> Iterator[Finding]:
    """Refuse `--pool` in watch mode, and each name that does not stand for exactly one gated pool."""
    if not poll.parameters.pools:
        return
    subject = f"Cluster {poll.snapshot.cluster.name}"
    if not poll.parameters.enforce:
        text = "is in watch mode, and only the gate can hold the pools that a run does not name"
        yield Finding("pool", text, subject=subject, remedies=(commands.TURN_ON_THE_GATE,))
        return

    for name in poll.parameters.pools:
        if text := _why_invalid(poll, name):
            remedy = inspection_remedy("see the pools", commands.cli(poll, "status"))
            yield Finding("pool", text, subject=subject, remedies=(remedy,))


def _why_invalid(poll: Poll, name: str) -> str:
    if pool_key(scope_of_pool_name(name), name) in poll.parameters.exempt:
        return f"exempts the pool {name}, which therefore rolls out without a run"
    matches = [pool for pool in poll.snapshot.pools if name in pool.selectors]
    if len(matches) > 1:
        return f"has several pools that {name} could mean: {join_truncated(map(str, matches))}"
    if matches:
        return ""

    hint = did_you_mean(name, [selector for pool in poll.snapshot.pools for selector in pool.selectors])
    pools = join_truncated(map(_describe_names, poll.snapshot.pools), most=_MAX_LISTED_POOLS)
    return f"has no gated pool {name}{hint}; its pools are {pools or 'missing'}"


def _describe_names(pool: Pool) -> str:
    name = pool.selectors[0]
    return name if name == pool.name else f"{name} ({pool})"


def find_awaited_upgrade(poll: Poll) -> Finding | None:
    """Ask for another run if a ClusterClass upgrades the run's pools only after one that it leaves out."""
    snapshot = poll.snapshot
    topology = snapshot.cluster.topology
    waiting = [pool for pool in poll.pools if awaits_topology_version(snapshot, pool)]
    others = [pool for pool in poll.pools if pool not in waiting]
    if not topology or not waiting or any(outdated_machines_in(snapshot, pool) for pool in others):
        return None

    for pool in poll.unnamed_pools:
        has_old_version = any(machine.version != topology.version for machine in snapshot.machines_in_pool(pool))
        if pool.is_topology_managed and pool.version == topology.version and has_old_version:
            text = f"the topology controller upgrades {pool} first"
            remedy = new_run_remedy(commands.submit_for_pool(poll, pool))
            return Finding("new-run", text, subject=waiting[0].reference, remedies=(remedy,))
    return None


def describe_pools_left(poll: Poll) -> Iterator[Finding]:
    """Yield the finding that names the pools which stay held, with the run for them."""
    if left := pools_left(poll):
        names = join_truncated((_describe_left(poll, pool) for pool in left), most=_MAX_LISTED_POOLS)
        remedy = new_run_remedy(commands.submit_everything(poll), text="roll out the rest")
        yield Finding("", f"still held: {names}", remedies=(remedy,))


def pools_left(poll: Poll) -> list[Pool]:
    """Return the pools with a pending change that the run does not name, or leaves to a person."""
    named_out = [pool for pool in poll.snapshot.pools if poll.parameters.pools and not poll.covers(pool)]
    others = named_out or poll.unnamed_pools
    return [pool for pool in others if not pool.is_exempt and _is_pending(poll, pool)]


def _is_pending(poll: Poll, pool: Pool) -> bool:
    return bool(
        outdated_machines_in(poll.snapshot, pool) or predict_removals(poll, pool) or pool.pending_upgrade_message
    )


def _describe_left(poll: Poll, pool: Pool) -> str:
    count = len(outdated_machines_in(poll.snapshot, pool))
    return f"{pool} ({count} outdated)" if count else str(pool)
