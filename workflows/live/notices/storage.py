"""The notices about the workload cluster's data: missing copies, and volumes that rollout.yaml does not account for.

They take extra API requests, so `collect_notices` leaves them to the commands.

A volume is accounted for if rollout.yaml says how to treat it, for example with a `storage` entry. For any other
volume, a run asks a question: a finding whose remedies are the lines that the user could add to the file.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.checks.credentials import make_secret_reader
from guards.checks.outcome import CHECK_TIMEOUT_SECONDS, MAX_OUTCOME_LENGTH, UnusableCredential
from guards.checks.session import WorkloadCluster
from guards.core.advice.remedies.replace_runs import replace_remedies
from guards.core.gate.conditions.removal_checks import describe_other_outages
from guards.core.gate.preconditions.unmet import pools_to_replace
from guards.core.gate.replacements.records import open_replacements
from guards.core.outcomes import PreconditionOutcome, Status
from guards.core.poll import is_available
from guards.core.verdict import Finding
from guards.kube.errors import KubeError
from guards.kube.ports import ManagementCluster
from guards.shared.messages.remedies import Remedy, in_workload_cluster, safe_remedy
from guards.shared.messages.text import printable
from guards.shared.preconditions import Probe
from guards.shared.storage import StorageEntry
from guards.shared.workload_access import KUBECONFIGS_SECRET
from guards.storage.copies import ReplicaShortage, StorageReport, copies_of
from workflows.live.insight import Insight, Level, notice_from_finding
from workflows.live.notices.repetitions import repeats_failed_run
from workflows.live.situation import Situation

_MAX_LISTED_SHORTAGES = 5  # for one storage system


def missing_copy_notices(cluster: ManagementCluster, situation: Situation) -> Iterator[Insight]:
    """Warn about each storage system that has fewer copies of some data than configured.

    A system that cannot be read gets a note. This works without a run, because copies can still be missing after a
    run has failed.
    """
    target = situation.poll.snapshot.cluster
    workload = WorkloadCluster(target.namespace, target.name, make_secret_reader(cluster, situation.run_namespace))
    for entry in situation.poll.parameters.storage:
        try:
            with workload.session(KUBECONFIGS_SECRET, CHECK_TIMEOUT_SECONDS) as client:
                report = copies_of(entry, client)
        except (KubeError, OSError, UnusableCredential, ValueError) as error:
            message = f"Whether {entry.name} has all its copies is unknown: {printable(str(error), MAX_OUTCOME_LENGTH)}"
            yield Insight(level=Level.INFO, what=message, details=(message,))
            continue
        if report.replica_shortages:
            yield _shortage_warning(entry, report.replica_shortages, _ways_to_replace(situation, report))


def _ways_to_replace(situation: Situation, report: StorageReport) -> list[Remedy]:
    """Return how to replace the Ready machine whose copies have failed, if that is a single one and all else is up."""
    poll = situation.poll
    suspects = [machine for machine in poll.snapshot.machines if machine.node_name in report.failed_node_names]
    if len(suspects) != 1 or not poll.parameters.enforce or any(describe_other_outages(poll, suspects[0])):
        return []
    (machine,) = suspects
    if not is_available(machine) or open_replacements(poll):
        return []  # other notices cover it
    cause = f"a disk of {machine.name} has failed"
    remedies = replace_remedies(poll, machine, cause, active=bool(situation.active_run))
    return [remedy for remedy in remedies if not repeats_failed_run(situation, remedy)]


def _shortage_warning(entry: StorageEntry, missing: tuple[ReplicaShortage, ...], replacements: list[Remedy]) -> Insight:
    details = [shortage.text for shortage in missing[:_MAX_LISTED_SHORTAGES]]
    if len(missing) > _MAX_LISTED_SHORTAGES:
        details.append(f"{len(missing) - _MAX_LISTED_SHORTAGES} more objects of {entry.name} lack copies")
    return Insight(
        level=Level.WARNING,
        what=f"Fewer copies are alive than configured: {missing[0].text}",
        remedies=(in_workload_cluster(missing[0].remedy), *replacements),
        avoid=("Do not remove or reboot another machine with data until the copies are back.",),
        details=tuple(details),
    )


def unaccounted_volume_notices(cluster: ManagementCluster, situation: Situation) -> Iterator[Insight]:
    """Yield the questions about volumes that the next run would ask. An active run reports its own."""
    for outcome in _volume_outcomes(cluster, situation, evaluates_all_pools=True):
        if outcome.status is Status.UNKNOWN:
            what = f"Whether every volume is accounted for is unknown: {outcome.message}"
            yield Insight(level=Level.INFO, what=what, rule=outcome.rule)
        elif outcome.rule == "unguarded-volume":
            yield unguarded_volume_notice(Level.WARNING, outcome)


def blocking_volume_notices(cluster: ManagementCluster, situation: Situation) -> list[Insight]:
    """Return the questions at which the next run would wait. `explain` must not advise that run before them."""
    questions = []
    # A pending rollout does not wait for the node-local volumes of other machines.
    is_rollout_pending = bool(pools_to_replace(situation.poll.snapshot))
    for outcome in _volume_outcomes(cluster, situation, evaluates_all_pools=not is_rollout_pending):
        if outcome.rule == "unguarded-volume" and outcome.status is Status.FAILED:
            questions.append(outcome)

    if not questions:
        return []

    # One `install` applies all answers, so only the last question mentions it.
    *earlier, last = questions
    install = safe_remedy("once rollout.yaml has your answer, apply it", "capi-rollout install")
    last_with_install = replace(last, remedies=(*last.remedies, install))
    return [unguarded_volume_notice(Level.WARNING, question) for question in (*earlier, last_with_install)]


def unguarded_volume_notice(level: Level, outcome: PreconditionOutcome) -> Insight:
    """Return the notice that asks how to treat some volumes, with the possible lines of rollout.yaml as choices."""
    is_blocking = outcome.status is Status.FAILED
    effect = "Runs wait before the first machine" if is_blocking else "Runs do not wait for that"
    return notice_from_finding(
        level,
        Finding(outcome.rule, outcome.message, remedies=outcome.remedies, key=outcome.object_name),
        headline="Nothing in rollout.yaml accounts for some volumes",
        impact=f"{effect}. Add one line to rollout.yaml, and repeat `install`.",
        choices=tuple(remedy.text for remedy in outcome.remedies),
    )


def _volume_outcomes(
    cluster: ManagementCluster, situation: Situation, *, evaluates_all_pools: bool
) -> Iterator[PreconditionOutcome]:
    """Evaluate the precondition `localVolumes` in the CLI, unless it is off or a run is active.

    `evaluates_all_pools` includes the pools that have no pending rollout.
    """
    from guards.probes.context import ProbeTools
    from guards.probes.prober import Prober

    poll = situation.poll
    is_enabled = poll.parameters.enforce and Probe.LOCAL_VOLUMES in poll.parameters.preconditions.probes
    if situation.active_run or not situation.mode.has_template or not is_enabled:
        return

    tools = ProbeTools(secrets=make_secret_reader(cluster, situation.run_namespace))
    prober = Prober(cluster, poll.parameters, (Probe.LOCAL_VOLUMES,), tools, evaluates_all_pools=evaluates_all_pools)
    outcomes = prober.with_results(poll.snapshot).probe_results.outcomes_by_probe[Probe.LOCAL_VOLUMES]

    # Every pool reports the same volumes, so outcomes with the same text are merged.
    outcomes_by_text = {
        outcome.message: outcome for outcome in outcomes if not outcome.is_waived(poll.parameters.waive)
    }
    yield from outcomes_by_text.values()
