"""An oracle for unattended rollouts. It knows what people did, and never reads the product's record of that.

1. No machine goes that nobody asked for.
2. A commit that does not boot costs one machine.
3. Whatever needs a person is announced within an hour, with a command, or the ping stops.
4. Reminders come at most daily, and a cluster that needs nothing causes none.
5. A stop holds, and a lost Lease is one. `stop_judges` has that rule.
6. Scaling the control plane releases no worker commit. `worker_judge` has that rule.
7. A pool that `--pool` has left waits for a person. `pool_judge` has that rule.
8. A MachineHealthCheck's deletion needs no request, and changes none. `health_check_judge` has its rule.
"""

import re
from collections import Counter
from dataclasses import dataclass

from guards.shared.naming import STOP_AFTER_MACHINE
from tests.rollouts.unattended.health_check_judge import HealthCheckJudge, is_for_a_health_check
from tests.rollouts.unattended.pool_judge import PoolJudge
from tests.rollouts.unattended.stop_judges import PEOPLE, StopJudge, covers, is_no_rollout
from tests.rollouts.unattended.worker_judge import WorkerJudge
from tests.support.rollouts.lab import DAY, HOUR
from tests.support.simulator import permit_edits

ACCIDENTS = ("lost-pod", "full")
OF_ONE_RUN = {"workflow_name", "workflow_uid", "tcp_generation", "acknowledge", "repair_machines", "scope", "pools"}
"""A request has the specs of its scope only, so a continuation can narrow that, but not widen it."""
OF_THE_TEMPLATE = {"windows", "deadline"}


@dataclass
class Request:
    run: object
    specs: dict
    may_continue: bool = True


