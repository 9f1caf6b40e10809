"""Random scenarios with a stuck machine that may need remediation, and faults that can make remediation unsafe."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import cache
from random import Random

from hypothesis import strategies as st

from guards.core.evidence import NoAnswerReason
from guards.exits import Exit
from guards.simulator import LAB, SimulatedTalos, Simulation, etcd_faults, faults
from guards.simulator.records import RebootFault
from guards.simulator.timing import NEVER
from tests.rollouts.oracle.evidence import Piece, everything
from tests.rollouts.oracle.judge import Judge
from tests.rollouts.oracle.processes import Pause, Run, Stage, play
from tests.support.simulator import clocks, extra_faults, gaps, lags

IMPATIENT = {"stuckAfter": "3m", "controlPlaneTimeout": "12m", "workersTimeout": "12m", "acknowledge": "true"}
"""Run parameters with short timeouts, for machines that boot in seconds."""
CONTROL_PLANE, WORKERS = "homelab-cp", "homelab-workers"

TROUBLES: dict[str, Callable[[Simulation, str], None]] = {
    "loses power": faults.cut_power,
    "hangs": extra_faults.hang,
    "is back": extra_faults.recover,
    "is deleted by a person": faults.delete,
    "is silent": lambda world, name: faults.fail_talos_api(world, name, NoAnswerReason.UNREACHABLE),
    "speaks again": lambda world, name: faults.fail_talos_api(world, name, None),
    "refuses reboots": lambda world, name: faults.set_reboot_fault(world, name, RebootFault.REFUSED),
    "ignores reboots": lambda world, name: faults.set_reboot_fault(world, name, RebootFault.IGNORED),
    "reboots without an answer": lambda world, name: faults.set_reboot_fault(world, name, RebootFault.LOST_AFTER),
    "has no address": lambda world, name: gaps.lose(world, faults.get_machine(world, name), gaps.ADDRESSES),
    "sets its clock forth": lambda world, name: clocks.step_machine(world, name, 7200),
    "sets its clock back": lambda world, name: clocks.step_machine(world, name, -7200),
    "is looked at late": lambda world, name: lags.hold_back(world, faults.get_machine(world, name), 50),
    "is paused": lambda world, name: faults.pause(world, "Machine", name),
    "stops its etcd": etcd_faults.stop_etcd,
    "leaves a dead voter under its name": etcd_faults.add_stale_member,
    "has a member of another name": lambda world, name: extra_faults.rename_member(world, name, "somebody"),
    "becomes a learner": etcd_faults.demote_to_learner,
    "has an unstarted member": extra_faults.unstart,
    "tells another member list": lambda world, name: etcd_faults.omit_from_member_list(
        world, name, f"{CONTROL_PLANE}-2"
    ),
}
"""Faults that affect one machine, keyed by the description that a failing example prints."""

CLUSTER_TROUBLES: dict[str, Callable[[Simulation], None]] = {
    "the server's clock goes forth": lambda world: clocks.step_server(world, 5000),
    "the server's clock goes back": lambda world: clocks.step_server(world, -5000),
    "the management API is away": lambda world: faults.cut_management_api(world, 60),
    "the workload API is away": faults.cut_workload_api,
    "the workload API is back": lambda world: lags.restore_one_by_one(world, Random(0), 50),
    "another API version is served": lambda world: world.serve_capi_version(
        "v1beta1" if world.capi_version == "v1beta2" else "v1beta2"
    ),
}


@dataclass(frozen=True)
class Scene:
    """A remediation scenario in which new machine number `stuck` (from 1) never finishes the startup phase `step`."""

    pool: str
    control_planes: int
    workers: int
    stuck: int
    step: str
    broken: bool
    """Whether the machine stays stuck after a reboot."""
    named: bool
    """Whether replacement servers keep their host names while the Talos provider's etcd audit is late, so that a dead
    etcd voter can share a live machine's name.
    """
    allowed: int
    troubles: tuple[tuple[int, str, int], ...] = ()
    """Scheduled faults as (second, description, machine index in creation order). Cluster-wide faults use index 0."""
    kills: tuple[int, ...] = ()
    """The numbers of the simulator events or API writes at which the step's process is killed."""
    again: bool = False
    """Whether a second run is started after the first one fails."""

    def play(self, missing: Piece | None = None, since: float = 0, pause: Pause | None = None) -> tuple[Judge, Run]:
        """Run the scenario with remediation enabled, and return the safety oracle and the run's result.

        Optionally hide the API data `missing` from second `since` on, or freeze the process as `pause` describes.
        """
        simulation = Simulation(
            seed=1, timings=LAB, remediator=True, control_planes=self.control_planes, workers={WORKERS: self.workers}
        )
        simulation.servers.keeps_hostnames, simulation.etcd.removes_stale_members = self.named, not self.named
        simulation.change_pool_spec(self.pool, config="next")
        name = f"{self.pool}-{simulation.pool(self.pool).replicas + self.stuck}"
        simulation.plan(name, **{self.step: NEVER})
        if self.broken:
            simulation.broken_machine_names.add(name)
        for second, what, which in self.troubles:
            simulation.at(second, lambda what=what, which=which: _happen(simulation, what, self.pool, which))
        judge = Judge(simulation, self.allowed)
        settings = IMPATIENT | {"maxRemediations": str(self.allowed), "remediate": "reboot-delete"}
        talos = SimulatedTalos(simulation)
        shown = missing.taken_from(simulation, since) if missing else everything
        run = play(Stage(simulation, talos, "first", judge, self.kills, shown, pause=pause), settings)
        if self.again and run.exit != Exit.DONE:
            run = play(Stage(simulation, talos, "second", judge, (), shown), settings)
        return judge, run


@cache
def undisturbed(scene: Scene) -> tuple[Judge, Run]:
    """Return the cached result of running the scenario with no API data hidden and no process freeze."""
    return scene.play()


def _happen(simulation: Simulation, what: str, pool: str, which: int) -> None:
    """Inject a fault, or skip it if it does not apply to the machine's current state."""
    if what in CLUSTER_TROUBLES:
        CLUSTER_TROUBLES[what](simulation)
        return
    machines = simulation.machines(simulation.pool(pool))
    if machines:
        try:
            TROUBLES[what](simulation, machines[which % len(machines)].name)
        except AssertionError:
            return


machine_troubles = st.tuples(st.integers(1, 900), st.sampled_from(sorted(TROUBLES)), st.integers(0, 4))
cluster_troubles = st.tuples(st.integers(1, 900), st.sampled_from(sorted(CLUSTER_TROUBLES)), st.just(0))
scenes = st.builds(
    Scene,
    pool=st.sampled_from([CONTROL_PLANE, WORKERS]),
    control_planes=st.sampled_from([3, 5]),
    workers=st.integers(2, 4),
    stuck=st.integers(1, 3),
    step=st.sampled_from(["boot", "ready"]),
    broken=st.booleans(),
    named=st.booleans(),
    allowed=st.integers(1, 3),
    troubles=st.lists(machine_troubles | cluster_troubles, max_size=5).map(tuple),
    kills=st.lists(st.integers(1, 400), max_size=2).map(tuple),
    again=st.booleans(),
)
