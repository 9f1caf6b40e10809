"""Named `rehearse` scenarios, each with its setup and the exit code expected of the run.

A setup function edits the simulated cluster: `world.change_pool_spec` acts as a commit, and `world.at` and
`world.schedule_when` schedule an action for a time or a condition. The summaries name two exceptions to the budget.
G3 tolerates a new control-plane machine that is still starting while the next one is deleted, and G4 an outage of the
workload API.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial

from guards.exits import Exit
from guards.simulator import faults
from guards.simulator.rehearsals import community_faults, roll_faults
from guards.simulator.rehearsals.community_faults import COMMUNITY_PARAMETERS
from guards.simulator.rehearsals.fault import MINUTE, FaultContext
from guards.simulator.simulation import Simulation
from guards.simulator.state import SIDEROLABS
from guards.simulator.volume import Volume
from guards.simulator.world import World

CLUSTER = "homelab"
CONTROL_PLANE = f"{CLUSTER}-cp"
WORKERS = f"{CLUSTER}-workers"
NEW_VERSION = "v1.35.1"


@dataclass(frozen=True, slots=True)
class Scenario:
    """A named simulation. `prepare` sets it up before the first poll, and `parameters` are those of its run."""

    name: str
    summary: str
    expected_exit_code: Exit  # in watch mode
    prepare: Callable[[Simulation], None]
    workers: int = 3
    parameters: Mapping[str, str] = field(default_factory=dict)
    gated_exit_code: Exit | None = None  # under the gate, if that changes it
    needs_watch_mode: bool = False  # the gate leaves nothing to show, so the scenario runs without it

    def simulation(
        self, seed: int = 0, api: str = "v1beta2", *, remediator: bool = False, enforce: bool = False
    ) -> Simulation:
        """Return a new simulation in this scenario's initial state. `api` is Cluster API's API version."""
        simulation = Simulation(
            seed=seed,
            api=api,
            remediator=remediator,
            workers={WORKERS: self.workers},
            cluster=CLUSTER,
            enforce=enforce,
            provider=self.parameters.get("controlPlaneProvider", SIDEROLABS),
        )
        self.prepare(simulation)
        return simulation


def upgrade_all_pools(world: World) -> None:
    """Change the Kubernetes version of the control plane and the workers at once, as a single Git commit would."""
    world.change_pool_spec(CONTROL_PLANE, version=NEW_VERSION)
    world.change_pool_spec(WORKERS, version=NEW_VERSION)


def _upgrade_pools_in_turn(world: World) -> None:
    """Simulate upgrading the control plane and then the workers, strictly one machine at a time.

    Each new control-plane Node becomes Ready before the next old machine is deleted, so two machines are never down
    together, even briefly.
    """
    world.change_pool_spec(CONTROL_PLANE, version=NEW_VERSION)
    for number in range(4, 7):  # the successors of machines 1 to 3
        world.plan(f"{CONTROL_PLANE}-{number}", ready=4.0)

    def control_plane_is_done() -> bool:
        is_up_to_date = all(machine.up_to_date for machine in world.machines(world.control_plane))
        return is_up_to_date and world.count_down_replicas("control-plane") == 0

    world.schedule_when(control_plane_is_done, partial(world.change_pool_spec, WORKERS, version=NEW_VERSION))


def _change_nothing(world: World) -> None:
    pass


def _upgrade_workers(inject: Callable[[FaultContext], None]) -> Callable[[Simulation], None]:
    """Return a setup function that starts an upgrade of the workers, and injects a fault into it."""

    def prepare(world: Simulation) -> None:
        world.change_pool_spec(WORKERS, version=NEW_VERSION)
        inject(FaultContext(world, world.pool(WORKERS)))

    return prepare


def _community_scenario(
    name: str,
    summary: str,
    expected: Exit,
    inject: Callable[[FaultContext], None] | None = None,
    gated: Exit | None = None,
) -> Scenario:
    """Build a scenario for the community Talos provider, in which the control plane's `imageFactory` changes."""

    def prepare(world: Simulation) -> None:
        world.change_pool_spec(CONTROL_PLANE, extension="siderolabs/nvme-cli")
        if inject:
            inject(FaultContext(world, world.control_plane))

    return Scenario(
        name=name,
        summary=f"talos-community: {summary}",
        expected_exit_code=expected,
        prepare=prepare,
        parameters=COMMUNITY_PARAMETERS,
        gated_exit_code=gated,
    )


def _commit_with_surge(world: World) -> None:
    world.change_pool_spec(CONTROL_PLANE, version=NEW_VERSION, max_surge=1)


def _upgrade_with_late_nodes(seconds: float, world: Simulation) -> None:
    """Upgrade the control plane, whose new Nodes become Ready `seconds` after they register."""
    world.change_pool_spec(CONTROL_PLANE, version=NEW_VERSION)
    roll_faults.delay_readiness(seconds, FaultContext(world, world.control_plane))


def _upgrade_with_slow_nodes(world: Simulation) -> None:
    upgrade_all_pools(world)
    for pool in world.pools():
        roll_faults.delay_readiness(12 * MINUTE, FaultContext(world, pool))


def _add_volume(context: FaultContext) -> None:
    context.world.volume = Volume(context.world, context.pool, rebuild_seconds=30 * MINUTE)


def _commit_and_pause(world: World) -> None:
    world.change_pool_spec(WORKERS, config=f"{WORKERS}-2")
    faults.pause(world, "MachineDeployment", WORKERS)


