"""Word a list of remedies, so that an operator can tell alternatives from follow-ups, and sees which are risky.

For example:

    ; next: repair the machine; then start a run: COMMAND; or as a last resort, delete it: COMMAND
"""

from collections.abc import Callable, Iterator, Sequence
from itertools import chain, groupby

from guards.shared.remedies import Purpose, Remedy, Risk, sort_by_risk


def format_remedies(
    remedies_per_finding: Sequence[Sequence[Remedy]], format_command: Callable[[str], str]
) -> Iterator[str]:
    """Yield the text of each remedy. `format_command` returns what to print for a command."""
    for words, remedy in with_connecting_words(remedies_per_finding):
        steps = []
        for text, commands in group_instructions(remedy):
            command_line = "; ".join(format_command(command) for command in commands)
            steps.append(": ".join(part for part in (text, command_line) if part))
        yield f"; {words}{'; '.join(steps)}"


def group_instructions(remedy: Remedy) -> Iterator[tuple[str, tuple[str, ...]]]:
    """Yield the text and the commands of each step. Consecutive steps with one text are shown as one."""
    for index, (text, steps) in enumerate(groupby(remedy.steps, key=lambda step: step.text)):
        instruction = f"then {text}" if index else text
        yield instruction, tuple(step.command for step in steps if step.command)


def with_connecting_words(remedies_per_finding: Sequence[Sequence[Remedy]]) -> Iterator[tuple[str, Remedy]]:
    """Yield the remedies in the order of `sort_by_risk`, each after its connecting words, such as `or ` or `then `.

    The remedies of one finding are alternatives to each other.
    """
    previous: Remedy | None = None
    for remedy in sort_by_risk(chain.from_iterable(remedies_per_finding)):
        conjunction = _conjunction(previous, remedy, remedies_per_finding)
        warning = _risk_warning(previous, remedy)
        yield conjunction + warning, remedy
        previous = remedy


def _conjunction(previous: Remedy | None, remedy: Remedy, remedies_per_finding: Sequence[Sequence[Remedy]]) -> str:
    """Return the word that presents a remedy as the first one, an alternative, a follow-up or an addition."""
    if previous is None:
        return "next: "
    if previous.finishes_a_revert:  # that remedy starts its own run, so it needs no follow-up
        return "or "
    if remedy.purpose is Purpose.RERUN:  # a new run helps only after the cause is fixed
        return "then "
    if remedy.loss is not Risk.NOTHING:  # "also" would present a risky remedy as a required one
        return "or "
    is_for_same_finding = any(previous in group and remedy in group for group in remedies_per_finding)
    return "or " if is_for_same_finding else "also "


def _risk_warning(previous: Remedy | None, remedy: Remedy) -> str:
    """Return the words that warn of a remedy's risk, or "". Consecutive last resorts share one warning."""
    if remedy.finishes_a_revert:
        return f"{revert_introduction(remedy)}, "
    if not remedy.is_last_resort:
        return ""
    if previous is not None and _is_introduced_as_last_resort(previous):
        return ""
    return "as a last resort, "


def _is_introduced_as_last_resort(remedy: Remedy) -> bool:
    return remedy.is_last_resort and not remedy.finishes_a_revert


def revert_introduction(remedy: Remedy) -> str:
    """Return the words that introduce a remedy whose run rolls out a revert that was made in git.

    Such a remedy is listed first, where a reader expects the safest one, so the words state its risk.
    """
    risk = "can lose data" if remedy.is_last_resort else "skips a safeguard"
    return f"to finish the revert, which {risk}"
