"""Run a drill from Python. A drill tries a run's preconditions, checks and hooks without removing a machine."""

import os
from contextlib import closing
from dataclasses import dataclass
from datetime import timedelta
from typing import TYPE_CHECKING

from guards.drill.rows import DrillRow
from workflows.drills.workflow import run_drill
from workflows.library.arguments import parse_timeout, resolve_target
from workflows.library.errors import translate_errors
from workflows.library.runs import make_connector
from workflows.site import Site

if TYPE_CHECKING:
    from hera.workflows import WorkflowsService


@dataclass(frozen=True)
class DrillResult:
    """The result of a drill. In a boolean context it is true only if no item failed."""

    name: str
    """The name of the Workflow."""
    rows: tuple[DrillRow, ...]
    """One row per item, with `item`, `result` (`good`, `bad`, or `unknown` if it was not tried), `seen` and `next`."""

    def __bool__(self) -> bool:
        return all(row.result != "bad" for row in self.rows)


def drill(  # noqa: PLR0913 - the flags of the command
    site: Site | str | os.PathLike[str],
    cluster: str | None = None,
    *,
    timeout: float | timedelta | None = None,
    namespace: str | None = None,
    kubeconfig: str | os.PathLike[str] | None = None,
    context: str | None = None,
    service: "WorkflowsService | None" = None,  # noqa: UP037 - inspect.signature would evaluate it
) -> DrillResult:
    """Run a drill, as `capi-rollout drill` does, and return its result. The arguments are those of `submit` and `wait`.

    Raises:
        RunError: The drill could not be submitted or read, or the timeout expired (exit code 124).
    """
    target = resolve_target(site, cluster, parameters=None, namespace=namespace)
    limit = parse_timeout(timeout)
    with translate_errors():
        open_backend = make_connector(kubeconfig, context, service)
        with closing(open_backend()) as backend:
            name, rows = run_drill(backend, target, limit, lambda _message: None)
    return DrillResult(name, tuple(rows))
