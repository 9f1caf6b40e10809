"""Keep a held scale-down from removing an available worker instead of an unavailable one."""

from collections.abc import Iterator

from guards.core.gate import commands
from guards.core.gate.machines.accounting import holds_scale_down
from guards.core.gate.machines.health import is_stable
from guards.core.gate.machines.order import living
from guards.core.gate.machines.removals import Removal
from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.verdict import Finding
from guards.core.wording import names


def keeps_the_wrong_worker(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Finding]:
    """Hold a scale-down that would keep an unavailable worker. Cluster API ranks a powered-off Node as healthy."""
    machines = living(poll.snapshot.machines_in(pool))
    if not holds_scale_down(poll.snapshot, pool) or len(machines) <= pool.replicas:
        return
    going = [m for m in removal.machines if is_stable(m, poll)]
    peers = (m for m in machines if m.machine_set == removal.permit.uid and m not in removal.machines)
    if going and (down := [m for m in peers if not is_stable(m, poll)]):
        steps = [commands.mark(poll, down[0].name), *(commands.unmark(poll, m.name) for m in going if m.goes_first)]
        yield Finding(
            "delete-machine",
            f"the scale-down would keep {names(down)}, which is not available. "
            f"To remove {down[0].name} instead: {'; '.join(steps)}",
        )
