"""Poll a public `Cluster` as a run would, but without taking its Lease or storing any state."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from guards.core.poll import Poll
from guards.core.rollout.advance import build_poll
from guards.core.run_state import RunState
from guards.flags import read_parameters
from guards.kube.capi.observe import Observer
from guards.kube.lease.lock import LeaseLock
from guards.kube.ports import Clock
from guards.library.arguments import RunParameters
from guards.library.cluster import Cluster, as_guard_errors
from guards.library.results import GuardError
from guards.parameters import Parameters, format_parameters
from guards.probes.prober import Prober
from guards.shared.check_specs import decode_checks
from guards.shared.preconditions import Probe, parse_probes
from guards.shared.text import short_repr


@dataclass
class Reader:
    """Polls a cluster, and keeps a run's state between polls in memory only."""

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
def open_reader(cluster: Cluster, run_parameters: RunParameters | None) -> Iterator[Reader]:
    """Connect to the cluster, and yield a reader whose settings are overridden by `run_parameters`."""
    if not isinstance(cluster, Cluster):
        raise GuardError(f"cluster is {short_repr(cluster)}, expected the result of Cluster.connect or from_objects")
    overrides = _format_overrides(cluster, run_parameters)

    with as_guard_errors(), cluster._open() as (api, clock):
        parameters = read_parameters(cluster._run_parameters | overrides)
        # The other probes need access that only a run has. The result lists them as not checked.
        prober = None
        if Probe.REFERENCES in _enabled_probes(parameters):
            prober = Prober(api, parameters, [Probe.REFERENCES])
        yield Reader(
            observer=Observer(api, clock, parameters),
            lease=LeaseLock(api, clock, parameters),
            prober=prober,
            clock=clock,
        )


def _format_overrides(cluster: Cluster, run_parameters: RunParameters | None) -> dict[str, str]:
    """Return the caller's parameters as strings. Raise GuardError if they are invalid or name a cluster."""
    try:
        overrides = format_parameters(run_parameters)
    except ValueError as error:
        raise GuardError(str(error)) from error
    if "clusterName" in overrides or "clusterNamespace" in overrides:
        raise GuardError(f"the parameters name a cluster, but it is {cluster!r}. Next: remove that parameter")
    return overrides


def list_run_only_checks(parameters: Parameters) -> tuple[str, ...]:
    """Return the names of what only a run can evaluate, because it needs Secrets, the network or the right to write."""
    if not parameters.enforce:
        return ()
    checks = [f"check {check.name}" for check in decode_checks(parameters.checks)]
    probes = [f"precondition {probe}" for probe in _enabled_probes(parameters) if probe is not Probe.REFERENCES]
    unique_checks = dict.fromkeys(checks)
    return ("admission policy", "heartbeats", *unique_checks, *probes)


def _enabled_probes(parameters: Parameters) -> list[Probe]:
    if not parameters.enforce:
        return []
    return list(parse_probes(parameters.preconditions))
