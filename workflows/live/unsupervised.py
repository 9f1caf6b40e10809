"""The notices for a run whose Workflow is still running, although the pod of its step has ended.

Argo shows such a run as Running, but nothing monitors the cluster. Either the step has failed for good and the run is
about to end, or the pod was lost, for example with its Node, and Argo is waiting to retry the step.
"""

from collections.abc import Iterator

from guards.kube.argo.step_results import StepResult
from guards.kube.fields import get_time
from guards.shared.remedies import Remedy, inspection_remedy
from guards.shared.text import printable
from workflows.live.insight import Insight, Level
from workflows.live.next_run import cli_command
from workflows.live.situation import Situation

RUN_ENDING_KEY = "ending"
"""The key of the notice about a step that has failed and will not be retried."""
LOST_POD_KEY = "lost-pod"
"""The key of the notice about a step that has lost its pod, and that Argo will retry."""


def failed_step_notices(situation: Situation) -> Iterator[Insight]:
    """Warn if the active run's step has failed for good, or waits for Argo to retry it."""
    run = situation.active_run
    if run is None or run.shutdown_strategy:  # a stop also ends the pod, but is no accident
        return

    watch_command = cli_command("watch", situation)
    if run.failed_step:
        headline = f"Run {run.name} is ending, because its step {run.failed_step.name} has failed"
        impact = "It permits no further removal. Hooks that are running finish first."
        wait_remedy = inspection_remedy("wait for the run to end, which shows the next command", watch_command)
        yield _step_warning(
            key=RUN_ENDING_KEY, step=run.failed_step, headline=headline, impact=impact, remedy=wait_remedy
        )
    elif run.step_with_lost_pod and not run.is_suspended_in_argo:
        headline = f"Run {run.name} has lost the pod of its step {run.step_with_lost_pod.name}"
        impact = "Nothing monitors the cluster until Argo starts another pod."
        wait_remedy = inspection_remedy("wait for Argo to retry the step, which can take 20 minutes", watch_command)
        yield _step_warning(
            key=LOST_POD_KEY, step=run.step_with_lost_pod, headline=headline, impact=impact, remedy=wait_remedy
        )


def adapt_notice_for_watch(notice: Insight) -> Insight:
    """Return the notice without the advice to run `watch`, and without the failure that `watch` prints at its end."""
    if notice.key not in (RUN_ENDING_KEY, LOST_POD_KEY):
        return notice
    text = notice.headline if notice.key == RUN_ENDING_KEY else notice.what
    return notice.model_copy(update={"what": text, "commands": (), "remedies": ()})


def _step_warning(key: str, step: StepResult, headline: str, impact: str, remedy: Remedy) -> Insight:
    return Insight(
        level=Level.WARNING,
        key=key,
        what=f"{headline}: {printable(step.argo_message, 200) or 'no message'}",
        since=get_time(step.argo_node, "finishedAt"),
        headline=headline,
        impact=impact,
        remedies=(remedy,),
    )
