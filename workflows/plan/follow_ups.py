"""Tell the user what the plan of a git range leaves out. A `Doubt` is a change whose effect is unknown."""

from collections.abc import Collection, Iterator

from guards.core.wording import format_count
from workflows.plan.accounting.accounts import ChangeTracer
from workflows.plan.accounting.model import Doubt
from workflows.verify import settings, shell


def follow_up_notes(hidden_count: int, tracer: ChangeTracer, revision_range: str) -> Iterator[str]:
    """Yield a note on each thing that the plan leaves out, with the command that shows more."""
    if hidden_count:
        text = f"not shown: {format_count(hidden_count, 'finding')} that this change neither causes nor needs"
        yield f"{text}. Next: capi-rollout verify ."

    plan_command = f"capi-rollout plan --git {shell.quote_word(revision_range)}"
    if any(doubt.needs_helm for doubt in tracer.doubts):
        yield f"not rendered: a chart of this repository. Next: {plan_command} --helm"

    if _may_be_unrelated(tracer.doubts):
        advice = f"list it under `unrelated` in {settings.SETTINGS_FILE}, in an earlier commit"
        yield f"if a path never concerns machines, {advice}. Next: {plan_command} --files"


def _may_be_unrelated(doubts: Collection[Doubt]) -> bool:
    """Return whether the user could silence one of the doubts by listing its path as `unrelated`.

    That is not advised for a file that also changes a Cluster API object or a host, nor for a chart that `--helm`
    would render.
    """
    machine_files: set[str] = set()
    for doubt in doubts:
        if doubt.is_always_reported:
            machine_files.update(doubt.changed_files)

    for doubt in doubts:
        concerns_machines = doubt.is_always_reported or not machine_files.isdisjoint(doubt.changed_files)
        if not concerns_machines and not doubt.needs_helm:
            return True
    return False
