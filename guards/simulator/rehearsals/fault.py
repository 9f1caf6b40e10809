"""The definition of a named fault: a failure injected during a pool's rollout to trigger a rule.

`rehearse` starts a simulated rollout, and calls the fault's `inject` with a `FaultContext`. That object names
the machines that a fault can affect, so that the fault works for any pool. In a pool `w` of three machines:

    first_replaced_name   w-1
    new_machine_name      w-4, its successor
    peer_name             w-3, which is still in service meanwhile

The `hang_` functions are building blocks for faults in which the first new machine hangs. For example,
`hang_followed_by(on_peer(faults.not_ready))` hangs the new machine, and then makes an old one NotReady.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial

from guards.exits import Exit
from guards.simulator import etcd_faults
from guards.simulator.records import PoolRecord
from guards.simulator.simulation import Simulation
from guards.simulator.timing import NEVER
from guards.simulator.world import World

MINUTE = 60.0
MAY_DELETE = {"remediate": "reboot-delete"}
"""The run parameters of a fault in which remediation goes on to delete the machine, or would."""
_HANG_SUMMARY = "a new machine hangs"


@dataclass(frozen=True, slots=True)
class FaultContext:
    """The simulation and pool into which a fault is injected. Machines are replaced oldest first."""

    world: Simulation
    pool: PoolRecord
    stuck_after_seconds: float = 30 * MINUTE

    @property
    def first_replaced_name(self) -> str:
        return f"{self.pool.name}-1"

    @property
    def new_machine_name(self) -> str:
        return first_successor_name(self.pool.name, self.pool.replicas)

    @property
    def peer_name(self) -> str:
        """The original machine that the rollout replaces last. Raises ValueError if the pool has only one."""
        if self.pool.replicas < 2:
            raise ValueError(f"{self.pool.name} has one machine, and this fault needs two")
        return f"{self.pool.name}-{self.pool.replicas}"

    def after_new_node(self, minutes: float, action: Callable[[], object]) -> None:
        """Schedule `action` for `minutes` after the first replacement machine registers its Node."""
        has_node = node_registered_condition(self.world, self.new_machine_name)
        self.world.schedule_when(has_node, lambda: self.world.engine.after(minutes * MINUTE, action))


def first_successor_name(pool: str, replicas: int) -> str:
    """Return the name of the pool's first replacement machine. The initial ones are numbered 1 to `replicas`."""
    return f"{pool}-{replicas + 1}"


@dataclass(frozen=True, slots=True)
class Fault:
    """A named fault that users can inject into a rehearsal."""

    name: str
    summary: str
    expected_exit_code: Exit  # on the example cluster in watch mode
    inject: Callable[[FaultContext], object]  # called after the rollout starts and before the first poll
    rule: str = ""  # the ID of the rule that the fault triggers, as shown in the log
    scope: str = ""  # control-plane or workers; empty for either
    parameters: Mapping[str, str] = field(default_factory=dict)
    """Run parameters that the fault requires. `{newcomer}` stands for the first replacement machine's name."""
    allows_remediation: bool = False  # the run may reboot and delete machines
    follows_hang: bool = False  # a new machine hangs first, and this fault comes on top
    required_replicas: int = 0  # the pool size that the fault needs; 0 for any
    gated_exit_code: Exit | None = None  # under the gate, if that changes it
    needs_watch_mode: bool = False  # the gate leaves no occasion for the rule, so the example runs without it

    @property
    def needs_talos(self) -> bool:
        """True if the fault is about remediation, which uses the Talos API, or about one of the Talos providers."""
        return self.allows_remediation or "controlPlaneProvider" in self.parameters

    @property
    def label(self) -> str:
        """The summary and the rule's ID, without a word about a machine that hangs first."""
        return f"{self.summary} [{self.rule}]" if self.rule else self.summary

    @property
    def description(self) -> str:
        """The label, preceded by the hanging machine if there is one."""
        return f"{_HANG_SUMMARY}; {self.label}" if self.follows_hang else self.label


def node_registered_condition(world: World, name: str) -> Callable[[], bool]:
    """Return a predicate that is true once the named machine has a Node."""

    def has_node() -> bool:
        machine = world.machine(name)
        return machine is not None and machine.node is not None

    return has_node


def joined_etcd_condition(world: World, name: str) -> Callable[[], bool]:
    """Return a predicate that is true once the named machine is an etcd voter or learner."""

    def is_member() -> bool:
        machine = world.machine(name)
        return machine is not None and world.etcd.member_of(machine) is not None

    return is_member


def hang_on_first_boot(world: World, name: str, *, heals: bool) -> None:
    """Make the named machine hang after it registers its Node: it keeps booting and never becomes Ready.

    If `heals` is true, a reboot fixes the machine. Otherwise only a new Machine does. The machine also leaves etcd,
    because an unready Node alone would not make the real provider stall the rollout.
    """
    world.plan(name, settle=NEVER, ready=NEVER)
    world.schedule_when(joined_etcd_condition(world, name), lambda: etcd_faults.leave_etcd(world, name))
    if not heals:
        world.broken_machine_names.add(name)


SecondFault = Callable[[FaultContext], Callable[[], object]]
"""Picks the machine for a second fault while a new machine hangs, and returns the action that injects that fault."""


def hang_until_reboot(context: FaultContext) -> None:
    hang_on_first_boot(context.world, context.new_machine_name, heals=True)


def hang_permanently(context: FaultContext) -> None:
    hang_on_first_boot(context.world, context.new_machine_name, heals=False)


def hang_followed_by(second_fault: SecondFault) -> Callable[[FaultContext], None]:
    """Return a fault in which the new machine hangs, and a second fault follows a minute after its Node appears."""

    def inject(context: FaultContext) -> None:
        hang_until_reboot(context)
        context.after_new_node(minutes=1, action=second_fault(context))

    return inject


def on_new_machine(fault: Callable[..., None], *arguments: object) -> SecondFault:
    """Apply a function of `faults` to the machine that hangs."""
    return lambda context: partial(fault, context.world, context.new_machine_name, *arguments)


def on_peer(fault: Callable[..., None], *arguments: object) -> SecondFault:
    """Apply a function of `faults` or `etcd_faults` to another machine of the pool."""
    return lambda context: partial(fault, context.world, context.peer_name, *arguments)
