"""Tell the caller of `simulate` how the simulation differs from a real run.

A simulation assumes that health checks and preconditions pass, so it can succeed where a real rollout would stop.
`list_unsimulated_config` names what was assumed or left out, and `list_manual_steps` what was done in a person's place.
The other functions produce warnings for results that could mislead, such as a test that passes only because its fault
never happened.
"""

from collections.abc import Collection, Iterator
from datetime import timedelta
from pathlib import Path
from tempfile import TemporaryDirectory

from guards.core.advice.reports.forecast import deadline_warnings, workflow_size_warnings
from guards.core.history import FindingReported
from guards.core.poll import Poll
from guards.core.run_state import RunState
from guards.kube.capi.observe import Observer
from guards.parameters import Parameters, Scope
from guards.shared.workload_access import HEARTBEAT_ACCESS
from guards.simulator.simulation import Simulation
from workflows.connect.accounts import required_accounts
from workflows.library.arguments import resolve_target
from workflows.library.simulation.faults import FaultInjector
from workflows.rehearse.blueprint import Blueprint, Pool
from workflows.rehearse.rehearsal import Line
from workflows.rehearse.upgrade import Upgrade
from workflows.site import Cluster, Site, SiteError
from workflows.site.model import config_file_of


def list_unsimulated_config(site: Site, cluster: Cluster, parameters: Parameters) -> list[str]:
    """Return the parts of the config that no simulation evaluates."""
    names = [f"check {check}" for check in parameters.checks]
    names += [f"precondition {probe}" for probe in parameters.preconditions.probes]
    names += [f"required condition {condition}" for condition in parameters.required_conditions]
    setting_by_feature = {
        "hosts.rebootFreed": parameters.reboot_freed,
        "notify": site.notify or cluster.notify,
        "customize": site.customize,
        "maxConcurrentClusters": site.max_concurrent_clusters,
        "windows": parameters.windows and not parameters.enforce,
        "reuse of Node names": parameters.hooks,
        "trials and durations of hooks": parameters.hooks,
        "workloads other than one DaemonSet and the control plane's pods": parameters.compares_workloads,
        "the node test": parameters.tests_nodes,
        "heartbeats": parameters.enforce,
    }
    # A feature is worth mentioning only if the setting that brings it into play is on.
    names += [feature for feature, setting in setting_by_feature.items() if setting]
    return [*names, "pool specs other than the size and the version"]


def list_manual_steps(site: Site, cluster: Cluster, parameters: Parameters, *, remediates: bool) -> list[str]:
    """Return the preparations that the simulation takes for granted, although no exported manifest makes them."""
    steps = []
    if parameters.enforce and _needs_connection(site, cluster):
        steps.append("`capi-rollout connect`, without which a run cannot read the workload cluster")
    if cluster.uses_sidero and not parameters.reboot_freed:
        steps.append("the reboot of each freed host, which needs a BMC or a person")
    if parameters.reboot_freed or remediates:
        steps.append("the Talos credential, without which a run cannot reboot a host")
    return steps


def _needs_connection(site: Site, cluster: Cluster) -> bool:
    """Return whether runs need more of the workload cluster than its heartbeats, which are optional."""
    for account in required_accounts(site, cluster):
        if any(grant not in HEARTBEAT_ACCESS for grant in account.grants):
            return True
    return False


def why_submit_is_needed(
    site: Site, cluster: Cluster, blueprint: Blueprint, changed_pools: Collection[Pool], parameters: Parameters
) -> str:
    """Return why neither the Sensor nor the backstop would start the simulated run, or "" if one of them would."""
    if not cluster.trigger:
        return "the cluster has trigger: false"
    if not (site.has_trigger or site.backstop_starts_runs):
        return "events are off, and no backstop starts runs"

    if blueprint.control_plane not in changed_pools:
        has_work = any(not (blueprint.is_exempt(pool) and parameters.enforce) for pool in changed_pools)
        if not has_work:
            return "no machine needs a run"
        if site.backstop_mode != "all":
            return "only workers change, and backstop is not all"

    # An automatic run has the parameters of the config. A narrower scope matters only if it omits a changed pool.
    defaults = resolve_target(site, f"{cluster.namespace}/{cluster.name}", None, namespace=None).parameters
    scopes = {Scope.CONTROL_PLANE if pool == blueprint.control_plane else Scope.WORKERS for pool in changed_pools}
    if parameters.model_copy(update={"scope": defaults.scope}) != defaults or not all(map(parameters.covers, scopes)):
        return "an automatic run would have other parameters"
    return ""


