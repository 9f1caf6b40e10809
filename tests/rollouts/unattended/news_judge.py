"""An oracle for notifications. It sees the machines, what people did and the receiver, and nothing of the product.

1. News is announced at the next pass: a worse state, a second cause, or a recovery after which the rollout could go on.
2. Only repeats are limited, so a machine that flaps causes no flood.
3. While every machine is available, a wait that a person has chosen is not urgent. Its advice skips no turn.
4. A failed read pages only after `stuckAfter`.
"""

from guards.shared.naming import HOLD_ANNOTATION
from guards.simulator import faults
from tests.rollouts.unattended.installation import PASS, Installation
from tests.support.rollouts.lab import DAY, HOUR

STUCK_AFTER = HOUR / 2
MOMENT = 120
"""How long a state must have lasted before anybody has to act on it."""


class NewsJudge:
    def __init__(self, site: JudgedInstallation) -> None:
        self.site = site
        self.seen_ready: set[str] = set()
        self.unavailable_since: dict[str, float] = {}
        self.last_unavailable_at = 0.0
        self.chosen_since: float | None = None
        self.announced: dict[str, float] = {}
        """When each piece of news last had to be announced."""
        self.unrecovered: set[str] = set()
        """The machines that a pass has found broken since the last run."""
        self._messages = 0

    def observe(self) -> None:
        site, now = self.site, self.site.seconds
        unavailable = set()
        for machine in site.machines():
            if machine.is_reported_ready() and not machine.deleted:
                self.seen_ready.add(machine.name)
            else:
                unavailable.add(machine.name)
        self.unavailable_since = {name: self.unavailable_since.get(name, now) for name in unavailable}
        if not self._is_whole():
            self.last_unavailable_at = now
        if not self._is_chosen():
            self.chosen_since = None
        elif self.chosen_since is None:
            self.chosen_since = now

        for message in site.messages[self._messages :]:
            self._check_urgency(message)
        self._messages = len(site.messages)

    def after_pass(self) -> None:
        site = self.site
        if site.unfinished:
            self.unrecovered.clear()
            self._check_waiting_run()
        elif site.is_visible and any(not machine.up_to_date for machine in site.machines()):
            self._check_worse_state()
            self._check_recovery()
        self._check_flood()

    def _is_whole(self) -> bool:
        is_complete = all(len(self.site.machines(pool)) >= pool.replicas for pool in self.site.pools())
        return is_complete and not self.unavailable_since

    def _is_chosen(self) -> bool:
        site = self.site
        is_braked = all(site.is_paused(pool) for pool in site.pools())
        return HOLD_ANNOTATION in site.cluster.annotations or is_braked or site.awaits_turn

    def _is_first_today(self, news: str) -> bool:
        is_first = self.site.seconds - self.announced.get(news, -2 * DAY) > DAY + HOUR
        self.announced[news] = self.site.seconds
        return is_first

    def _paged_since(self, since: float) -> bool:
        return any(message.urgent and message.at >= since for message in self.site.messages)

    def _check_worse_state(self) -> None:
        """A machine that fails is news at once. One that starts or leaves is news once it has had its time."""
        site = self.site
        for machine in site.machines():
            since = self.unavailable_since.get(machine.name)
            if since is None:
                continue
            is_in_transit = machine.deleted or machine.name not in self.seen_ready
            if site.seconds - since < (STUCK_AFTER if is_in_transit else 0) + MOMENT:
                continue
            self.unrecovered.add(machine.name)
            if self._is_first_today(f"{machine.name} is broken"):
                # A page in its first minutes can only say that it is on its way.
                news_since = since + 5 * 60 if is_in_transit else since - PASS * (since not in site.fault_times)
                assert self._paged_since(news_since), f"nobody was paged about {machine.name}"

    def _check_recovery(self) -> None:
        site = self.site
        if not self._is_whole() or site.seconds - self.last_unavailable_at < MOMENT:
            return
        is_blocked = HOLD_ANNOTATION in site.cluster.annotations or any(map(site.is_paused, site.pools()))
        if is_blocked:
            return
        for name in self.unrecovered:
            if self._is_first_today(f"{name} has recovered"):
                is_told = any(message.at >= self.last_unavailable_at for message in site.messages)
                assert is_told, f"the rollout could go on after {name}, and nobody was told"
        self.unrecovered.clear()

    def _check_waiting_run(self) -> None:
        """A deletion that does not end is news, whatever else the run has reminded of."""
        site = self.site
        if not (site.active and site.active.process):
            return
        for machine in site.machines():
            since = self.unavailable_since.get(machine.name, site.seconds)
            if machine.deleted and site.seconds - max(since, site.active.started_at) >= HOUR:
                assert self._paged_since(since), f"{machine.name} has been deleting for an hour in silence"

    def _check_urgency(self, message) -> None:
        site = self.site
        if site.awaits_turn and message.sender == "backstop":
            # The successor of `--replace` has the old spec, so that run ships no change.
            rollouts = [command for command in message.commands if "submit" in command and "--replace" not in command]
            assert not rollouts, f"skips the turn: {message.text}"

        has_other_cause = site.expiries or any(run.ending or not run.process for run in site.unfinished)
        was_ended_from_outside = message.sender != "backstop" and any(
            run.ending and (run.finished_at or message.at) >= message.at for run in site.runs
        )
        if not message.urgent or has_other_cause or was_ended_from_outside or self.chosen_since is None:
            return
        if message.at < self.chosen_since:
            return
        if not site.is_visible and site.whole_before_outage:
            assert message.at - site.outage_since >= STUCK_AFTER, f"a failed read pages at once: {message.text}"
        was_whole = self._is_whole() and message.at - self.last_unavailable_at > PASS
        assert not (was_whole and site.is_visible), f"a chosen wait pages: {message.text}"

    def _check_flood(self) -> None:
        """Since the last run or commit, each machine may fail, recover and fail again in a day, beside the reminder."""
        site = self.site
        since = max(site.seconds - DAY, site.people_acted_at, *(run.finished_at or site.seconds for run in site.runs))
        notices = [notice for notice in site.notices if notice.at > since]
        machines = {news.split()[0] for news, at in self.announced.items() if at > since}
        limit = 2 + 3 * len(machines | site.disturbed)
        assert len(notices) <= limit, f"{len(notices)} notices within a day: {notices[-1].text}"


