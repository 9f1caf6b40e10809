"""The notices of the backstop (the periodic resync): when one is due, and the notice about a stalled run.

A run that polls sends its own notifications, and the backstop covers the time in which none does.

News is announced at the next pass, and only repeats are limited. For that, the Cluster's request record stores when
each topic, each cause and each recovery from a cause was last sent. A notice is due if one of its parts has not been
sent for a day, or for a week if the wait is deliberate. A recovery clears its cause, so that a relapse is news again.
A machine that flaps thus causes three messages a day: it has failed, it has recovered, and it has failed again.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from guards.core.explain.deletions import find_stuck_deletions
from guards.core.gate import commands
from guards.core.gate.machines.health import is_down
from guards.core.gate.machines.order import exclude_deleting
from guards.core.lease_state import LeaseState
from guards.core.model import Ready
from guards.core.poll import Poll, find_unavailable_machines, is_recently_created, timestamp_age
from guards.core.request_record import HELD_TOPIC, RECOVERED_TOPIC, RequestRecord, with_notification
from guards.core.rollout.tracking.attention import REMINDER_INTERVAL
from guards.core.rollout.tracking.connectivity import is_cluster_unreachable
from guards.core.verdict import Finding
from guards.core.wording import join_truncated
from guards.parameters import Scope
from guards.shared.remedies import Step, new_run_remedy

UNREACHABLE_CAUSE = "unreachable"
MAX_MACHINE_CAUSES = 20
"""How many unavailable machines are causes of their own. Causes are stored in the Lease, whose size is limited."""
MAX_LEASE_SILENCE = timedelta(minutes=15)
"""How long a run may leave its Lease unchanged before it is reported. A live run writes it every 15 seconds."""
START_GRACE = timedelta(minutes=40)
"""How long a run may take to reach its first poll, and how long a series of commits may delay a notice.

