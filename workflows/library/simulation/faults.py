"""The faults that a test can ask for, and their injection into the simulator.

A fault is first *armed*: it waits for its trigger, such as the removal of a machine. A fault with a delay is then
*scheduled*, and finally it is *injected*. Until then it counts as *unused*, so that `simulate` can warn about a fault
that never happened.

A test names the machines that exist at the start, the *original* ones. A fault reaches a successor through its host.
"""

import math
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass
from datetime import timedelta
from functools import partial
from typing import Literal

from guards.shared.check_specs import Check
from guards.shared.messages.text import short_repr
from guards.simulator import faults
from guards.simulator.records import MachineRecord
from guards.simulator.simulation import Simulation
from guards.simulator.timing import NEVER
from guards.simulator.workloads import DAEMON_SET, SimulatedWorkloads
from workflows.library.errors import RunError
from workflows.library.simulation.arguments import require_duration, require_known, select_checks


@dataclass(frozen=True)
class Fault:
    """Something that goes wrong in `simulate`. Create one with the methods below.

    A machine is one of those at the start: `POOL-1`, `POOL-2` and so on. `at` counts from the start of the run or, with
    `after`, from the removal of that machine.
    """

    _kind: Literal["never_boots", "power_off", "failing_check", "broken_daemon_set"]
    _target: str  # the name of a machine, a check or the DaemonSet, depending on the kind
    _at: timedelta = timedelta(0)
    _after: str | None = None
    _lasting: timedelta | None = None

    @classmethod
    def never_boots(cls, successor_of: str) -> Fault:
        """The machine that replaces this one never boots."""
        return cls("never_boots", successor_of)

    @classmethod
    def broken_daemon_set(cls) -> Fault:
        """Every new Node is Ready, but the pod of the DaemonSet `simulated/node-driver` crashes on it."""
        return cls("broken_daemon_set", DAEMON_SET)

    @classmethod
    def power_off(cls, machine: str, *, at: str | timedelta = "0s", after: str | None = None) -> Fault:
        """The host of this machine is switched off for good, so no successor boots on it either."""
        return cls("power_off", machine, require_duration("at", at), after)

    @classmethod
    def failing_check(
        cls, name: str, *, at: str | timedelta = "0s", after: str | None = None, lasting: str | timedelta | None = None
    ) -> Fault:
        """A check fails, by default forever. A name such as `storage-rook` means all checks of that `storage` entry."""
        duration = None if lasting is None else require_duration("lasting", lasting)
        return cls("failing_check", name, require_duration("at", at), after, duration)


