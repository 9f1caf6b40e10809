"""Announce that a run will not finish its rollout, in the log, as an Event and as a notification."""

from dataclasses import dataclass, field

from guards.core.poll import Poll
from guards.core.rollout.messages.forecast import fills_the_workflow, past_the_deadline
from guards.core.rollout.messages.notifications import urgent_message
from guards.core.rollout.rules.waiting import active_time
from guards.kube.capi.events import announce_wait
from guards.kube.ports import Clock, ManagementCluster
from guards.output.journal import Journal
from guards.runner.notifier import Notifier
from guards.runner.session import Session


@dataclass
class Forecaster:
    cluster: ManagementCluster
    clock: Clock
    journal: Journal
    session: Session
    notifier: Notifier | None
    _logged: set[str] = field(default_factory=set)

    def announce(self, poll: Poll) -> Poll:
        """Announce each limit once. Call it before the gatekeeper, which may grant a permit at the first poll."""
        deadline = poll.parameters.deadline or self.session.argo_deadline
        findings = [
            *past_the_deadline(poll, deadline, active_time(poll)),
            *fills_the_workflow(poll, poll.memory.replaced),
        ]
        for finding in findings:
            message = urgent_message(poll, f"{finding.rule} {finding.key}", finding)
            if message.id not in self._logged:
                self._logged.add(message.id)
                self.session.renew_and_store(poll)  # the delivery must not be noted under the previous run's name
                self.journal.line(poll.now, finding)
                announce_wait(self.cluster, self.clock, poll, message)
            # An alert is kept firing only during the first machine, or it would last for days.
            is_known = poll.memory.told.get(message.id) and (poll.memory.replaced or poll.memory.updated_machines)
            if self.notifier is not None and not is_known:
                poll = self.notifier.tell(poll, [message])
        return poll