class JudgedInstallation(Installation):
    """An installation with further events, whose notifications the NewsJudge checks."""

    def __init__(self, *arguments, **options) -> None:
        self.news = NewsJudge(self)
        self.messages = []
        self.awaits_turn = False
        """Whether a commit waits for the person or Workflow that starts this cluster's runs."""
        self.people_acted_at = 0.0
        self.fault_times: list[float] = []
        self.disturbed: set[str] = set()
        self.outage_since: float | None = None
        self.whole_before_outage = False
        super().__init__(*arguments, **options)

    @property
    def is_visible(self) -> bool:
        return self.outage_since is None

    def advance(self, *arguments, **options):
        self.news.observe()
        result = super().advance(*arguments, **options)
        self.news.observe()
        return result

    def run_pass(self) -> None:
        pings = len(self.pings)
        super().run_pass()
        self.news.observe()
        if len(self.pings) > pings:
            self.news.after_pass()

    def note(self, event: str) -> None:
        self.people_acted_at = self.seconds
        super().note(event)

    def push(self, *pools: str, **options) -> None:
        is_at_rest = self.converged and not self.unfinished and not self.records
        self.awaits_turn |= is_at_rest and not self.has_trigger
        super().push(*pools, **options)

    def begin(self, run) -> None:
        self.awaits_turn = False
        super().begin(run)

    def fail(self, name: str) -> None:
        faults.not_ready(self, name)
        self.fault_times.append(self.seconds)
        self.disturbed.add(name)
        self.referee.last_change = self.seconds

    def recover(self, name: str) -> None:
        machine = next((machine for machine in self.machines() if machine.name == name), None)
        if machine and machine.node:
            machine.node.status, machine.node.message = "True", ""
            self.refresh_all()
        self.referee.last_change = self.seconds

    def brake(self) -> None:
        self.note("brake")
        for pool in self.pools():
            faults.pause(self, pool.kind, pool.name)

    def release(self) -> None:
        self.note("release")
        for pool in self.pools():
            faults.resume(self, pool.kind, pool.name)

    def lose_sight(self) -> None:
        """Cut Cluster API off from the workload cluster, whose machines keep working."""
        self.outage_since, self.whole_before_outage = self.seconds, not self.news.unavailable_since
        self.disturbed.add("the workload API")
        faults.cut_workload_api(self)

    def regain_sight(self) -> None:
        faults.restore_workload_api(self)
        self.live(60)
        self.outage_since = None
