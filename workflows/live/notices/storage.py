"""The notices about the workload cluster's data: missing copies, and volumes that rollout.yaml does not account for.

They take extra API requests, so `diagnose` leaves them to the commands.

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
from guards.core.verdict import Finding, Level
from guards.kube.errors import KubeError
from guards.kube.ports import ManagementCluster
from guards.shared.messages.remedies import Remedy, in_workload_cluster, safe_remedy
from guards.shared.messages.text import printable
from guards.shared.preconditions import Probe
from guards.shared.storage import StorageEntry
from guards.shared.workload_access import KUBECONFIGS_SECRET
from guards.storage.copies import ReplicaShortage, StorageReport, copies_of
from workflows.live.situation import Situation

_MAX_LISTED_SHORTAGES = 5  # for one storage system


def missing_copy_notices(cluster: ManagementCluster, situation: Situation) -> Iterator[Finding]:
    """Yield an error for each storage system that has fewer copies of some data than configured.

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
            yield Finding("", message)
            continue
        if report.replica_shortages:
            yield _shortage_error(entry, report.replica_shortages, _ways_to_replace(situation, report))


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
    return list(replace_remedies(poll, machine, cause, active=bool(situation.active_run)))


def _shortage_error(entry: StorageEntry, missing: tuple[ReplicaShortage, ...], replacements: list[Remedy]) -> Finding:
    details = [shortage.text for shortage in missing[:_MAX_LISTED_SHORTAGES]]
    if len(missing) > _MAX_LISTED_SHORTAGES:
        details.append(f"{len(missing) - _MAX_LISTED_SHORTAGES} more objects of {entry.name} lack copies")
    return Finding(
        "",
        f"Fewer copies are alive than configured: {'; '.join(details)}",
        level=Level.ERROR,
        remedies=(in_workload_cluster(missing[0].remedy), *replacements),
        avoid=("Do not remove or reboot another machine with data until the copies are back.",),
    )


def unaccounted_volume_notices(cluster: ManagementCluster, situation: Situation) -> Iterator[Finding]:
    """Yield the questions about volumes that the next run would ask. An active run reports its own."""
    install = safe_remedy("once rollout.yaml has your answer, apply it", "capi-rollout install")
    outcomes = list(_volume_outcomes(cluster, situation))
    questions = list(filter(is_volume_question, outcomes))
    for outcome in outcomes:
        if outcome.status is Status.UNKNOWN:
            yield Finding(outcome.rule, f"Whether every volume is accounted for is unknown: {outcome.message}")
        elif outcome in questions:
            last_steps = (install,) if outcome is questions[-1] else ()  # one `install` applies all answers
            yield unguarded_volume_notice(Level.WARNING, replace(outcome, remedies=(*outcome.remedies, *last_steps)))


def is_volume_question(outcome: PreconditionOutcome) -> bool:
    return outcome.rule == "unguarded-volume" and outcome.status is not Status.UNKNOWN


def unguarded_volume_notice(level: Level, outcome: PreconditionOutcome) -> Finding:
    """Return the question how to treat some volumes. Its remedies are the possible lines of rollout.yaml."""
    effect = "Runs wait before the first machine" if outcome.status is Status.FAILED else "Runs do not wait for that"
    impact = f"{effect}. Add one line to rollout.yaml, and repeat `install`."
    key = outcome.object_name
    return Finding(outcome.rule, outcome.message, remedies=outcome.remedies, key=key, level=level, impact=impact)


def _volume_outcomes(cluster: ManagementCluster, situation: Situation) -> Iterator[PreconditionOutcome]:
    """Evaluate the precondition `localVolumes` in the CLI, unless it is off or a run is active."""
    from guards.probes.context import ProbeTools
    from guards.probes.prober import Prober

    poll = situation.poll
    is_enabled = poll.parameters.enforce and Probe.LOCAL_VOLUMES in poll.parameters.preconditions.probes
    if situation.active_run or not situation.mode.has_template or not is_enabled:
        return

    # A pending rollout does not wait for the node-local volumes of other machines.
    evaluates_all_pools = not pools_to_replace(poll.snapshot)
    tools = ProbeTools(secrets=make_secret_reader(cluster, situation.run_namespace))
    prober = Prober(cluster, poll.parameters, (Probe.LOCAL_VOLUMES,), tools, evaluates_all_pools=evaluates_all_pools)
    outcomes = prober.with_results(poll.snapshot).probe_results.outcomes_by_probe[Probe.LOCAL_VOLUMES]

    # Every pool reports the same volumes, so outcomes with the same text are merged.
    outcomes_by_text = {
        outcome.message: outcome for outcome in outcomes if not outcome.is_waived(poll.parameters.waive)
    }
    yield from outcomes_by_text.values()
