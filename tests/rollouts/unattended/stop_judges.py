"""An oracle for stops. It knows what people did and what the machines are, and never reads the product's record."""

from guards.parameters import SCOPES
from guards.shared.naming import STOP_AFTER_MACHINE

PEOPLE = ("person", "workflow")
STOPS = ("stop", "terminate", "delete")


def has_passed_preflight(run) -> bool:
    return any(node["templateName"] == "preflight" and node["phase"] == "Succeeded" for node in run.nodes.values())


def covers(run, pool) -> bool:
    """Return whether the run was asked to roll out the pool, which a ClusterClass calls md-NAME."""
    names = run.parameters.pools
    own_names = {"control-plane"} if pool.scope == "control-plane" else {pool.name, f"md-{pool.name}"}
    is_named = not own_names.isdisjoint(names)
    return is_named if names else run.parameters.covers(pool.scope)


def _only_finishes_a_machine(run) -> bool:
    return run.record.annotations.get(STOP_AFTER_MACHINE) == run.name


def is_no_rollout(run) -> bool:
    """Return whether it is a repair run, a retry or a run with `--replace`."""
    return bool(run.parameters.repair or run.parameters.repair_machines or run.parameters.replace_machine)


def _can_end_a_stop(run) -> bool:
    return (
        run.creator in PEOPLE
        and not is_no_rollout(run)
        and not _only_finishes_a_machine(run)
        and run.retried_at is None
    )


def _run_of(site, grant):
    return next(run for run in reversed(site.runs) if run.name == grant.run)


def _is_repair(run, grant) -> bool:
    named = {*run.parameters.repair_machines, run.parameters.replace_machine}
    return run.parameters.repair or bool(named.intersection(grant.machines))


class StopJudge:
    """After a stop, no machine goes until a person starts a run.

    1. `stop` always counts. Argo's Stop, Terminate and Delete count once the run has passed preflight. The first two
       also count before that, unless the run is queued. So does the loss of the Lease, which may have held a stop.
    2. A person's run that passes preflight ends the stop for its scope. It does for the other scope too, if nothing is
       outdated, pending or paused there. One with `--pool` ends it for those pools only.
    3. Commits, repairs, retries, `--replace` and `stop --after-machine` end none.
    4. A run that was created before a stop ends none and takes no machine. Neither does one that Argo has retried.
    5. Nothing else is a stop, so no run fails with `[stopped]` unless there is one.
    """

    def __init__(self, site) -> None:
        self.site = site
        self.stopped_scopes = set()
        self.possibly_stopped_scopes = set()
        """Also those about which the rule says nothing, as after a Delete during preflight."""
        self.has_lost_lease = False
        """Whether no person's ordinary run has passed preflight since the Lease was lost."""
        self._named_since = set()
        self._run, self._may_end_stop = None, False
        self._possibly_stopped_at = self._lost_at = -1.0
        self._older_runs = set()

    def stopped(self) -> None:
        self.stopped_scopes, self.possibly_stopped_scopes = set(SCOPES), set(SCOPES)
        self._run, self._named_since = None, set()
        self._older_runs = set(self.site.runs)

    def lost_lease(self) -> None:
        """A person's run that has yet to pass preflight may end this stop, unless an earlier one has overtaken it."""
        self.follow()
        older_runs = self._older_runs | {run for run in self.site.runs if has_passed_preflight(run)}
        run = self._run if self._run not in older_runs else None
        self.stopped()
        self._run, self._older_runs, self.has_lost_lease = run, older_runs, True
        self._lost_at = self.site.seconds

    def forgot(self) -> None:
        self.stopped_scopes, self._older_runs, self.has_lost_lease = set(), set(), False

    def began(self, run) -> None:
        self.follow()
        assert run.creator != "backstop" or run.created_at <= self._lost_at or not self.has_lost_lease, (
            "the backstop has started a run although the Lease is lost"
        )
        self._run, self._may_end_stop = run, _can_end_a_stop(run) and run not in self._older_runs

    def follow(self) -> None:
        """Notice that a person's run has passed preflight, and that somebody has ended a run in Argo."""
        run = self._run
        if self.possibly_stopped_scopes:
            self._possibly_stopped_at = self.site.seconds
        if run and self._may_end_stop and has_passed_preflight(run):
            self._may_end_stop, self.has_lost_lease = False, False
            for scope in SCOPES:
                self._end_stop(run, scope)
        if run and run.ending in STOPS:
            self._run, self.possibly_stopped_scopes = None, set(SCOPES)
            if has_passed_preflight(run) or run.ending != "delete":
                self.stopped()
                self._older_runs = {each for each in self.site.runs if each.created_at <= run.asked_to_stop_at}

    def _end_stop(self, run, scope) -> None:
        site = self.site
        if scope not in self.possibly_stopped_scopes:
            return
        pools = [pool for pool in site.pools() if pool.scope == scope and not covers(run, pool)]
        if run.parameters.pools:
            self._named_since |= {pool.name for pool in site.pools() if covers(run, pool)}
            if any(pool.name not in self._named_since for pool in site.pools()) and pools:
                return
            pools = []
        is_outdated = any(not machine.up_to_date for pool in pools for machine in site.machines(pool))
        if is_outdated or any(map(site.is_paused, pools)):
            return
        self.stopped_scopes.discard(scope)
        may_be_pending = pools and (site.records or any(len(site.machines(pool)) != pool.replicas for pool in pools))
        if not may_be_pending:
            self.possibly_stopped_scopes.discard(scope)

    def retried(self) -> None:
        """If nothing had recorded how the run ended, that now counts as a stop."""
        self.follow()
        self.possibly_stopped_scopes = set(SCOPES)

    def is_older(self, run) -> bool:
        return run in self._older_runs

    def is_stopped(self, pool: str) -> bool:
        return self.site.pool(pool).scope in self.stopped_scopes and pool not in self._named_since

    def check(self, grant) -> None:
        run = _run_of(self.site, grant)
        assert run not in self._older_runs, f"{grant.machines} went for a run from before a stop"
        assert run.retried_at is None, f"{grant.machines} went after Retry"
        if not _is_repair(run, grant):
            assert not self.is_stopped(grant.pool.name), f"{grant.machines} went after a stop"

    def ended(self, run) -> None:
        """An event, or a Workflow of the user's, from the time of a stop may still be refused after its end."""
        self.follow()
        if run.ending in STOPS and run.started_at is None:
            self.possibly_stopped_scopes = set(SCOPES)
        if run.started_at is not None and run.retried_at is None and not run.ending and "[stopped]" in run.sentence:
            assert self._possibly_stopped_at >= run.created_at, f"nobody has stopped anything: {run.sentence}"