class FaultInjector:
    """Applies the faults to a simulation, and knows which checks fail."""

    def __init__(self, world: Simulation, checks: Collection[Check], requested: Iterable[Fault]) -> None:
        self._world = world
        self._checks = checks
        self._original_machines = {machine.name: machine for machine in world.machines()}
        self._host_by_machine = {machine.name: machine.server_address for machine in world.machines()}
        self._failing_until: dict[Check, float] = {}  # the second at which each failed check passes again
        self._unused_faults: list[Fault] = []
        self._has_run_ended = False
        self._machines_at_first_power_off: list[MachineRecord] = []  # those that had not been removed by then
        self.workloads = SimulatedWorkloads(world)
        self.last_fault_second = 0.0  # when the last of the scheduled faults begins or ends

        if isinstance(requested, Fault):
            raise RunError("faults is one Fault, expected a list. Next: put it in brackets")
        for fault in requested:
            self._validate(fault)
            self._unused_faults.append(fault)
            self._arm(fault)

    def is_check_failing(self, check: Check) -> bool:
        return self.has_check_failed(check) and self._world.engine.elapsed_seconds < self._failing_until[check]

    def has_check_failed(self, check: Check) -> bool:
        """Return whether a fault has made the check fail at any time."""
        return check in self._failing_until

    def list_removed_after_power_off(self) -> list[str]:
        """Return the names of the machines that existed at the first power loss, and were deleted after it."""
        return [machine.name for machine in self._machines_at_first_power_off if machine.deleted]

    def describe_unused_faults(self) -> list[str]:
        return [f"fault {fault._kind} {fault._target}" for fault in self._unused_faults]

    def cancel_unused_faults(self) -> None:
        """Cancel the faults that have not happened by the end of the run.

        `never_boots` stays armed: without the gate, Cluster API goes on after the run, and the successor must fail.
        """
        self._has_run_ended = True

    def _validate(self, fault: Fault) -> None:
        if not isinstance(fault, Fault):
            raise RunError(f"a fault is {short_repr(fault)}, expected one such as Fault.power_off(MACHINE)")
        if fault._kind == "failing_check":
            select_checks(fault._target, self._checks)  # raises RunError for an unknown name
        elif fault._kind != "broken_daemon_set":
            require_known("machine", fault._target, self._original_machines)
        if fault._after is not None:
            require_known("machine", fault._after, self._original_machines)

    def _arm(self, fault: Fault) -> None:
        """Make the fault wait for its trigger, or schedule it at once if it has none."""
        if fault._kind == "never_boots":
            self._on_next_occupant(fault._target, previous=fault._target, action=partial(self._inject, fault))
        elif fault._kind == "broken_daemon_set":
            self._world.schedule_when(self.workloads.has_new_node, partial(self._inject, fault))
        elif fault._after:
            leaving = self._original_machines[fault._after]
            self._world.schedule_when(lambda: leaving.deleted is not None, partial(self._schedule, fault))
        else:
            self._schedule(fault)

    def _schedule(self, fault: Fault) -> None:
        """Inject the fault after its delay, which counts from now."""
        time_until_end = fault._at
        if fault._lasting:
            time_until_end += fault._lasting
        end_second = self._world.engine.elapsed_seconds + time_until_end.total_seconds()
        self.last_fault_second = max(self.last_fault_second, end_second)
        if fault._at:
            self._world.engine.after(fault._at.total_seconds(), partial(self._inject, fault))
        else:
            self._inject(fault)

    def _inject(self, fault: Fault) -> None:
        """Apply the fault to the simulation now, unless it has been cancelled."""
        if self._has_run_ended and fault._kind != "never_boots":
            return
        self._unused_faults.remove(fault)

        if fault._kind == "power_off":
            if not self._machines_at_first_power_off:
                remaining = [machine for machine in self._world.machines() if not machine.deleted]
                self._machines_at_first_power_off = remaining
            self._keep_host_off(fault._target)
        elif fault._kind == "failing_check":
            self._fail_checks(fault._target, fault._lasting)
        elif fault._kind == "broken_daemon_set":
            self.workloads.crashes_on_new_nodes = True
        elif fault._kind == "never_boots":
            self._prevent_boot_on_host_of(fault._target)

    def _fail_checks(self, name: str, duration: timedelta | None) -> None:
        """Make the named checks fail for `duration`, or forever. An earlier fault that lasts longer still applies."""
        until = math.inf
        if duration is not None:
            until = self._world.engine.elapsed_seconds + duration.total_seconds()
        for check in select_checks(name, self._checks):
            previous_until = self._failing_until.get(check, until)
            self._failing_until[check] = max(until, previous_until)

    def _prevent_boot_on_host_of(self, original_name: str) -> None:
        """Make the Machine that now occupies this original machine's host hang, even after a reboot."""
        successor = self._machine_on_host_of(original_name)
        if successor:
            self._world.plan(successor.name, boot=NEVER)
            self._world.broken_machine_names.add(successor.name)

    def _keep_host_off(self, original_name: str) -> None:
        """Switch off the host of this original machine, now and whenever another Machine claims it."""
        machine = self._machine_on_host_of(original_name)
        if machine:
            self._switch_off(machine)

        occupant = machine.name if machine else None
        self._on_next_occupant(original_name, previous=occupant, action=partial(self._keep_host_off, original_name))

    def _switch_off(self, machine: MachineRecord) -> None:
        machine.reboot_count += 1  # the simulator drops the pending boot steps of an earlier count
        if machine.node:
            faults.cut_power(self._world, machine.name)
        else:
            machine.booted_at = None

    def _on_next_occupant(self, original_name: str, previous: str | None, action: Callable[[], None]) -> None:
        """Call `action` once a Machine other than `previous` claims the host of this original machine."""

        def is_host_reused() -> bool:
            machine = self._machine_on_host_of(original_name)
            return machine is not None and machine.name != previous

        self._world.schedule_when(is_host_reused, action)

    def _machine_on_host_of(self, original_name: str) -> MachineRecord | None:
        """Return the Machine on the host that this original machine had at the start, or None if that host is free."""
        host = self._host_by_machine[original_name]
        return next((machine for machine in self._world.machines() if machine.server_address == host), None)
