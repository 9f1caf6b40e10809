"""The public functions `preflight`, `within_budget` and `wait_until_settled`.

With these *guards*, a user's own program can ask whether a cluster is healthy. Each polls the cluster in the same way
as a run, and applies the same rules, but neither takes the Lease nor writes anything.
"""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import timedelta
from typing import TYPE_CHECKING

from guards.core import verdict
from guards.core.poll import Poll
from guards.core.readings import CHECK_INTERVAL
from guards.core.rollout import moment
from guards.core.rollout.advance import build_poll
from guards.core.run_state import RunState
from guards.core.wording.phrases import join_truncated
from guards.exits import Exit
from guards.flags import read_parameters
from guards.kube.capi.observe import Observer
from guards.kube.errors import Unreachable
from guards.kube.lease.lock import LeaseLock
from guards.kube.ports import Clock, ManagementCluster
from guards.library.arguments import RunParameters, ScopeName, Unchecked
from guards.library.cluster import Cluster, as_guard_errors, build_observer, require_no_gate
from guards.library.results import GuardError, Result, to_public_result
from guards.library.sources import Recording
from guards.parameters import Parameters, format_parameters
from guards.probes.prober import Prober
from guards.shared.check_specs import Check
from guards.shared.durations import format_duration, parse_duration
from guards.shared.messages.text import short_repr
from guards.shared.preconditions import NODE_TEST_ENTRY, WORKLOADS_ENTRY, Probe

if TYPE_CHECKING:
    from guards.library.checks import CheckReader

_POLL_INTERVAL = timedelta(seconds=10)


def preflight(cluster: Cluster, parameters: RunParameters | None = None) -> Result:
    """Return what the preflight of a run would decide now. It passes if the run would start, or has nothing to do.

    It does not wait. If a run would first wait, as for a machine that may be rebooting, it fails, and its first finding
    says so. A cluster that is being scaled or set up passes, so use `wait_until_settled` to ask whether one is healthy.

    Args:
        cluster: The cluster to read.
        parameters: [Run parameters](configuration.md#parameters) by name, such as `{"scope": "workers"}`.

    Raises:
        GuardError: The cluster cannot be read, or a parameter is invalid.
    """
    with _open_reader(cluster, parameters) as reader:
        poll = reader.poll()
        lease_state, why_locked = reader.lease.read_without_acquiring()
    result = moment.preflight_now(poll, lease_state, why_locked)
    return to_public_result(result, _list_run_only_checks(poll.parameters, poll.parameters.checks))


def within_budget(
    cluster: Cluster, *, scope: ScopeName | Unchecked = "all", max_unavailable: int | None = None
) -> Result:
    """Return whether at most `max_unavailable` machines per scope are not Ready, deleting or missing (G1, G2, G5).

    It fails if Cluster API cannot reach the Nodes. As in a run, the scope `workers` also needs the control plane within
    its budget. Unlike a run, it counts the machines of a scale-up until they are available. To ask whether you may
    take a machine down, pass `max_unavailable=0`, which also fails while a permit can be used.

    Args:
        cluster: The cluster to read.
        scope: `all`, `control-plane` or `workers`.
        max_unavailable: The budget. Default: the cluster's `maxConcurrentUnavailable`.

    Raises:
        GuardError: The cluster cannot be read, or an argument is invalid.
    """
    if max_unavailable is not None and not _is_count(max_unavailable):
        raise GuardError(f"max_unavailable is {short_repr(max_unavailable)}, expected an int of 0 or more")
    with _open_reader(cluster, {"scope": scope}) as reader:
        poll = reader.poll()

    if max_unavailable is not None:
        # Bypass the validation of run parameters: a budget of 0 is useless for a run, but is a valid question here.
        parameters = poll.parameters.model_copy(update={"max_concurrent_unavailable": max_unavailable})
        poll = replace(poll, parameters=parameters)
    return to_public_result(moment.check_budget_now(poll))


def wait_until_settled(
    cluster: Cluster, *, scope: ScopeName | Unchecked = "all", timeout: str | float | timedelta = "1h"
) -> Result:
    """Block until the machines have settled, and the cluster's checks and `storage` entries pass.

    Every machine must be up to date and have been available for 30 s, and no replacement may be open. A rollout that
    the gate holds is not settled. From then on, each check of the scope must pass for its `stableFor`, so allow more
    time than that. After the timeout, the result has exit code 4 and names what is missing. A recorded cluster is
    judged once, and raises an error if its settings have a check.

    Args:
        cluster: The cluster to read.
        scope: `all`, `control-plane` or `workers`.
        timeout: The longest time to wait: a duration such as `45m`, seconds, or a `timedelta`.

    Raises:
        GuardError: An argument is invalid, or the cluster cannot be read. An unreachable server is tried until the end.
            If a check lacks a Secret or a permission, it is raised at once, with exit code 77.
    """
    limit = _parse_timeout(timeout)
    with _open_reader(cluster, {"scope": scope}) as reader:
        if isinstance(reader.clock, Recording):
            limit = timedelta(0)  # a recording never changes, so one poll is enough
        result = _poll_until_settled(reader, _open_checks(cluster, reader), limit)
    return to_public_result(result, _list_run_only_checks(reader.observer.parameters, checks=()))


