"""The notices for a run whose Workflow is still running, although the pod of its step has ended."""

from collections.abc import Iterator

from guards.kube.argo.nodes import Step
from guards.kube.fields import instant
from guards.shared.remedies import inspection
from guards.shared.text import printable
from workflows.live.insight import Insight, Level
from workflows.live.next_run import about_runs
from workflows.live.situation import Situation


def unsupervised(now: Situation) -> Iterator[Insight]:
    """Warn if the active run's step has failed for good, or waits for Argo to retry it."""
    run = now.live
    if run is None or run.shutdown:  # a stop also ends the pod, but is no accident
        return
    if step := run.failed_step:
        headline = f"Run {run.name} is ending, because its step {step.name} has failed"
        impact = "It permits no further removal. Hooks that are running finish first."
        yield _warning(now, step, headline, impact, "wait for the run to end, which shows the next command")
    elif (step := run.lost_step) and not run.suspended_in_argo:
        headline = f"Run {run.name} has lost the pod of its step {step.name}"
        impact = "Nothing monitors the cluster until Argo starts another pod."
        yield _warning(now, step, headline, impact, "wait for Argo to retry the step, which can take 20 minutes")


def _warning(now: Situation, step: Step, headline: str, impact: str, advice: str) -> Insight:
    return Insight(
        level=Level.WARNING,
        what=f"{headline}: {printable(step.message, 200) or 'no message'}",
        since=instant(step.node, "finishedAt"),
        headline=headline,
        impact=impact,
        remedies=(inspection(advice, about_runs("watch", now)),),
    )
