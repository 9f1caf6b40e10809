"""An independent safety model that evaluates the recorded history of one cluster. It imports nothing from `guards`."""

from tests.rollouts.replicated.model.blame import judge_blame
from tests.rollouts.replicated.model.facts import Finding, History
from tests.rollouts.replicated.model.hooks import judge_hooks
from tests.rollouts.replicated.model.losses import judge_losses
from tests.rollouts.replicated.model.named import judge_named
from tests.rollouts.replicated.model.outages import judge_outages
from tests.rollouts.replicated.model.progress import judge_progress
from tests.rollouts.replicated.model.repairs import judge_repairs
from tests.rollouts.replicated.model.replacements import replacements_of
from tests.rollouts.replicated.model.safety import judge_safety
from tests.rollouts.replicated.model.way_out import judge_way_out


def judge(history: History) -> list[Finding]:
    """Return the safety and progress findings for a cluster history in time order, including the tolerated ones."""
    replacements = replacements_of(history)
    findings = [*judge_safety(history, replacements), *judge_progress(history, replacements)]
    findings += [*judge_way_out(history, replacements), *judge_hooks(history), *judge_losses(history, replacements)]
    findings += [*judge_repairs(history, replacements), *judge_outages(history), *judge_blame(history, replacements)]
    findings += judge_named(history, replacements)
    return sorted(findings, key=lambda finding: finding.at)


def violations(history: History) -> list[Finding]:
    """Return the findings for a cluster history that the safety model does not tolerate."""
    return [finding for finding in judge(history) if not finding.excuse]
