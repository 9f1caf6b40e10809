"""Oracles for stops. They know what people did and what the machines are, and never read the product's record."""

from guards.parameters import SCOPES
from guards.shared.naming import STOP_AFTER_MACHINE

PEOPLE = ("person", "workflow")
STOPS = ("stop", "terminate", "delete")


def _has_passed_preflight(run) -> bool:
    return any(node["templateName"] == "preflight" and node["phase"] == "Succeeded" for node in run.nodes.values())


def _only_finishes_a_machine(run) -> bool:
    return run.record.annotations.get(STOP_AFTER_MACHINE) == run.name


def _can_end_a_stop(run) -> bool:
    is_repair = run.parameters.repair or run.parameters.repair_machines
    return run.creator in PEOPLE and not is_repair and not _only_finishes_a_machine(run)


def _run_of(site, grant):
    return next(run for run in reversed(site.runs) if run.name == grant.run)


def _is_repair(run, grant) -> bool:
    return run.parameters.repair or bool(set(grant.machines) & set(run.parameters.repair_machines))


class LastingStopJudge:
    """The rule with `stopUntilSubmit`: after a stop, no machine goes until a person starts a run.

    1. `stop` always counts. Argo's Stop, Terminate and Delete count once the run has passed preflight.
    2. A person's run that passes preflight ends the stop for its scope. It does for the other scope too, if nothing is
       outdated, pending or paused there.
    3. Commits, repairs, retries and `stop --after-machine` end none.
    4. Nothing else is a stop, so no run fails with `[stopped]` unless there is one.
    """

    def __init__(self, site) -> None:
        self.site = site
        self.stopped_scopes = set()
        self.possibly_stopped_scopes = set()
        """Also those about which the rule says nothing, as after a Terminate during preflight."""
        self._run, self._may_end_stop = None, False
        self._possibly_stopped_at = -1.0

    def committed(self, pools) -> None:
        """No commit ends a stop."""

    def stored_by_earlier_release(self) -> None:
        """Such a stop has the same meaning."""

    def stopped(self) -> None:
        self.stopped_scopes, self.possibly_stopped_scopes = set(SCOPES), set(SCOPES)
        self._run = None

    def forgot(self) -> None:
        self.stopped_scopes = set()

    def began(self, run) -> None:
        self.follow()
        self._run, self._may_end_stop = run, _can_end_a_stop(run)

    def follow(self) -> None:
        """Notice that a person's run has passed preflight, and that somebody has ended a run in Argo."""
        run = self._run
        if self.possibly_stopped_scopes:
            self._possibly_stopped_at = self.site.seconds
        if run and self._may_end_stop and _has_passed_preflight(run):
            self._may_end_stop = False
            for scope in SCOPES:
                self._end_stop(run, scope)
        if run and run.ending in STOPS:
            self._run, self.possibly_stopped_scopes = None, set(SCOPES)
            if _has_passed_preflight(run):
                self.stopped()

    def _end_stop(self, run, scope) -> None:
        site = self.site
        pools = [] if run.parameters.covers(scope) else [pool for pool in site.pools() if pool.scope == scope]
        is_outdated = any(not machine.up_to_date for pool in pools for machine in site.machines(pool))
        if is_outdated or any(map(site.is_paused, pools)):
            return
        self.stopped_scopes.discard(scope)
        may_be_pending = pools and (site.records or any(len(site.machines(pool)) != pool.replicas for pool in pools))
        if not may_be_pending:
            self.possibly_stopped_scopes.discard(scope)

    def is_stopped(self, pool: str) -> bool:
        return self.site.pool(pool).scope in self.stopped_scopes

    def check(self, grant) -> None:
        if not _is_repair(_run_of(self.site, grant), grant):
            assert not self.is_stopped(grant.pool.name), f"{grant.machines} went after a stop"

    def ended(self, run) -> None:
        """An event, or a Workflow of the user's, from the time of a stop may still be refused after its end."""
        if run.ending in STOPS and run.started_at is None:
            self.possibly_stopped_scopes = set(SCOPES)
        if run.started_at is not None and not run.ending and "[stopped]" in run.sentence:
            assert self._possibly_stopped_at >= run.created_at, f"nobody has stopped anything: {run.sentence}"


class SpecStopJudge:
    """The rule without that key: a stop applies to the spec that each pool has at that moment.

    1. It ends for a pool whose machines get a new spec. An interrupted spec is stopped again if it returns.
    2. It ends for the pools in the scope of a person's later run that passes preflight. One that an earlier release has
       stored ends only by such a run.
    3. No machine leaves a stopped pool, except by a repair or as the successor that a retry names, and no automatic run
       takes a worker past a stopped control plane.
    """

    def __init__(self, site) -> None:
        self.site = site
        self.stopped_pools: set[str] = set()
        self.stopped_by_earlier_release: set[str] = set()
        self.interrupted_specs: set[tuple] = set()
        self._lifting_run = None
        """A person's run that has begun since the last stop, until its preflight is over."""
        self._stoppable_run = None
        """The run whose end in Argo would be a new stop. Nothing can record that for a run whose pods cannot start."""

    def committed(self, pools) -> None:
        self.stopped_pools -= set(pools)

    def stopped(self) -> None:
        site = self.site
        self.stopped_pools, self._lifting_run, self._stoppable_run = {pool.name for pool in site.pools()}, None, None
        for pool in site.pools():
            if not all(machine.up_to_date for machine in site.machines(pool)):
                self.interrupted_specs.add((pool.name, pool.template))

    def stored_by_earlier_release(self) -> None:
        self.stopped_by_earlier_release = {pool.name for pool in self.site.pools()}

    def forgot(self) -> None:
        self.stopped_pools, self.stopped_by_earlier_release, self.interrupted_specs = set(), set(), set()

    def began(self, run) -> None:
        self.follow()
        if _only_finishes_a_machine(run):
            return
        self._stoppable_run = run if self.site.can_pull else None
        if _can_end_a_stop(run):
            self._lifting_run = run

    def follow(self) -> None:
        """Notice that a person's run has passed preflight, and that somebody has ended a run in Argo."""
        run = self._lifting_run
        if run and _has_passed_preflight(run):
            in_scope = {pool.name for pool in self.site.pools() if run.parameters.covers(pool.scope)}
            self.stopped_pools -= in_scope
            self.stopped_by_earlier_release -= in_scope
            self.interrupted_specs = {(pool, spec) for pool, spec in self.interrupted_specs if pool not in in_scope}
            self._lifting_run = None
        if self._stoppable_run and self._stoppable_run.ending in STOPS:
            self.stopped()

    def is_stopped(self, pool: str) -> bool:
        has_returned = (pool, self.site.pool(pool).template) in self.interrupted_specs
        return has_returned or pool in self.stopped_pools | self.stopped_by_earlier_release

    def check(self, grant) -> None:
        run = _run_of(self.site, grant)
        if _is_repair(run, grant):
            return
        assert not self.is_stopped(grant.pool.name), f"{grant.machines} left a stopped pool"
        if run.creator not in PEOPLE and self.is_stopped("cp"):
            control_plane = self.site.machines(self.site.control_plane)
            assert all(machine.up_to_date for machine in control_plane), f"{grant.machines} passed the control plane"

    def ended(self, run) -> None:
        """Which commits end this kind of stop is left to the tests of single events."""