def _pause_and_resume(world: World) -> None:
    world.change_pool_spec(CONTROL_PLANE, version=NEW_VERSION)
    world.at(3 * MINUTE, partial(faults.pause, world, "TalosControlPlane", CONTROL_PLANE))
    world.at(25 * MINUTE, partial(faults.resume, world, "TalosControlPlane", CONTROL_PLANE))


def _commit_twice(world: World) -> None:
    world.change_pool_spec(WORKERS, version=NEW_VERSION)
    world.at(10 * MINUTE, partial(world.change_pool_spec, WORKERS, version="v1.35.2"))


def _commit_and_scale(world: World) -> None:
    world.change_pool_spec(WORKERS, version=NEW_VERSION)
    world.at(10 * MINUTE, partial(world.change_pool_spec, WORKERS, replicas=2))


_SCENARIO_LIST = (
    Scenario(
        name="healthy",
        summary="3 control-plane machines and 3 workers roll one by one",
        expected_exit_code=Exit.DONE,
        prepare=upgrade_all_pools,
    ),
    Scenario(
        name="one-by-one",
        summary="a commit for the control plane, then one for the workers",
        expected_exit_code=Exit.DONE,
        prepare=_upgrade_pools_in_turn,
        needs_watch_mode=True,
    ),
    Scenario(
        name="thirteen",
        summary="3 control-plane machines and 10 workers roll one by one",
        expected_exit_code=Exit.DONE,
        prepare=upgrade_all_pools,
        workers=10,
    ),
    Scenario(name="converged", summary="nothing to do", expected_exit_code=Exit.DONE, prepare=_change_nothing),
    Scenario(
        name="late-nodes",
        summary="Nodes are Ready 55 s late: G3 allows the overlap",
        expected_exit_code=Exit.DONE,
        prepare=partial(_upgrade_with_late_nodes, 55.0),
        needs_watch_mode=True,
    ),
    Scenario(
        name="too-late-nodes",
        summary="Nodes are Ready 5 min late: without the gate, two are down",
        expected_exit_code=Exit.REFUSED,
        prepare=partial(_upgrade_with_late_nodes, 5 * MINUTE),
        gated_exit_code=Exit.DONE,
    ),
    Scenario(
        name="slow-nodes",
        summary="a Kubernetes upgrade; each new Node takes 12 min to be Ready",
        expected_exit_code=Exit.REFUSED,
        prepare=_upgrade_with_slow_nodes,
        gated_exit_code=Exit.DONE,
    ),
    Scenario(
        name="storage-rebuild",
        summary="a volume takes 30 min to rebuild; the gate waits for its health check",
        expected_exit_code=Exit.DONE,
        prepare=_upgrade_workers(_add_volume),
    ),
    Scenario(
        name="second-failure",
        summary="another worker dies while one is being replaced",
        expected_exit_code=Exit.REFUSED,
        prepare=_upgrade_workers(roll_faults.power_off_peer),
    ),
    Scenario(
        name="stuck",
        summary="a new worker never boots: no progress for workersTimeout",
        expected_exit_code=Exit.TIMED_OUT,
        prepare=_upgrade_workers(roll_faults.prevent_boot),
    ),
    Scenario(
        name="stuck-drain",
        summary="an old worker never drains: no progress for workersTimeout",
        expected_exit_code=Exit.TIMED_OUT,
        prepare=_upgrade_workers(roll_faults.prevent_drain),
    ),
    Scenario(
        name="refusal",
        summary="maxSurge is 1: preflight fails",
        expected_exit_code=Exit.REFUSED,
        prepare=_commit_with_surge,
    ),
    Scenario(
        name="paused",
        summary="the MachineDeployment is paused: preflight fails",
        expected_exit_code=Exit.REFUSED,
        prepare=_commit_and_pause,
    ),
    Scenario(
        name="brake",
        summary="an operator pauses the rollout and resumes it",
        expected_exit_code=Exit.DONE,
        prepare=_pause_and_resume,
    ),
    Scenario(
        name="blind",
        summary="the workload API is unreachable for 7 min: G4 waits",
        expected_exit_code=Exit.DONE,
        prepare=_upgrade_workers(roll_faults.schedule_workload_outage),
    ),
    Scenario(
        name="outage",
        summary="the management API is unreachable for 4 min",
        expected_exit_code=Exit.DONE,
        prepare=_upgrade_workers(roll_faults.schedule_management_outage),
    ),
    Scenario(
        name="second-commit",
        summary="a newer commit arrives mid-run: under the gate, it needs a new run",
        expected_exit_code=Exit.DONE,
        prepare=_commit_twice,
        gated_exit_code=Exit.REFUSED,
    ),
    Scenario(
        name="scaled",
        summary="replicas change mid-run: under the gate, the run follows",
        expected_exit_code=Exit.REFUSED,
        prepare=_commit_and_scale,
        gated_exit_code=Exit.DONE,
    ),
    _community_scenario(name="etcd-hook", summary="each machine is drained, then leaves etcd", expected=Exit.DONE),
    _community_scenario(
        name="quorum-hold",
        summary="a member stops during a drain",
        expected=Exit.TIMED_OUT,
        inject=community_faults.stop_etcd_during_drain,
    ),
    _community_scenario(
        name="unserved-hook",
        summary="the provider stops in a drain",
        expected=Exit.TIMED_OUT,
        inject=community_faults.stop_provider_during_drain,
    ),
    _community_scenario(
        name="all-in-place",
        summary="without the gate, 3 in-place updates at once",
        expected=Exit.REFUSED,
        inject=community_faults.enable_in_place_updates,
        gated=Exit.DONE,
    ),
)

SCENARIOS = {scenario.name: scenario for scenario in _SCENARIO_LIST}
"""All scenarios by name, in display order."""
