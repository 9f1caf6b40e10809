"""Write a poll's results to the step's log and to the Cluster's Events, without repeating earlier ones."""

from collections.abc import Iterable
from dataclasses import dataclass, field

from guards.core.poll import Poll
from guards.core.rollout.messages import log_lines
from guards.core.rollout.messages.machine_events import MachineObservation, machine_change_events, observe_machines
from guards.core.rollout.messages.notifications import Message
from guards.core.verdict import Verdict
from guards.kube.capi.events import emit_wait_event
from guards.runner.poller import Poller


@dataclass
class Announcer:
    """Reports the polls of one step, and remembers what it has already reported."""

    poller: Poller
    _previous_machines: dict[str, MachineObservation] | None = None
    """The machines at the previous poll. None before the first."""
    _announced_ids: set[str] = field(default_factory=set)

    def log_machine_changes(self, poll: Poll) -> None:
        machines = observe_machines(poll)
        events = machine_change_events(poll.now, self._previous_machines, machines)
        self._previous_machines = machines
        self.poller.journal.record_events(events, poll.run_state.replaced_count, poll.run_state.updated_in_place_count)

    def log_verdict(self, poll: Poll, verdict: Verdict) -> None:
        self.poller.journal.log_new_lines(poll.now, *log_lines.verdict_lines(verdict))
        self.poller.journal.write_progress(*log_lines.weighted_progress(poll))

    def create_events(self, poll: Poll, messages: Iterable[Message]) -> None:
        """Create an Event on the Cluster for each message that this pod has not announced yet."""
        for message in messages:
            if message.id not in self._announced_ids:
                emit_wait_event(self.poller.observer.cluster, self.poller.clock, poll, message)
                self._announced_ids.add(message.id)