class RequestJudge:
    def __init__(self, site) -> None:
        self.site = site
        self.last_change = 0.0
        self.request: Request | None = None
        self.stops = StopJudge(site)
        self.workers = WorkerJudge(site)
        self.pools = PoolJudge(site)
        self.health_checks = HealthCheckJudge(site)
        self.new_changes: set[str] = set()
        """The pools with a commit or a rotation for which no run has begun."""
        self.has_new_commit = False
        """Whether no run has begun for the control plane's last commit."""
        self.allowed: dict[str, dict] = {}
        """By a run's name, the spec to which it may take each pool."""
        self._rotations, self._grants, self._notices = 0, 0, 0
        self._committed_at = -DAY
        self._waits_since: float | None = None
        self._machines: list = []
        site.event_callbacks.append(self._check_grants)

    def specs(self) -> dict:
        """Return what Git asks of each pool. Only a ClusterClass changes versions here, and for both pools."""
        control_plane = self.site.control_plane.template
        specs = {pool.name: (pool.template.config, control_plane.version) for pool in self.site.pools()}
        return specs | {"cp": (control_plane, self._rotations)}

    def committed(self, pools) -> None:
        """The machines of these pools have got a new spec."""
        self._check_grants()
        self.workers.committed(pools)
        self.new_changes |= set(pools)
        if "cp" in pools:
            self.has_new_commit, self._committed_at = True, self.site.seconds

    def scaled(self, pool: str) -> None:
        """Any edit of the control plane triggers a run, which `workers` and `stops` limit."""
        if pool == "cp":
            self.has_new_commit, self._committed_at = True, self.site.seconds

    def rotated(self) -> None:
        if self.site.active is None:  # to a run, these are more machines of the same spec
            self._rotations += self.request is None or not self.request.may_continue
        self.new_changes.add("cp")

    def stopped(self) -> None:
        """`stop` withdraws all that was asked for."""
        self._check_grants()
        self.request, self.has_new_commit = None, False
        self.allowed.clear()
        self.stops.stopped()

    def lost_lease(self) -> None:
        """Nothing that was asked for before counts any longer, and nothing is excused."""
        self._check_grants()
        self.request, self.has_new_commit = None, False
        self.stops.lost_lease()

    def forgot(self) -> None:
        self.request = None
        self.stops.forgot()
        self.pools.forgot()
        self.has_new_commit |= self.site.seconds - self._committed_at < DAY

    def began(self, run) -> None:
        self.stops.began(run)
        self.workers.began(run)
        self.pools.began(run)
        if run.retried_at is not None or (run.creator in PEOPLE and self.stops.is_older(run)):
            return
        specs = {name: spec for name, spec in self.specs().items() if covers(run, self.site.pool(name))}
        self.allowed[run.name] = {}
        if run.creator == "backstop" and run.parameters.repair:
            return  # it is allowed no pool's spec
        if run.creator == "backstop":
            assert not run.parameters.acknowledges, "the backstop acknowledges a failure"
        if run.record.annotations.get(STOP_AFTER_MACHINE) == run.name:
            return
        is_repair = is_no_rollout(run)
        if self._is_new_request(run):
            self.request = Request(run, specs)
            self.allowed[run.name] = specs
            if self._is_latest(run) and self.site.can_pull and not is_repair:
                self.new_changes -= set(specs)
                self.has_new_commit &= "cp" not in specs
        elif self._is_continuation(run):
            others = OF_ONE_RUN | OF_THE_TEMPLATE
            asked, given = (each.parameters.model_dump(exclude=others) for each in (self.request.run, run))
            self.allowed[run.name] = self.request.specs if given == asked else {}

    def _is_latest(self, run) -> bool:
        generation = run.parameters.tcp_generation
        return not generation or int(generation) == self.site.control_plane.generation

    def _is_new_request(self, run) -> bool:
        if run.creator in PEOPLE:
            return True
        if self.has_new_commit and self.site.has_trigger:
            return True
        is_opted_in = run.creator == "backstop" and self.site.starts == "all" and self.site.has_trigger
        return is_opted_in and bool(self.new_changes)

    def _is_continuation(self, run) -> bool:
        if run.creator != "backstop" or self.site.starts == "lost-events" or self.request is None:
            return False
        first = self.request.run
        return (
            self.request.may_continue
            and first.creator != "workflow"
            and not (first.parameters.repair or first.parameters.replace_machine)
        )

    def ended(self, run) -> None:
        self._check_grants()
        self.stops.ended(run)
        self.workers.ended(run)
        if self.allowed.pop(run.name, None) and self.request:
            if run is not self.request.run and run.sentence.startswith("superseded"):
                return  # a continuation that did not begin leaves the request as it was
            was_held = run.exit == 3 and "[hold]" in run.sentence
            self.request.may_continue = run.ending in ACCIDENTS or was_held

    def _check_grants(self) -> None:
        site = self.site
        self.stops.follow()
        self.pools.follow()
        for grant in site.grants[self._grants :]:
            self._grants += 1
            self._waits_since, self.last_change = None, site.seconds
            if "run" in grant.entry:  # a go-ahead; the `Judge` has compared it with the run's machine
                self.stops.check(grant)
                continue
            if is_for_a_health_check(grant):
                assert all(site.machine(name) is None or site.machine(name).up_to_date for name in grant.machines)
                continue
            name, allowed = grant.pool.name, self.allowed.get(grant.run, {})
            is_own_control_plane = name == "cp" and name in allowed  # its newest spec is followed without a trigger too
            follows_commit = bool(allowed) and self.has_new_commit and (site.has_trigger or is_own_control_plane)
            # A commit during a run may replace that run's own successor if it cannot boot, but no working machine.
            unbootable = {machine.name for machine in site.machines() if machine.template in site.unbootable}
            is_fix = name in allowed and bool(grant.machines) and set(grant.machines) <= unbootable
            is_asked_for = allowed.get(name) == self.specs()[name] or follows_commit or is_fix
            assert is_asked_for, f"nobody asked for {grant.machines}"
            self.stops.check(grant)
            self.workers.check(grant)
            self.pools.check(grant)

    def check(self) -> None:
        machines = [(machine.name, machine.is_reported_ready()) for machine in self.site.machines()]
        if machines != self._machines:
            self._machines, self.last_change = machines, self.site.seconds
        self._check_grants()
        self._check_cost()
        self._check_silence()
        self._check_reminders()

    def _check_cost(self) -> None:
        costs = Counter(machine.template for machine in self.site.machines())
        for template in self.site.unbootable:
            assert costs[template] <= 1, f"{template} does not boot, and has cost {costs[template]} machines"

    def _check_silence(self) -> None:
        site, run = self.site, self.site.active
        waits_as_configured = run and run.process and run.suspension and run.suspension.until
        is_pinging = site.pings and site.seconds - site.pings[-1] < HOUR / 4
        if site.converged or waits_as_configured or not is_pinging:
            self._waits_since = None
        elif self._waits_since is None:
            self._waits_since = site.seconds
        elif site.seconds - self._waits_since >= HOUR:
            since = max((grant.at for grant in site.grants if not is_for_a_health_check(grant)), default=0)
            assert site.advised("", since), "the rollout has waited for an hour in silence"

    def _check_reminders(self) -> None:
        site, notices = self.site, self.site.notices
        for index in range(self._notices, len(notices)):
            notice = notices[index]
            assert notice.commands, f"no next command: {notice.text}"
            has_cause = not site.converged or site.unfinished or site.expiries or site.records
            has_cause = has_cause or permit_edits.status(site).get("overrides") or self.stops.has_lost_lease
            assert has_cause, f"a needless notification: {notice.text}"
            for earlier in notices[:index]:
                if earlier.at >= self.last_change and _without_numbers(earlier) == _without_numbers(notice):
                    assert notice.at - earlier.at >= DAY - 1, f"a reminder within a day: {notice.text}"
        self._notices = len(notices)


def _without_numbers(notice) -> str:
    return re.sub(r"(\d+[dhms]?)+", "", notice.text)
