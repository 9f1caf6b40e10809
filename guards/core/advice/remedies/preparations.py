"""What an operator changes in a pool before a run, and the cluster as that run would then find it.

A run can permit only what Cluster API asks for. To get one machine taken, the operator may first have to give it the
`delete-machine` annotation, or to change `replicas`.
"""

from dataclasses import dataclass, replace

from guards.core.advice.diagnoses.new_machines import is_starting
from guards.core.advice.remedies.other_runs import simulate_next_run
from guards.core.gate.machines.accounting import scale_down_needs_permit
from guards.core.gate.machines.health import never_had_a_node
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.removals import holds_no_data
from guards.core.gate.replacements.records import max_open_replacements
from guards.core.model import Machine, Pool
from guards.core.poll import Poll
from guards.core.wording import commands
from guards.core.wording.phrases import join_machine_names
from guards.parameters import Scope
from guards.shared.messages.advised_runs import AdvisedRun
from guards.shared.messages.remedies import Remedy, Risk, Step, new_run_remedy


@dataclass(frozen=True, slots=True)
class Preparation:
    """The changes to one pool."""

    pool: Pool
    marked: tuple[Machine, ...] = ()
    """If there are any, these machines get the annotation, and the pool's others lose it."""
    replica_delta: int = 0
    """-1 makes Cluster API remove a machine. A positive number puts off some of a pending scale-down."""

    @property
    def scales_down(self) -> bool:
        return self.replica_delta < 0

    @property
    def prepared_pool(self) -> Pool:
        names = {machine.name for machine in self.marked}
        marked_first = tuple(sorted(self.pool.removal_order, key=lambda name: name not in names))
        return replace(self.pool, replicas=self.pool.replicas + self.replica_delta, removal_order=marked_first)

    def applied_to(self, poll: Poll) -> Poll:
        snapshot = poll.snapshot
        changed = {
            each.uid: replace(each, has_delete_annotation=each in self.marked) for each in self._to_annotate(poll)
        }
        machines = tuple(changed.get(machine.uid, machine) for machine in snapshot.machines)
        pools = tuple(self.prepared_pool if pool.uid == self.pool.uid else pool for pool in snapshot.pools)
        return replace(poll, snapshot=replace(snapshot, pools=pools, machines=machines))

    def steps(self, poll: Poll, scaling_note: str = "") -> list[Step]:
        """Return the steps. Those of the annotations share one text, because they are one instruction."""
        steps = []
        for machine in self._to_annotate(poll):
            annotate = commands.mark_for_deletion if machine in self.marked else commands.unmark_for_deletion
            steps.append(Step(f"make {join_machine_names(self.marked)} go first", annotate(poll, machine.name)))
        if self.replica_delta > 0:
            scaling_note = " for now, so that Cluster API removes only one machine"
        if self.replica_delta:
            steps.append(Step(f"set replicas of {self.pool} to {self.prepared_pool.replicas} in git{scaling_note}"))
        return steps

    def _to_annotate(self, poll: Poll) -> list[Machine]:
        machines = exclude_deleting(poll.snapshot.machines_in_pool(self.pool)) if self.marked else ()
        return [machine for machine in machines if machine.has_delete_annotation != (machine in self.marked)]


def conditional_run(condition: str, steps: list[Step], text: str, run: AdvisedRun, loss: Risk) -> Remedy:
    """Return the remedy that starts `run` after `steps`. Its first instruction begins with "if `condition`, "."""
    opening = f"if {condition}, " if condition else ""
    if not steps:
        return new_run_remedy(run, text=opening + text, loss=loss)
    worded = [replace(step, text=opening + step.text) if step.text == steps[0].text else step for step in steps]
    return new_run_remedy(run, *worded, text=text, loss=loss)


def count_surplus(poll: Poll, pool: Pool) -> int:
    """Return how many more machines the pool has than replicas. Negative if it has fewer."""
    return len(exclude_deleting(poll.snapshot.machines_in_pool(pool))) - pool.replicas


def machines_awaiting_host(poll: Poll, pool: Pool) -> list[Machine]:
    """Return the machines that wait for a host.

    For each machine that the pool has beyond its replicas, one is left out, because the pool needs one host fewer.
    """
    waiting = []
    for machine in exclude_deleting(poll.snapshot.machines_in_pool(pool)):
        if never_had_a_node(machine) and not machine.awaits_bootstrap_data and not is_starting(poll, machine):
            waiting.append(machine)
    return waiting[max(count_surplus(poll, pool), 0) :]


def may_shrink(poll: Poll, pool: Pool) -> bool:
    """Return whether the operator can safely lower the worker pool's `replicas` by one.

    The API server must admit the change, and the resulting removal must need a permit.
    """
    surplus = count_surplus(poll, pool)
    if pool.scope is not Scope.WORKERS or not pool.replicas or surplus < 0:
        return False
    if surplus and not machines_awaiting_host(poll, pool):
        return False  # a machine has to go anyway
    if scale_down_needs_permit(poll.snapshot, pool):
        return surplus < max_open_replacements(simulate_next_run(poll), Scope.WORKERS)
    # An up-to-date MachineSet that has all the pool's replicas would scale down without a permit.
    return all(machine_set.is_outdated or machine_set.replicas < pool.replicas for machine_set in pool.machine_sets)


def last_worker_warning(poll: Poll, pool: Pool, leaving: Machine) -> str:
    """Return what follows "set replicas" if the scale-down leaves one worker with data, which is outdated. Else ""."""
    machines = exclude_deleting(poll.snapshot.machines_in_pool(pool))
    left = [machine for machine in machines if machine.uid != leaving.uid and not holds_no_data(poll, machine)]
    if len(left) != 1 or not left[0].outdated_reasons:
        return ""
    return f", after which the rollout wipes {left[0].name}, the pool's last worker with data"
