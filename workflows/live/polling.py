"""Poll everything that the CLI reports on: the cluster, its Lease and its latest run.

A command creates one `SituationReader`. Each call of its `poll` returns a `Situation`, from which the output is
derived. The reader evaluates the same rules as a run, but stores nothing in the cluster.

One poll has three stages:

1. Read the snapshot, the Cluster's Workflows and the Lease. If the user may not list the Workflows or read the Lease,
   the poll goes on without them, and `Situation.read_errors` says so.
2. With the gate, complete the snapshot: test the admission policy with a dry run, mark the pools that it does not
   match (gaps), and add the heartbeats, which are the Leases of the workload cluster's Nodes.
3. Reconstruct the run's parameters and state, and build the `Poll`. The rules depend on what a run remembers, such as
   how long it has waited. A run also *pins* each pool: it saves the spec that the pool had at the start, to detect
   later changes. The CLI may start in the middle of a rollout, so it takes this state from the Lease where possible,
   and otherwise from the current snapshot. Later polls continue from the CLI's own previous state.
"""

from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from functools import cached_property

from guards.core.checkpoint import restore_run_state, with_history
from guards.core.lease_state import LeaseState, is_run_under_way
from guards.core.model import Snapshot
from guards.core.poll import Poll, is_ready
from guards.core.request_record import RequestRecord
from guards.core.requests.limits import with_limits
from guards.core.requests.next_start import StartFacts
from guards.core.rollout.advance import build_poll
from guards.core.rollout.tracking.connectivity import is_cluster_unreachable
from guards.core.rollout.tracking.pools import create_pinned_pool
from guards.core.run_state import RunState
from guards.flags import BadInput, read_parameters
from guards.kube.access import LEASE, WORKFLOW
from guards.kube.argo.starts import read_start_facts
from guards.kube.errors import Forbidden, KubeError, Malformed, NotFound, NotServed, UnknownApi
from guards.kube.fields import get_str, get_time
from guards.kube.lease.annotations import parse_lease_state
from guards.kube.lease.bodies import LEASE_DURATION
from guards.kube.lease.lock import UnreadableLease
from guards.kube.lease.requests import read_request_record
from guards.kube.ports import ManagementCluster
from guards.kube.rate_limit import INTERACTIVE_RATE, RateLimiter
from guards.parameters import USER_PARAMETER_SPECS, AutomaticRuns, Parameters
from guards.runner.poller import Poller
from guards.runner.requests import with_missed_ending
from guards.shared.naming import lease_name
from workflows.live.gaps import GapReader, mark_ungated_pools
from workflows.live.gate import Liveness, PolicyTestResult, check_policy, is_gate_active
from workflows.live.heartbeats import HeartbeatReader
from workflows.live.known_waits import with_known_waits
from workflows.live.mode import FIXED_PARAMETERS, DetectedMode
from workflows.live.run import Run, find_failed_rollout, parse_run, run_label_selector, select_current_run
from workflows.live.situation import LeaseHolder, Situation

_POLICY_TEST_TTL = timedelta(seconds=30)  # how long `watch` trusts a dry run that has shown the policy to be active


