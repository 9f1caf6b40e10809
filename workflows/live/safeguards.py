"""Report the safeguards that are turned off, and the volumes that rollout.yaml does not account for.

A safeguard is an optional protection in rollout.yaml, such as `protect` or a precondition. A volume is accounted for if
rollout.yaml says how to treat it, for example with a `storage` entry. For the other volumes, a run asks a question: a
finding whose remedies are the lines that the user could add to the file.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.gate.conditions.preconditions import is_outcome_waived, pools_to_replace
from guards.core.gate.machines.accounting import gate_of
from guards.core.outcomes import PreconditionOutcome, Status
from guards.core.verdict import Finding
from guards.kube.capi.control_planes import registry
from guards.kube.fields import get_label
from guards.kube.ports import ManagementCluster
from guards.parameters import Parameters
from guards.shared.preconditions import Probe, parse_probes
from guards.shared.remedies import safe_remedy
from guards.shared.storage import parse_storage
from guards.shared.strict import SCALE_DOWN_STEP_LABEL
from workflows.live.base_document import Document
from workflows.live.insight import Insight, Level, notice_from_finding
from workflows.live.situation import Situation
from workflows.manifests.admission.protection_cel import BUDGET_LABEL


class Safeguards(Document):
    """The installed settings that protect machines and data."""

    off: tuple[str, ...]
    """The keys of rollout.yaml that `install` turns on, and that are off. In watch mode, only `enforce`."""
    storage: tuple[str, ...] = ()
    """The `storage` entries, such as `rook (disks wiped)`."""


def summarize_safeguards(situation: Situation) -> Safeguards | None:
    """Return the safeguards that are off and the storage entries, or None if the WorkflowTemplate is unreadable."""
    installed = situation.mode.installed_parameters
    if installed is None:
        return None
    if not installed.enforce:
        return Safeguards(off=("enforce",))

    disabled_keys = []
    # The level of `protect` is read from the labels that it puts on the RolloutPermit.
    permit = dict(gate_of(situation.poll.snapshot).raw_object)
    if permit and get_label(permit, SCALE_DOWN_STEP_LABEL) is None:
        has_basic_protection = get_label(permit, BUDGET_LABEL) is not None
        disabled_keys.append("protect: strict" if has_basic_protection else "protect")
    if installed.hooks and not situation.mode.has_hook_trials:
        disabled_keys.append("tryHooks")
    disabled_keys += _disabled_preconditions(installed)

    storage = (f"{entry.kind} (disks {entry.disks})" for entry in parse_storage(installed.storage))
    return Safeguards(off=tuple(disabled_keys), storage=tuple(storage))


def _disabled_preconditions(installed: Parameters) -> list[str]:
    """Return the keys of the preconditions that are off, or only `preconditions` if all of them are."""
    # The storage probe has no key under `preconditions`.
    enabled = parse_probes(installed.preconditions).keys() - {Probe.STORAGE}
    if not enabled and not installed.compares_workloads:
        return ["preconditions"]

    probes = [Probe.REFERENCES, Probe.HOSTS, Probe.IMAGES, Probe.LOCAL_VOLUMES]
    adapter = registry.adapter_for_provider(installed.control_plane_provider)
    if adapter and adapter.uses_talos:
        probes.append(Probe.TALOSCTL)

    keys = [f"preconditions.{probe}" for probe in probes if probe not in enabled]
    if not installed.all_volumes:
        keys.append("preconditions.allVolumes")
    if not installed.compares_workloads:
        keys.append("preconditions.workloads")
    return keys


def unaccounted_volume_notices(cluster: ManagementCluster, situation: Situation) -> Iterator[Insight]:
    """Yield the questions about volumes that the next run would ask. An active run reports its own."""
    for outcome in _volume_outcomes(cluster, situation, every_pool=True):
        if outcome.status is Status.UNKNOWN:
            yield Insight(level=Level.INFO, what=f"Whether every volume is accounted for is unknown: {outcome.message}")
        elif outcome.rule == "unguarded-volume":
            yield unguarded_volume_notice(Level.WARNING, outcome)


def blocking_volume_notices(cluster: ManagementCluster, situation: Situation) -> list[Insight]:
    """Return the questions at which the next run would wait. `explain` must not advise that run before them."""
    questions = []
    # A pending rollout does not wait for the node-local volumes of other machines.
    is_rollout_pending = bool(pools_to_replace(situation.poll.snapshot))
    for outcome in _volume_outcomes(cluster, situation, every_pool=not is_rollout_pending):
        if outcome.rule == "unguarded-volume" and outcome.status is Status.FAILED:
            questions.append(outcome)

    if questions:  # one `install` applies all answers, so only the last question mentions it
        install = safe_remedy("once rollout.yaml has your answer, apply it", "capi-rollout install")
        last_question = questions[-1]
        questions[-1] = replace(last_question, remedies=(*last_question.remedies, install))
    return [unguarded_volume_notice(Level.WARNING, question) for question in questions]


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
    cluster: ManagementCluster, situation: Situation, *, every_pool: bool
) -> Iterator[PreconditionOutcome]:
    """Evaluate the precondition `localVolumes` in the CLI, unless it is off or a run is active.

    `every_pool` includes the pools that have no pending rollout.
    """
    from guards.probes.context import ProbeTools
    from guards.probes.prober import Prober
    from workflows.live.checks import make_secret_reader

    poll = situation.poll
    is_enabled = poll.parameters.enforce and Probe.LOCAL_VOLUMES in parse_probes(poll.parameters.preconditions)
    if situation.active_run or not situation.mode.has_template or not is_enabled:
        return

    tools = ProbeTools(secrets=make_secret_reader(cluster, situation.run_namespace))
    prober = Prober(cluster, poll.parameters, (Probe.LOCAL_VOLUMES,), tools, evaluates_all_pools=every_pool)
    outcomes = prober.with_results(poll.snapshot).probe_results.outcomes_by_probe[Probe.LOCAL_VOLUMES]

    # Every pool reports the same volumes, so outcomes with the same text are merged.
    outcomes_by_text = {outcome.message: outcome for outcome in outcomes if not is_outcome_waived(poll, outcome)}
    yield from outcomes_by_text.values()