@dataclass
class _Reader:
    """Polls a cluster, and keeps a run's state between polls in memory only."""

    api: ManagementCluster
    observer: Observer
    lease: LeaseLock
    prober: Prober | None
    clock: Clock
    run_state: RunState | None = None

    def poll(self) -> Poll:
        """Read all objects again, and update the run state with them."""
        snapshot = self.observer.poll(self.observer.polled_kinds)
        if self.prober:
            snapshot = self.prober.with_results(snapshot)
        run_state = self.run_state or RunState(started_at=snapshot.taken_at)
        poll = build_poll(run_state, snapshot, self.observer.parameters)
        self.run_state = poll.run_state
        return poll


@contextmanager
def _open_reader(cluster: Cluster, run_parameters: RunParameters | None) -> Iterator[_Reader]:
    """Connect to the cluster, and yield a reader whose settings are overridden by `run_parameters`."""
    if not isinstance(cluster, Cluster):
        raise GuardError(f"cluster is {short_repr(cluster)}, expected the result of Cluster.connect or from_objects")
    overrides = _format_overrides(cluster, run_parameters)

    with as_guard_errors(), cluster._open() as (api, clock):
        parameters = read_parameters(cluster._run_parameters | overrides)
        # The other probes need access that only a run has. The result lists them as not checked.
        prober = None
        if parameters.enforce and Probe.REFERENCES in parameters.preconditions.probes:
            prober = Prober(api, parameters, [Probe.REFERENCES])
        yield _Reader(api, build_observer(api, clock, parameters), LeaseLock(api, clock, parameters), prober, clock)


def _format_overrides(cluster: Cluster, run_parameters: RunParameters | None) -> dict[str, str]:
    """Return the caller's parameters as strings. Raise GuardError if they are invalid or name a cluster."""
    try:
        overrides = format_parameters(run_parameters)
    except ValueError as error:
        raise GuardError(str(error)) from error
    if "clusterName" in overrides or "clusterNamespace" in overrides:
        raise GuardError(f"the parameters name a cluster, but it is {cluster!r}. Next: remove that parameter")
    return overrides


def _open_checks(cluster: Cluster, reader: _Reader) -> CheckReader | None:
    """Return the reader of the cluster's checks, or None if it has none. Raise GuardError if it is not live."""
    parameters = reader.observer.parameters
    checks = parameters.checks
    if not checks:
        if cluster._live and not parameters.enforce:
            require_no_gate(reader.api, parameters, cluster._live.run_namespace)
        return None
    if cluster._live is None:
        names = join_truncated(f"check {check}" for check in checks)
        raise GuardError(f"cannot evaluate {names} in a recorded cluster. Next: use Cluster.connect")
    from guards.library.checks import CheckReader  # only a cluster with checks needs CEL and YAML

    return CheckReader(reader.api, reader.clock, parameters, *cluster._live)


def _poll_until_settled(reader: _Reader, checks: CheckReader | None, limit: timedelta) -> verdict.Result:
    """Poll until the cluster is settled or `limit` has passed. An outage is raised only if it affects the last poll."""
    started_at = reader.clock.now()
    settled_since = None  # of the machines, on the API server's clock
    while True:
        is_last_poll = reader.clock.now() - started_at >= limit
        readings = checks.read() if checks else {}
        try:
            poll = reader.poll()
            lease_state, _ = reader.lease.read_without_acquiring()
        except Unreachable:
            if is_last_poll:
                raise
            settled_since = None
        else:
            findings = moment.unsettled_findings(poll, lease_state)
            settled_since = None if findings else settled_since or poll.snapshot.server_time
            if checks:
                checks.require_access(moment.checks_in_scope(poll))
                findings += moment.check_findings(poll, readings, settled_since)
            if not findings:
                return verdict.Result(Exit.DONE, moment.describe_settled(poll))
            if is_last_poll:
                label = "not settled"
                if limit:
                    label += f" after {format_duration(limit)}"
                return verdict.Result.failed(Exit.TIMED_OUT, *findings, label=label)

        time_left = limit - (reader.clock.now() - started_at)
        delay = max(timedelta(0), min(CHECK_INTERVAL if checks else _POLL_INTERVAL, time_left))
        reader.clock.wait(delay.total_seconds())


def _is_count(value: object) -> bool:
    return type(value) is int and value >= 0  # isinstance would accept a bool


def _parse_timeout(timeout: object) -> timedelta:
    """Convert a duration string, a number of seconds or a timedelta. Raise GuardError for anything else."""
    try:
        if isinstance(timeout, str):
            return parse_duration(timeout)
        if isinstance(timeout, int | float) and not isinstance(timeout, bool) and timeout >= 0:
            return timedelta(seconds=timeout)
    except (ValueError, OverflowError) as error:
        raise GuardError(f"timeout: {error}") from error
    if isinstance(timeout, timedelta) and timeout >= timedelta(0):
        return timeout
    raise GuardError(f'timeout is {short_repr(timeout)}, expected a duration such as "45m", seconds or a timedelta')


def _list_run_only_checks(parameters: Parameters, checks: Iterable[Check]) -> tuple[str, ...]:
    """Return the names of what a run evaluates and the guard did not: these checks, and what needs a run's access."""
    if not parameters.enforce:
        return ()
    check_names = dict.fromkeys(f"check {check.name}" for check in checks)  # without duplicates
    enabled_probes = parameters.preconditions.probes
    probes = [f"precondition {probe}" for probe in enabled_probes if probe is not Probe.REFERENCES]
    if parameters.compares_workloads:
        probes.append(f"precondition {WORKLOADS_ENTRY}")
    if parameters.tests_nodes:
        probes.append(f"precondition {NODE_TEST_ENTRY}")
    return ("admission policy", "heartbeats", *check_names, *probes)