@dataclass
class SituationReader:
    """Polls one cluster, its Lease and its runs for the CLI. Like a run, it keeps state from one poll to the next.

    Its methods raise the errors of guards.kube.errors.
    """

    cluster: ManagementCluster
    poller: Poller  # reads the Cluster API objects, with the budgets and timeouts of the Cluster's next run
    run_namespace: str
    run_name: str = ""  # the Workflow to report on; if empty, the Cluster's latest run
    rate_limiters: tuple[RateLimiter, ...] = ()
    mode: DetectedMode = field(default_factory=DetectedMode)
    finds_stray_nodes: bool = False  # it reads the Node Leases even if no rollout is pending
    _policy_verified_at: datetime | None = None  # None unless the latest dry run has shown the policy to be active
    _run_state: RunState | None = None  # after the previous poll
    _request_record: RequestRecord = field(default_factory=RequestRecord)  # as of the latest call of `read_lease`
    _read_errors: dict[str, str] = field(default_factory=dict)  # of the Lease and the Workflows, by kind

    @property
    def parameters(self) -> Parameters:
        return self.poller.observer.parameters

    def poll(self) -> Situation:
        """Read the cluster, its runs and its Lease once, and test the admission policy."""
        snapshot = self.poller.poll()
        runs = self.poller.call_with_retries(self._read_runs)
        run = select_current_run(runs)
        queued_runs = tuple(other for other in runs if other.is_active and other is not run)
        lease_state, holder = self.poller.call_with_retries(self.read_lease)
        if holder and any(holder.matches_run(other) for other in runs if not other.is_active):
            holder = None  # a run that is terminated leaves its Lease behind

        last_run_ended_at = lease_state.last_run.recorded_at if lease_state.last_run else None
        snapshot, policy_test_result = self._test_policy(snapshot, holder, last_run_ended_at)
        gaps = self._gap_reader.find_gaps(snapshot) if is_gate_active(snapshot) else ()
        snapshot = mark_ungated_pools(snapshot, gaps)
        snapshot = self.with_heartbeats(snapshot)

        if run and run.is_active:
            request_record = self._request_record
        else:
            request_record = self.request_record_with_outcome(lease_state, holder)
        poll = self._reconstruct_poll(snapshot, lease_state, holder, run, request_record)

        return Situation(
            poll=poll,
            lease_state=lease_state,
            lease_holder=holder,
            run=run,
            run_namespace=self.run_namespace,
            read_errors=tuple(self._read_errors.values()),
            queued_runs=queued_runs,
            failed_rollout=find_failed_rollout(runs),
            mode=self.mode,
            policy_test_result=policy_test_result,
            gate_gaps=gaps,
            unreadable_gap_sources=self._gap_reader.unreadable_sources,
            request_record=request_record,
            start_facts=self._read_start_facts(poll, run),
        )

    def _read_start_facts(self, poll: Poll, run: Run | None) -> StartFacts | None:
        """Read them only if advice may need them: a run could start by itself, and none is active that goes on."""
        goes_on = run is not None and run.is_active and poll.snapshot.cluster.hold_annotation is None
        if goes_on or poll.parameters.automatic_runs in (AutomaticRuns.UNKNOWN, AutomaticRuns.NONE):
            return None
        return read_start_facts(self.cluster, self.run_namespace, poll.snapshot)

    def _reconstruct_poll(
        self,
        snapshot: Snapshot,
        lease_state: LeaseState,
        holder: LeaseHolder | None,
        run: Run | None,
        request_record: RequestRecord,
    ) -> Poll:
        """Return the poll as the active run, or else the next one, would see it. Keep its state for the next poll."""
        parameters = self._effective_parameters(run)
        renewed_at = holder.renewed_at if holder else None
        run_state = self._run_state or _initial_run_state(snapshot, lease_state, renewed_at, run)
        run_state = _with_pinned_pools(run_state, snapshot, parameters, is_first_poll=self._run_state is None)
        run_state = _with_pinned_templates(run_state, snapshot, lease_state, run)
        run_parameters = parameters.model_copy(update={"workflow_uid": run.uid if run and run.is_active else ""})
        workflow_state = replace(run_state.workflow, shown=run.shown if run else None)
        run_state = replace(run_state, workflow=with_limits(workflow_state, request_record, run_parameters))
        run_state_with_timers = _with_wait_start_times(run_state, lease_state, run)

        poll = build_poll(run_state_with_timers, snapshot, parameters)
        poll = with_known_waits(poll, lease_state, run)
        self._run_state = poll.run_state

        # The rate limits only throttle the polling of a rollout that stands still, so progress resets them.
        if poll.run_state.progress.last_progress_by_scope != run_state.progress.last_progress_by_scope:
            for limiter in self.rate_limiters:
                limiter.reset()
        return poll

    def _effective_parameters(self, run: Run | None) -> Parameters:
        # The next run does not inherit an ended run's arguments, so they count only if it was selected by name.
        followed_run = None
        if run and (run.is_active or self.run_name):
            followed_run = run
        parameters = merge_run_parameters(self.parameters, followed_run)
        active_name = run.name if run and run.is_active else ""
        return parameters.model_copy(update={"workflow_namespace": self.run_namespace, "workflow_name": active_name})

    def request_record_with_outcome(self, lease_state: LeaseState, holder: LeaseHolder | None) -> RequestRecord:
        """Return the record that `read_lease` has read, completed if its run was terminated or deleted.

        Such a run had no chance to write to the Lease how it ended.
        """
        if holder and not holder.identity.startswith(f"{self.run_namespace}/"):
            return self._request_record  # its Workflow is not gone, but in another namespace
        parameters = self.parameters.model_copy(update={"workflow_namespace": self.run_namespace})
        try:
            return with_missed_ending(self.cluster, parameters, self._request_record, lease_state.last_run)
        except KubeError:
            return self._request_record

    @cached_property
    def _gap_reader(self) -> GapReader:
        return GapReader(self.cluster, self.parameters, self.mode.has_template)

    @cached_property
    def _heartbeat_reader(self) -> HeartbeatReader:
        return HeartbeatReader(self.cluster, self.run_namespace)

    def with_heartbeats(self, snapshot: Snapshot) -> Snapshot:
        """Add the heartbeats of a gated cluster, while a rollout is pending or to find the stray Nodes."""
        is_pending = any(machine.outdated_reasons for machine in snapshot.machines)
        lists_nodes = self.finds_stray_nodes and not is_cluster_unreachable(snapshot)
        if not (lists_nodes or (is_pending and snapshot.gate is not None)):
            return snapshot
        return replace(snapshot, heartbeats=self._heartbeat_reader.read(snapshot))

    def _test_policy(
        self, snapshot: Snapshot, holder: LeaseHolder | None, last_run_ended_at: datetime | None
    ) -> tuple[Snapshot, PolicyTestResult | None]:
        """Test the admission policy. If it is down, the returned snapshot marks the gate as missing."""
        if snapshot.gate is None:  # watch mode has no policy to test
            return snapshot, None
        if snapshot.gate.not_found_message:
            return snapshot, PolicyTestResult(Liveness.DOWN, snapshot.gate.not_found_message)
        if self._policy_verified_at and snapshot.taken_at - self._policy_verified_at < _POLICY_TEST_TTL:
            return snapshot, PolicyTestResult(Liveness.LIVE)

        test_result = check_policy(self.cluster, snapshot.cluster.namespace, snapshot.cluster.name)
        if test_result.is_cache_stale and _was_run_just_active(snapshot.server_time, holder, last_run_ended_at):
            # The policy's cache is expected to lag just after a run has written, so this is no sign of a broken gate.
            test_result = PolicyTestResult(Liveness.UNVERIFIED, test_result.failure_reason)

        self._policy_verified_at = snapshot.taken_at if test_result.state is Liveness.LIVE else None
        if test_result.state is Liveness.DOWN:
            snapshot = replace(snapshot, gate=replace(snapshot.gate, not_found_message=test_result.failure_reason))
        return snapshot, test_result

    def watch_workflows(self) -> None:
        """Have a change to a run trigger a poll, and switch to the API rate limits for interactive commands."""
        for limiter in self.rate_limiters:
            limiter.set_rate(*INTERACTIVE_RATE)
        if WORKFLOW.name not in self._read_errors:
            self.cluster.watch([WORKFLOW], self.run_namespace, run_label_selector(self.parameters))

    def _read_runs(self) -> list[Run]:
        """Return the selected run, or else all runs of the Cluster. A failure to list them is recorded, not raised."""
        if self.run_name:
            return [parse_run(self.cluster.get(WORKFLOW, self.run_namespace, self.run_name))]
        try:
            runs = self.cluster.list(WORKFLOW, self.run_namespace, run_label_selector(self.parameters), parse_run)
        except (Forbidden, NotServed, UnknownApi, Malformed) as error:
            self._read_errors[WORKFLOW.name] = f"the runs in namespace {self.run_namespace}: {error}"
            return []
        self._read_errors.pop(WORKFLOW.name, None)
        return runs

    def read_lease(self) -> tuple[LeaseState, LeaseHolder | None]:
        """Read the Lease, and return its state and its holder. Keep its request record for later calls."""
        name = lease_name(self.parameters.cluster_name)
        self._request_record = RequestRecord()
        try:
            self._request_record = read_request_record(self.cluster, self.parameters)
            lease = self.cluster.get(LEASE, self.parameters.cluster_namespace, name)
            identity = get_str(lease, "spec", "holderIdentity")
            lease_state = parse_lease_state(lease)
            holder = LeaseHolder(identity, get_time(lease, "spec", "renewTime")) if identity else None
        except NotFound:
            lease_state = LeaseState(lacks_last_copies=True)
            holder = None
        except (Forbidden, Malformed, UnreadableLease) as error:
            self._read_errors[LEASE.name] = f"Lease {name}: {error}"
            return LeaseState(), None
        self._read_errors.pop(LEASE.name, None)
        return lease_state, holder


