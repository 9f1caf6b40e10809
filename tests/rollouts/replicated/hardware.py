"""Inject faults of the hardware. Each stays until its machine is replaced, unless it is a host that can be repaired.

No fault destroys the last copy of a volume or takes the quorum, even if every faulty machine is wiped afterwards.
"""

from collections.abc import Callable
from random import Random

from guards.simulator import etcd_faults, faults
from guards.simulator.records import MachineRecord
from guards.simulator.timing import NEVER
from tests.rollouts.replicated.model.facts import Defect
from tests.rollouts.replicated.recorder import Recorder
from tests.support.simulator import extra_faults


class Hardware:
    """Each kind of fault is a method that returns a description of what it did, or None if it found no target."""

    def __init__(self, recorder: Recorder, later: Callable[[float, Callable[[], str | None]], None]) -> None:
        self._recorder, self._cluster, self._later = recorder, recorder.cluster, later

    def dead_host(self, random: Random) -> str | None:
        """Cut the power of a host that keeps its disks, which may have the only other copy of a volume."""
        return self._strike(self._pick(random, self._spares_quorum), Defect.POWER)

    def dead_host_and_disk(self, random: Random) -> str | None:
        """Let a host die with its disks. With new ones, it can run a successor."""
        return self._strike(self._pick(random, self._is_expendable), Defect.HOST_AND_DISK)

    def host_lost_for_good(self, random: Random) -> str | None:
        """Let a host die for good. Some providers then never finish its deletion."""
        machine = self._pick(random, self._is_expendable)
        if machine and random.random() < 0.4:
            faults.make_deletion_hang(self._cluster, machine.name)
        return self._strike(machine, Defect.LOST)

    def failed_disk(self, random: Random) -> str | None:
        return self._strike(self._pick(random, self._can_lose_its_disk), Defect.DISK)

    def dead_etcd(self, random: Random) -> str | None:
        return self._strike(self._pick(random, self._can_lose_its_member), Defect.ETCD)

    def degraded_machine(self, random: Random) -> str | None:
        return self._strike(self._pick(random, self._is_expendable), Defect.DEGRADED)

    def faulty_successor(self, random: Random) -> str:
        """Let the next new machine fail to boot, or fail as soon as it is Ready, although its spec is good."""
        cluster, known = self._cluster, set(self._recorder.history.states[-1].machines)

        def newcomer() -> MachineRecord | None:
            current = self._recorder.history.states[-1].machines
            return next((each for each in cluster.machines() if each.name in current.keys() - known), None)

        cluster.schedule_when(newcomer, lambda: self._spoil(newcomer(), random))
        return "the next new machine will not work"

    def _spoil(self, machine: MachineRecord, random: Random) -> None:
        def strike() -> str | None:
            suitable = {
                Defect.DEGRADED: self._is_expendable,
                Defect.DISK: self._can_lose_its_disk,
                Defect.ETCD: self._can_lose_its_member,
            }
            defects = [defect for defect, suits in suitable.items() if self._works(machine) and suits(machine)]
            return self._strike(machine, random.choice(defects)) if defects else None

        if random.random() < 0.5:
            self._cluster.plan(machine.name, **{random.choice(("boot", "ready")): NEVER})
            self._cluster.broken_machine_names.add(machine.name)
            self._later(0, lambda: self._strike(machine, Defect.BOOT))
        else:
            self._cluster.schedule_when(lambda: machine.deleted or self._works(machine), lambda: self._later(1, strike))

    def _strike(self, machine: MachineRecord | None, defect: Defect) -> str | None:
        if machine is None:
            return None
        cluster, name = self._cluster, machine.name
        self._recorder.faulted.add(name)
        self._recorder.defects[name] = defect
        if defect in (Defect.POWER, Defect.HOST_AND_DISK, Defect.LOST):
            faults.cut_power(cluster, name)
        if defect is Defect.LOST:
            machine.server_address = ""
        if defect is Defect.DEGRADED:
            extra_faults.pressure(cluster, name)
        if defect is Defect.ETCD:
            etcd_faults.stop_etcd(cluster, name)
        return f"{name} {defect}"

    def _pick(self, random: Random, suits: Callable[[MachineRecord], bool]) -> MachineRecord | None:
        machines = [each for each in self._cluster.machines() if self._works(each) and suits(each)]
        return random.choice(machines) if machines else None

    def _works(self, machine: MachineRecord) -> bool:
        known = self._recorder.history.states[-1].machines.get(machine.name)
        is_sound = known is not None and not (known.faulted or known.updating or known.bad_spec)
        return is_sound and machine.is_serving and machine.has_finished_boot

    def _spares_quorum(self, machine: MachineRecord) -> bool:
        members = self._cluster.machines(machine.pool)
        is_whole = len(members) >= machine.pool.replicas and all(map(self._works, members))
        return machine.pool is not self._cluster.control_plane or is_whole

    def _is_expendable(self, machine: MachineRecord) -> bool:
        state = self._recorder.history.states[-1]
        doomed = {machine.name, *(name for name, each in state.machines.items() if each.faulted or each.bad_spec)}
        return self._spares_quorum(machine) and not state.last_copies(doomed)

    def _can_lose_its_disk(self, machine: MachineRecord) -> bool:
        scenario = self._cluster.scenario
        return scenario.checked and machine.pool.name in scenario.storage_pools and self._is_expendable(machine)

    def _can_lose_its_member(self, machine: MachineRecord) -> bool:
        return machine.pool is self._cluster.control_plane and self._is_expendable(machine)
