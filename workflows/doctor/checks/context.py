"""Check that kubectl and other programs use the same kubeconfig context."""

from collections.abc import Iterator

from workflows.doctor.facts import DoctorFacts
from workflows.doctor.rows import ResultRow, failure_row, good


def check_context(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Check that all files in $KUBECONFIG set the same current context.

    If they differ, kubectl follows the first file, but Python's official client follows the last.
    """
    if facts.overridden_contexts:
        other_context = facts.overridden_contexts[-1]
        yield failure_row(
            f"kubectl uses {facts.context_name}; other programs may use {other_context}: $KUBECONFIG has both"
        )
    else:
        yield good(facts.context_name)