def _was_run_just_active(now: datetime, holder: LeaseHolder | None, last_run_ended_at: datetime | None) -> bool:
    """Return whether a run has renewed the Lease, or has ended, within the Lease's duration."""
    if holder and holder.renewed_at and now - holder.renewed_at < LEASE_DURATION:
        return True
    return last_run_ended_at is not None and now - last_run_ended_at < LEASE_DURATION


def _stored_state_of(run: Run | None, lease_state: LeaseState) -> RunState | None:
    """Return the run state in the Lease, if it is this run's and the Lease does not record the run's end."""
    if run is not None and is_run_under_way(lease_state, run.uid):
        return lease_state.run_state
    return None


def _initial_run_state(
    snapshot: Snapshot, lease_state: LeaseState, renewed_at: datetime | None, run: Run | None
) -> RunState:
    """Return the run state that the active run stored in the Lease, or else a new one that starts at this poll."""
    stored = _stored_state_of(run, lease_state)
    if stored is None or renewed_at is None:
        return with_history(RunState(started_at=snapshot.taken_at), lease_state)

    run_state = restore_run_state(stored, renewed_at, snapshot.taken_at)
    if snapshot.gate is None:  # watch mode
        return run_state

    # After a long gap between polls, a resumed step measures anew how long each machine has been stable. The CLI may
    # poll only once, and would see every machine as unstable, so it keeps the run's stored starting point.
    return replace(run_state, clock=replace(run_state.clock, last_clock_jump_at=stored.clock.last_clock_jump_at))