def collect_export_warnings(site: Site) -> list[str]:
    """Return the warnings that exporting this config would give. This imports the Python files of the hooks.

    An error becomes a warning too, because a test may pass a function for a hook whose file it does not have.
    """
    if root := _find_export_root(site):
        return _check_export(site, root)
    with TemporaryDirectory() as empty_folder:
        return _check_export(site, Path(empty_folder))


def _find_export_root(site: Site) -> Path | None:
    """Return the folder that has this config's overlay, or None if the config is a variant.

    Tests often vary the config, in Python or in a second file beside rollout.yaml. A comparison with the user's overlay
    would report those deliberate changes.
    """
    path = config_file_of(site)
    if path is None:
        return None
    default_path = path.with_name("rollout.yaml")
    if path != default_path and default_path.exists():
        return None
    return path.parent


def _check_export(site: Site, root: Path) -> list[str]:
    """Return the error or the warnings of an export to `root`, without writing anything."""
    # Imported late, because they load Hera, which is slow.
    from workflows.exporter import HandWritten, OtherImage, Unreadable, export
    from workflows.exporter.disk import disk_reader
    from workflows.exporter.gate_notes import HEALTH_PATCH_NOTE, crd_install_note
    from workflows.exporter.hand_written import kustomization_notes, read_kustomizations
    from workflows.exporter.setting_notes import manual_start_notes

    try:
        exported = export(site, root, check=True)
    except (SiteError, HandWritten, OtherImage, Unreadable) as error:
        return [f"export fails: {error}"]

    required_edits = [todo.text().rstrip() for todo in exported.todos]
    routine_advice = {
        crd_install_note(root),
        HEALTH_PATCH_NOTE,
        *kustomization_notes(site, read_kustomizations(site, disk_reader(root))),
        *manual_start_notes(site),  # `why_submit_is_needed` covers them
    }
    messages = []
    for note in (*required_edits, *exported.notes, *exported.placeholder.splitlines()):
        is_skipped_check = note.startswith("not checked:")
        if note not in routine_advice and not is_skipped_check:
            messages.append(f"export warns: {note.removeprefix('warning: ')}")
    return messages


def limit_warnings(log: list[Line]) -> Iterator[str]:
    """Yield a warning for each forecast in the log that the run will exceed its deadline or size limit.

    The simulation can succeed nevertheless, because its machines are fast and its Workflow has no size limit.
    """
    for line in log:
        if isinstance(line.event, FindingReported) and line.event.rule == "run-limit":
            yield f"a real run may not finish: {line.text.strip()}"


def full_size_warnings(upgrade: Upgrade) -> list[str]:
    """Return the warnings about limits that a run's first poll would give, without simulating the rollout."""
    world, parameters = upgrade.world, upgrade.parameters
    snapshot = Observer(world, world, parameters).poll()
    poll = Poll(snapshot, RunState(started_at=snapshot.taken_at), parameters)
    findings = [
        *deadline_warnings(poll, parameters.deadline, time_used=timedelta(0)),
        *workflow_size_warnings(poll, replaced_count=0),
    ]
    return [f"a real run may not finish with the configured replicas: {finding}" for finding in findings]


def unused_fault_warnings(faults: FaultInjector) -> Iterator[str]:
    """Warn about a fault that had no effect. Call it last, because a successor can fail to boot after the run."""
    for fault in faults.describe_unused_faults():
        yield f"{fault} never happened. Next: check its machine, `at` and `after`, and `changed`"


def power_off_warnings(faults: FaultInjector, parameters: Parameters) -> Iterator[str]:
    """Warn if a power loss had less effect than it may have on a real cluster.

    A test can make a check fail, but not a precondition. So only `list_unsimulated_config` names those.
    """
    if not parameters.enforce:
        return
    # A dead host may fail real checks, such as those of storage. Here they were assumed to pass.
    checks = parameters.checks
    assumed_to_pass = [f"check {check}" for check in checks if not faults.has_check_failed(check)]
    removed_machines = faults.list_removed_after_power_off()
    if assumed_to_pass and removed_machines:
        yield (
            f"{removed_machines[0]} was removed while a host was off, which these may forbid in a real run: "
            f"{', '.join(assumed_to_pass)}. Next: add Fault.failing_check for each check that needs that host"
        )


def dead_host_warnings(world: Simulation) -> Iterator[str]:
    """Warn about a dead machine that still counts as Ready when the run succeeds."""
    for machine in world.machines():
        if machine.is_reported_ready() and not machine.is_serving:
            yield (
                f"the run succeeded before Kubernetes noticed that {machine.name} is off; on a connected cluster, "
                "it would miss the heartbeat. Next: switch the host off at least a minute earlier"
            )
