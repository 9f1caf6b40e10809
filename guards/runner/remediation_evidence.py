"""Read what a remediation is decided on: the machines' answers through the Talos API, and the cluster's state."""

from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime, timedelta

from guards.core.evidence import TalosAnswers
from guards.core.model import Snapshot
from guards.core.poll import Poll
from guards.core.remediation.advice import list_talos_targets
from guards.core.remediation.credential import unusable_credential_reason
from guards.kube.ports import Clock
from guards.parameters import Parameters, Scope
from guards.probes.prober import SLOW_EVALUATION
from guards.talos.ports import (
    BadCredential,
    NoCredential,
    TalosMachines,
)

TALOS_QUERY_INTERVAL = timedelta(seconds=10)
"""The minimum interval between Talos API queries while a machine is down, however often the cluster changes."""


@dataclass
class EvidenceReader:
    """Queries the machines for one step, and keeps their latest answers."""

    clock: Clock
    talos: TalosMachines
    scope: Scope
    relist: Callable[[], Snapshot]
    """A function that relists all kinds in a single attempt. Raises KubeError."""
    last_answers: TalosAnswers | None = None

    def recent_answers(self, poll: Poll) -> TalosAnswers:
        if self.last_answers is None or poll.now - self.last_answers.begun_at >= TALOS_QUERY_INTERVAL:
            self.last_answers = self.talos.ask(list_talos_targets(poll, self.scope))
        return self.last_answers

    def read_fresh(self, poll: Poll) -> tuple[Snapshot, TalosAnswers]:
        """Ask the machines, and reread the cluster."""
        self.last_answers = self.talos.ask(list_talos_targets(poll, self.scope))
        began_at = self.clock.now()
        snapshot = self.relist()
        if snapshot.taken_at - began_at > SLOW_EVALUATION:
            # Reading the cluster was slow. Query Talos again, or its answers would be too old to act on.
            self.last_answers = self.talos.ask(list_talos_targets(poll, self.scope))
        return snapshot, self.last_answers


def credential_problem(talos: TalosMachines, now: datetime, parameters: Parameters) -> str | None:
    """Return why the Talos credential must not be used now, or None if it is usable.

    It is read each time, because the Secret can change.
    """
    try:
        return unusable_credential_reason(talos.credential(), now, parameters)
    except (NoCredential, BadCredential) as error:
        return str(error)