def _with_pinned_pools(
    run_state: RunState, snapshot: Snapshot, parameters: Parameters, *, is_first_poll: bool
) -> RunState:
    """Return the run state with each pool pinned to its current spec.

    This lets the CLI keep watching after a pool is added or scaled up, which a run does not do. A pin is updated only
    once all replicas are Ready. Until then, the added machines may be down.

    At the first poll, every pool without a pin gets one at once. Otherwise a pool that the last run did not cover
    would appear newly added.
    """
    if is_first_poll:
        fresh_poll = build_poll(RunState(started_at=snapshot.taken_at), snapshot, parameters)
        # The pins that the run has stored take precedence.
        return replace(run_state, pinned_pools={**fresh_poll.run_state.pinned_pools, **run_state.pinned_pools})

    pins = dict(run_state.pinned_pools)
    for pool in snapshot.pools:
        if sum(map(is_ready, snapshot.machines_in_pool(pool))) == pool.replicas:
            # An idle pool counts as having had no machine to replace so far.
            pins[pool.uid] = replace(create_pinned_pool(pool), is_idle=True)
    return replace(run_state, pinned_pools=pins)


def _with_pinned_templates(
    run_state: RunState, snapshot: Snapshot, lease_state: LeaseState, run: Run | None
) -> RunState:
    """Pin the machine template that each pool had when the active run started, or without one the current template."""
    if snapshot.gate is None:  # watch mode
        return run_state

    templates = {pool.uid: pool.template_fingerprint for pool in snapshot.pools}
    stored = _stored_state_of(run, lease_state)
    if stored and run and run.is_active:
        for uid, stored_pin in stored.pinned_pools.items():
            templates[uid] = stored_pin.template_fingerprint

    pins = {}
    for uid, pin in run_state.pinned_pools.items():
        pins[uid] = replace(pin, template_fingerprint=templates.get(uid, ""))  # a deleted pool has none
    return replace(run_state, pinned_pools=pins)


def _with_wait_start_times(run_state: RunState, lease_state: LeaseState, run: Run | None) -> RunState:
    """Return the run state with the times since which the active run has been waiting, from the Lease.

    `waiting_since` is the start of the current wait, and `held_since` the start of one that may need an operator.
    This also copies `repair_target_uids`: the machines that have been unavailable since a repair run began.
    """
    stored = _stored_state_of(run, lease_state)
    if stored is None or run is None or not run.is_active:
        return replace(run_state, waiting=replace(run_state.waiting, waiting_since=None, held_since=None))

    # Waiting does not count against a timeout. If the run has waited since the last poll, its progress times win.
    if stored.waiting.total_wait_duration != run_state.waiting.total_wait_duration:
        progress_times = {**run_state.progress.last_progress_by_scope, **stored.progress.last_progress_by_scope}
        run_state = replace(
            run_state,
            waiting=replace(run_state.waiting, total_wait_duration=stored.waiting.total_wait_duration),
            progress=replace(run_state.progress, last_progress_by_scope=progress_times),
        )
    return replace(
        run_state,
        waiting=replace(
            run_state.waiting,
            waiting_since=stored.waiting.waiting_since,
            held_since=stored.waiting.held_since,
            cause_since=stored.waiting.cause_since,
        ),
        damage=replace(run_state.damage, repair_target_uids=stored.damage.repair_target_uids),
    )


def merge_run_parameters(local: Parameters, run: Run | None) -> Parameters:
    """Combine the parameters given to the CLI (`local`) with the arguments of the run's Workflow.

    The run's arguments, such as budgets and timeouts, take precedence where they are set. The Cluster and the scope
    always come from `local`.
    """
    if run is None:
        return local

    arguments = {}
    local_fields = {field: getattr(local, field) for field in FIXED_PARAMETERS.values()}
    for spec in USER_PARAMETER_SPECS:
        if value := run.parameters.get(spec.name):
            arguments[spec.name] = value
        else:
            local_fields[spec.field_name] = getattr(local, spec.field_name)

    arguments["clusterName"] = local.cluster_name
    arguments["clusterNamespace"] = local.cluster_namespace
    arguments["scope"] = local.scope.value
    arguments["pools"] = ",".join(local.pools)
    try:
        return read_parameters(arguments).model_copy(update=local_fields)
    except BadInput:  # the run is from another release
        return local
