"""The command that starts a Cluster's next run."""

from dataclasses import replace

from guards.core.rollout.rules.last_run import last_run
from guards.core.verdict import Finding
from guards.parameters import Scope
from workflows.live.insight import ours
from workflows.live.situation import Situation
from workflows.terminal.options import ARGO_NAMESPACE


def submit_command(now: Situation, scope: Scope = Scope.ALL) -> str:
    words = [f"-n {now.namespace}"] if now.namespace != ARGO_NAMESPACE else []
    words += [f"--scope {scope}"] if scope is not Scope.ALL else []
    words += ["--acknowledge"] if unacknowledged(now) else []
    return ours("submit", now.poll.snapshot, *words, "--watch")


def unacknowledged(now: Situation) -> list[Finding]:
    """Return the earlier run's failures that would block a new run unless it is submitted with `--acknowledge`."""
    asked = now.poll.parameters.model_copy(update={"acknowledge": False})
    return list(last_run(replace(now.poll, parameters=asked), now.ledger))
