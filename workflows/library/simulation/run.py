"""The public function `simulate`, with which users test their config file without a cluster.

It starts the same upgrade as `rehearse --site` in a simulated cluster (the *world*), and runs the real steps against it
in virtual time. The test's arguments decide how hooks, health checks and approvals turn out.
"""

import os
import warnings
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Literal

from guards.core.verdict import Result
from guards.exits import Exit
from guards.library.arguments import RunParameters
from guards.library.results import to_public_findings
from guards.parameters import Parameters
from guards.shared.argo.hooks import Phase
from guards.shared.check_specs import Check
from guards.shared.runs import RunKind
from guards.shared.speed import rare_garbage_collection
from guards.simulator.simulation import Simulation
from guards.simulator.world import START_TIME
from workflows.library.arguments import resolve_target
from workflows.library.errors import RunError, translate_errors
from workflows.library.simulation import caveats
from workflows.library.simulation.arguments import (
    find_cluster_entry,
    require_duration,
    require_name_list,
    require_utc_time,
)
from workflows.library.simulation.faults import Fault, FaultInjector
from workflows.library.simulation.hooks import HookKey, SimulatedHooks
from workflows.library.simulation.pools import merge_sizes, select_changed_pools, without_shrinking
from workflows.library.simulation.results import MomentRecorder, SimulatedRun
from workflows.rehearse.configured import blueprint_from_site, require_exportable_pools
from workflows.rehearse.play import may_remediate
from workflows.rehearse.show import format_log
from workflows.rehearse.surroundings import HookAttempt, SimulatedEnvironment
from workflows.rehearse.upgrade import start_upgrade
from workflows.rehearse.workflow import SimulatedWorkflow
from workflows.site import Site
from workflows.site.model import as_exportable_site, load


def simulate(  # noqa: PLR0913 - all but the first are optional
    site: Site | str | os.PathLike[str],
    cluster: str | None = None,
    parameters: RunParameters | None = None,
    *,
    hooks: Mapping[str, Callable[..., object]] | None = None,
    execute: Collection[str] = (),
    faults: Collection[Fault] = (),
    pools: Mapping[str, int] | None = None,
    changed: Collection[str] | None = None,
    approve_after: str | timedelta | None = "5m",
    start: datetime | None = None,
) -> SimulatedRun:
    """[Simulate](testing.md) a Kubernetes patch upgrade in virtual time. A failed run is a result, not an exception.

    Nothing is contacted, and the same arguments give the same result. Checks pass unless a fault says otherwise. Hooks
    that are in neither `hooks` nor `execute` are assumed to succeed. It gives a `UserWarning` if `export` objects to
    anything but the pools, or if the result [may mislead](testing.md#warnings).

    Args:
        site: The configuration, or the path of its file.
        cluster: The Cluster, as `NAME` or `NAMESPACE/NAME`. Optional if the config file has only one.
        parameters: Workflow parameters by name, as for `submit`.
        hooks: Functions to call in place of hooks or storage steps, by `NAME` or `PHASE/NAME`. One fails by raising.
        execute: The `@script` hooks that do their real work, as with `run_hook`.
        faults: What goes wrong.
        pools: Sizes by pool name, or for `control-plane`. To add a worker pool, also list those of the config.
            To roll out only some pools, set `pools` in `parameters`.
        changed: The pools that the upgrade changes. Default: all in the run's scope.
        approve_after: How long a person takes to approve. With None, nobody does.
        start: When the run starts, with a time zone. Default: Monday, 5 January 2026, 00:00 UTC.

    Raises:
        RunError: The config or an argument is invalid, `export` refuses the pools, or the provider is not simulated.
    """
    with translate_errors(), rare_garbage_collection():
        site = load(site, for_export=True) if isinstance(site, str | os.PathLike) else as_exportable_site(site)
        target = resolve_target(site, cluster, parameters, namespace=None)
        if target.parameters.kind is RunKind.REPLACE:
            raise RunError("simulate plays an upgrade, and cannot take replaceMachine. Next: remove that parameter")
        cluster_entry = find_cluster_entry(site, target.parameters)
        require_exportable_pools(site, cluster_entry)

        sizes = merge_sizes(cluster_entry, pools or {})
        blueprint = blueprint_from_site(site, cluster_entry, sizes)
        changed_names = None if changed is None else require_name_list("changed", changed)
        upgraded_pools = select_changed_pools(blueprint, target.parameters.scope, changed_names)
        start = START_TIME if start is None else require_utc_time("start", start)
        upgrade = start_upgrade(blueprint, upgraded_pools, target.arguments, start=start)
        world, simulated_parameters = upgrade.world, upgrade.parameters

        # Decide how the hooks, the checks and the approvals turn out.
        hooks_to_execute = require_name_list("execute", execute)
        simulated_hooks = SimulatedHooks(
            site, simulated_parameters.hooks, stand_ins=hooks or {}, execute=hooks_to_execute
        )
        injector = FaultInjector(world, simulated_parameters.checks, faults)
        approval_delay = None if approve_after is None else require_duration("approve_after", approve_after)
        environment = _TestEnvironment(
            world=world, hooks=simulated_hooks, faults=injector, approval_delay=approval_delay
        )

        # The caveats need `target.parameters`, which still has the settings that the simulator cannot honor.
        not_simulated = [f"size of pool {name}" for name, size in sizes.items() if size is None]
        not_simulated += caveats.list_unsimulated_config(site, cluster_entry, target.parameters)
        not_simulated += caveats.list_manual_steps(
            site, cluster_entry, target.parameters, remediates=may_remediate(simulated_parameters)
        )
        if reason := caveats.why_submit_is_needed(site, cluster_entry, blueprint, upgraded_pools, target.parameters):
            not_simulated.append(f"`capi-rollout submit`, which a person must run because {reason}")
        warning_texts = [*caveats.collect_export_warnings(site), *target.flag_warnings]

        # Run the steps, and record the state of the machines along the way.
        recorder = MomentRecorder(world, upgrade.values)
        workflow = SimulatedWorkflow(environment, simulated_parameters)
        result = workflow.run()
        if workflow.was_approved:
            not_simulated.append("`capi-rollout approve`, which a person must run at each approval")
        warning_texts += _collect_warnings(workflow, result, environment, target.parameters)
        run = _finish_simulation(workflow, result, environment, recorder, not_simulated)
        warning_texts += caveats.unused_fault_warnings(injector)

        # A cluster that the test has shrunk may stay within limits that the real one exceeds.
        full_sizes = without_shrinking(cluster_entry, sizes)
        if run.succeeded and full_sizes != sizes:
            full_size = blueprint_from_site(site, cluster_entry, full_sizes)
            full_size_pools = select_changed_pools(full_size, target.parameters.scope, changed_names)
            warning_texts += caveats.full_size_warnings(start_upgrade(full_size, full_size_pools, target.arguments))
    for message in dict.fromkeys(warning_texts):
        warnings.warn(message, stacklevel=2)
    return run


