"""What a test can observe of a simulated cluster: notifications, the alert, stored records, permits and removals."""

import math
from types import SimpleNamespace

from tests.support.rollouts.harness import Cluster
from tests.support.simulator import permit_edits

ATTENTION = "capi-rollout.attention.homelab"


class Observed(Cluster):
    def __init__(self, *changed: str, **options) -> None:
        super().__init__(*changed, **options)
        self.messages: list[SimpleNamespace] = []
        self.receiver = SimpleNamespace(send=self._receive)

    def _receive(self, message) -> None:
        brake = (each for each in message.commands if each not in message.text)
        seen = {"event": message.event, "urgent": message.urgent, "text": " ".join((message.text, *brake))}
        self.messages.append(SimpleNamespace(at=self.seconds, **seen))

    @property
    def urgent(self) -> list[SimpleNamespace]:
        return [message for message in self.messages if message.urgent]

    @property
    def attention_since(self) -> str | None:
        """The time since which the run has needed an operator, from the Lease that the Prometheus alert reads.

        None if unset.
        """
        lease = self.find("Lease", ATTENTION)
        return lease and lease.body["spec"].get("renewTime")

    @property
    def alerting(self) -> bool:
        return bool(self.attention_since)

    @property
    def records(self) -> list[dict]:
        return list((permit_edits.status(self).get("replacements") or {}).values())

    @property
    def only_record(self) -> dict:
        (only,) = self.records
        return only

    @property
    def most_records(self) -> int:
        return max(len((each.status or {}).get("replacements") or {}) for each in self.admission.permit_revisions)

    @property
    def permitted(self) -> list[str]:
        """The names of the machines that each permit allowed to be removed at the time it was granted."""
        return [name for grant in self.grants for name in grant.machines]

    def removed_at(self, name: str) -> float:
        return self.judge.removals[name].at

    def granted_at(self, name: str) -> float:
        return next((grant.at for grant in self.grants if name in grant.machines), math.inf)

    def is_ready(self, name: str) -> bool:
        return (machine := self.machine(name)) is not None and machine.is_reported_ready()

    def on_ready(self, name: str, action, *arguments, delay: float = 0, **keywords) -> None:
        self.schedule_when(lambda: self.is_ready(name), lambda: self.after(delay, action, *arguments, **keywords))

    def on_grant(self, action, *arguments, delay: float = 0, **keywords) -> None:
        self.schedule_when(lambda: bool(self.grants), lambda: self.after(delay, action, *arguments, **keywords))

    def available_at(self, name: str) -> float:
        """Return the simulated second at which the machine became Available, rounded down as in the API."""
        condition = self.machine(name).conditions["Available"]
        assert condition.status == "True", f"{name} is not available"
        return (condition.last_transition_at.replace(microsecond=0) - self.engine.start).total_seconds()