The value leaves room for two more passes of the backstop within an hour.
"""
WEEKLY_REMINDER = timedelta(days=7)


@dataclass(frozen=True, slots=True)
class BackstopNotice:
    """A notification that the backstop may send."""

    topic: str
    """The key under which the request record stores when this notice was last sent."""
    findings: tuple[Finding, ...]
    is_deliberate: bool = False
    """Whether a person has chosen this state. It then pages nobody, and is repeated only weekly."""
    causes: tuple[str, ...] = ()
    """What keeps the rollout from going on, such as `down w-1`. The values are stored."""
    ended_causes: tuple[str, ...] = ()
    """The announced causes that are over, if the rollout could now go on."""


@dataclass(frozen=True, slots=True)
class UnfinishedRun:
    """A Workflow of the Cluster that is queued or running."""

    name: str
    uid: str
    is_pending: bool
    is_queued_for_semaphore: bool
    """Whether it is waiting for its turn under `maxConcurrentClusters`."""
    last_activity_at: datetime
    """When its latest step began, or else when it was created."""


def is_notice_due(notice: BackstopNotice, record: RequestRecord, now: datetime) -> bool:
    """Return whether the notice has news, or was sent long enough ago for a reminder."""

    def is_due(topic: str, interval: timedelta) -> bool:
        sent_at = record.notified_at_by_topic.get(topic)
        # If the clock has been set back, `sent_at` can be far in the future.
        return sent_at is None or abs(now - sent_at) >= interval

    if any(is_due(f"{RECOVERED_TOPIC} {cause}", REMINDER_INTERVAL) for cause in notice.ended_causes):
        return True
    interval = WEEKLY_REMINDER if notice.is_deliberate else REMINDER_INTERVAL
    return any(is_due(topic, interval) for topic in (notice.topic, *_cause_topics(notice.causes)))


def with_delivery(record: RequestRecord, notice: BackstopNotice, now: datetime) -> RequestRecord:
    """Return the record after the notice has been sent."""
    ended = _cause_topics(notice.ended_causes)
    sent = {topic: at for topic, at in record.notified_at_by_topic.items() if topic not in ended}
    record = without_old_topics(replace(record, notified_at_by_topic=sent), now)
    recoveries = [f"{RECOVERED_TOPIC} {cause}" for cause in notice.ended_causes]
    for topic in (notice.topic, *_cause_topics(notice.causes), *recoveries):
        record = with_notification(record, topic, now)
    return record


def announced_causes(record: RequestRecord) -> tuple[str, ...]:
    """Return the causes that have been announced, and whose end has not."""
    prefix = f"{HELD_TOPIC} "
    return tuple(topic.removeprefix(prefix) for topic in record.notified_at_by_topic if topic.startswith(prefix))


def _cause_topics(causes: Iterable[str]) -> list[str]:
    return [f"{HELD_TOPIC} {cause}" for cause in causes]


def find_machine_problems(poll: Poll) -> dict[str, str]:
    """Describe what is wrong with the machines, by cause. A machine that starts or leaves has its usual time first."""
    snapshot = poll.snapshot
    stuck_after = poll.parameters.stuck_after
    unavailable = sorted(
        exclude_deleting(find_unavailable_machines(snapshot)), key=lambda machine: machine.scope is Scope.WORKERS
    )
    problems = {}
    for pool in snapshot.pools:
        if missing_count := max(pool.replicas - len(snapshot.machines_in_pool(pool)), 0):
            problems[f"missing {pool.name}"] = f"{pool} lacks {missing_count} of its {pool.replicas} machines"
    for deletion in find_stuck_deletions(poll):
        problems[f"deleting {deletion.machine}"] = f"{deletion.subject} {deletion.brief.text}"

    if is_cluster_unreachable(snapshot):
        cluster = snapshot.cluster
        since = max(
            (machine.ready_since or machine.created_at for machine in unavailable), default=snapshot.server_time
        )
        if cluster.remote_connection_status is Ready.FALSE:
            since = cluster.remote_connection_since or since
        if timestamp_age(since, poll) >= stuck_after:
            problems[UNREACHABLE_CAUSE] = f"the state of the Nodes has been unknown since {since:%Y-%m-%d %H:%M} UTC"
        return problems

    down = [machine for machine in unavailable if is_down(machine, poll) and not machine.maintenance_annotations]
    for machine in down[:MAX_MACHINE_CAUSES]:
        is_starting = is_recently_created(machine, poll) and timestamp_age(machine.created_at, poll) < stuck_after
        is_node_ready = machine.node_ready_status is Ready.TRUE
        if not machine.was_node_never_ready and not (is_starting and is_node_ready):
            problems[f"down {machine.name}"] = f"Machine {machine.name} is unavailable"
        elif not is_starting:
            # One cause for the pool, because a MachineHealthCheck may replace such a machine again and again.
            problems[f"starting {machine.pool}"] = f"Machine {machine.name} has not come up"
    return problems


def describe_problems(problems: Mapping[str, str], record: RequestRecord) -> str:
    """Join the first few problems, beginning with those that are news."""
    announced = announced_causes(record)
    return join_truncated(problems[cause] for cause in sorted(problems, key=lambda cause: cause in announced))


def without_old_topics(record: RequestRecord, now: datetime) -> RequestRecord:
    """Return the record without the notifications that were sent a week ago or earlier."""
    sent = record.notified_at_by_topic
    recent = {topic: sent_at for topic, sent_at in sent.items() if abs(now - sent_at) < WEEKLY_REMINDER}
    return replace(record, notified_at_by_topic=recent)


def stalled_run_notice(
    poll: Poll, runs: list[UnfinishedRun], lease_state: LeaseState, record: RequestRecord | None = None
) -> BackstopNotice | None:
    """Return a notice if the run at the head of the Cluster's queue shows no sign of life, or None."""
    # The head of the queue is a running Workflow if there is one, or else the one that has been pending longest.
    run = min(runs, key=lambda run: (run.is_pending, run.last_activity_at))
    if run.is_queued_for_semaphore:
        return None

    last_run = lease_state.last_run
    # A run that was queued has had its turn only since the last poll of the run before it.
    idle_since = max(run.last_activity_at, last_run.recorded_at) if last_run else run.last_activity_at
    if last_run and last_run.run_uid == run.uid:
        state = "has stopped polling"
        is_supervising = last_run.exit is None
        timeout = MAX_LEASE_SILENCE if is_supervising else START_GRACE
    else:
        state = "has not begun to supervise the rollout"
        timeout = START_GRACE
    if poll.snapshot.server_time - idle_since < timeout:
        return None

    text = f"run {run.name} {state}, and has blocked every other run since {idle_since:%Y-%m-%d %H:%M} UTC"
    problems = find_machine_problems(poll)
    if problems:
        text += f"; {describe_problems(problems, record or RequestRecord())}"
    stop = Step("if it cannot go on, stop it", commands.cli(poll, "stop"))
    remedies = (commands.explain_remedy(poll), new_run_remedy(commands.submit(poll), stop))
    return BackstopNotice(
        f"stalled {run.uid}", (Finding("stalled-run", text, remedies=remedies),), causes=tuple(problems)
    )