@dataclass
class _TestEnvironment(SimulatedEnvironment):
    """Answers a simulated run's hook calls, health checks and approvals from the arguments of `simulate`."""

    world: Simulation
    hooks: SimulatedHooks
    faults: FaultInjector
    approval_delay: timedelta | None

    def __post_init__(self) -> None:
        self.workloads = self.faults.workloads

    def order_hooks(self, phase: Phase, names: list[str]) -> list[str]:
        return [key.name for key in self.hooks.hooks_by_key if key.phase is phase and key.name in names]

    def hook_retry_limit(self, phase: Phase, name: str) -> int:
        return self.hooks.hooks_by_key[HookKey(phase, name)].retries

    def call_hook(self, phase: Phase, name: str, values: dict[str, str]) -> HookAttempt:
        return self.hooks.call(phase, name, values, self.world.now())

    def check_failure_message(self, check: Check) -> str:
        return "a simulated fault" if self.faults.is_check_failing(check) else ""

    def last_fault_second(self) -> float:
        return self.faults.last_fault_second


def _collect_warnings(
    workflow: SimulatedWorkflow, result: Result, environment: _TestEnvironment, configured_parameters: Parameters
) -> list[str]:
    """Return the warnings about hooks and faults and, if the run succeeded, about why a real run might not."""
    succeeded = result.exit == Exit.DONE
    warning_texts = list(environment.hooks.warnings(succeeded=succeeded))
    warning_texts += caveats.power_off_warnings(environment.faults, configured_parameters)
    if succeeded:
        warning_texts += caveats.limit_warnings(workflow.log_lines)
        warning_texts += caveats.dead_host_warnings(environment.world)
    return warning_texts


def _finish_simulation(
    workflow: SimulatedWorkflow,
    result: Result,
    environment: _TestEnvironment,
    recorder: MomentRecorder,
    not_simulated: list[str],
) -> SimulatedRun:
    """Follow the machines beyond the end of the run, and return the result.

    A run that would wait forever, as for an approval that nobody gives, has the outcome `held`. It has not ended, so it
    has no exit code, and its exit handler does not run.
    """
    duration = environment.world.now() - recorder.moments[0].at

    outcome: Literal["succeeded", "failed", "held"] = "held"
    exit_code = None
    if not workflow.is_held:
        outcome = "succeeded" if result.exit == Exit.DONE else "failed"
        exit_code = int(result.exit)
        environment.faults.cancel_unused_faults()
        workflow.run_exit_handler()
        recorder.advance_until_stable()
    recorder.record()
    if environment.world.etcd_quorum_lost:
        not_simulated = [*not_simulated, "the outage after etcd lost its quorum, in which no machine would join"]
    unused_faults = environment.faults.describe_unused_faults()
    return SimulatedRun(
        outcome=outcome,
        exit_code=exit_code,
        message=result.text,
        replaced=tuple(recorder.pool_by_removed_machine),
        pools=tuple(recorder.pool_by_removed_machine.values()),
        most_down=max(len(moment.down) for moment in recorder.moments),
        duration=duration,
        findings=to_public_findings(result),
        hook_calls=tuple(environment.hooks.calls),
        moments=tuple(recorder.moments),
        not_simulated=(*environment.hooks.describe_unexecuted_hooks(), *unused_faults, *not_simulated),
        log=format_log(workflow.log_lines),
    )
