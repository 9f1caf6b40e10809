"""Turn causes and remedies into sentences. These are for people: no code may read them."""

from collections.abc import Iterable

from guards.shared.remedies import Remedy, Step, by_loss


def advised(cause: str, remedies: Iterable[Remedy]) -> str:
    """Return the cause and its remedies as one line, the least destructive remedy first."""
    ways = "; or ".join(map(instruction, by_loss(remedies)))
    return "; ".join(filter(None, (cause, ways and f"next: {ways}")))


def instruction(remedy: Remedy) -> str:
    """Return the steps of one remedy as one line."""
    return "; then ".join(map(_step, remedy.steps))


def _step(step: Step) -> str:
    return ": ".join(filter(None, (step.text, step.command)))
