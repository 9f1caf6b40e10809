"""The notices for a run whose Workflow is still running, although the pod of its step has ended."""

from collections.abc import Iterator

from guards.kube.argo.nodes import Step
from guards.kube.fields import instant
from guards.shared.remedies import Remedy, inspection
from guards.shared.text import printable
from workflows.live.insight import Insight, Level
from workflows.live.next_run import runs_command
from workflows.live.situation import Situation

ENDING = "ending"
LOST_POD = "lost-pod"
"""The keys of the two notices."""


def unsupervised(situation: Situation) -> Iterator[Insight]:
    """Warn if the active run's step has failed for good, or waits for Argo to retry it."""
    run = situation.live
    if run is None or run.shutdown:  # a stop also ends the pod, but is no accident
        return
    watch = runs_command("watch", situation)
    if run.failed_step:
        headline = f"Run {run.name} is ending, because its step {run.failed_step.name} has failed"
        impact = "It permits no further removal. Hooks that are running finish first."
        wait = inspection("wait for the run to end, which shows the next command", watch)
        yield _warning(ENDING, run.failed_step, headline, impact, wait)
    elif run.lost_step and not run.suspended_in_argo:
        headline = f"Run {run.name} has lost the pod of its step {run.lost_step.name}"
        impact = "Nothing monitors the cluster until Argo starts another pod."
        wait = inspection("wait for Argo to retry the step, which can take 20 minutes", watch)
        yield _warning(LOST_POD, run.lost_step, headline, impact, wait)


def for_watch(notice: Insight) -> Insight:
    """Return the notice without the advice to run `watch`, and without the failure that `watch` prints at its end."""
    if notice.key not in (ENDING, LOST_POD):
        return notice
    text = notice.headline if notice.key == ENDING else notice.what
    return notice.model_copy(update={"what": text, "commands": (), "remedies": ()})


def _warning(key: str, step: Step, headline: str, impact: str, remedy: Remedy) -> Insight:
    return Insight(
        level=Level.WARNING,
        key=key,
        what=f"{headline}: {printable(step.message, 200) or 'no message'}",
        since=instant(step.node, "finishedAt"),
        headline=headline,
        impact=impact,
        remedies=(remedy,),
    )
