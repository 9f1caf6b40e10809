"""How every polling step begins: it logs a header, creates its poller, and takes the first snapshot."""

from functools import partial

from guards.core.model import Snapshot
from guards.kube.capi.observe import Observer
from guards.parameters import Parameters
from guards.probes.prober import Prober
from guards.runner.notifier import Notifier
from guards.runner.poller import Poller
from guards.runner.revocation import grants_permits, try_revoke
from guards.runner.session import LeaseSession
from guards.shared.preconditions import parse_probes
from guards.steps.environment import Environment
from guards.steps.permissions import (
    require_step_permissions,
)


def log_step_header(environment: Environment, parameters: Parameters, purpose: str) -> None:
    cluster = f"Cluster {parameters.cluster_namespace}/{parameters.cluster_name}"
    budget = f"budget {parameters.max_concurrent_unavailable} per {parameters.budget_scope}"
    header = f"{cluster}, scope {parameters.scope}, {budget}: {purpose}"
    environment.journal.log_new_lines(environment.clock.now(), header)


def new_poller(environment: Environment, parameters: Parameters) -> Poller:
    """Create the step's poller. In enforce mode it also probes preconditions, and revokes permits in an outage."""
    observer = Observer(environment.cluster, environment.clock, parameters, environment.readings)
    if not parameters.enforce:
        return Poller(observer, environment.clock, environment.journal)

    probes = parse_probes(parameters.preconditions)
    prober = Prober(environment.cluster, parameters, probes, environment.tools) if probes else None
    poller = Poller(
        observer=observer,
        clock=environment.clock,
        journal=environment.journal,
        prober=prober,
        get_heartbeats=environment.heartbeats,
        get_host_boot=environment.clock.boot,
        workload_source=environment.workloads,
    )
    if grants_permits(parameters):
        poller.on_outage = partial(try_revoke, environment.cluster, environment.clock, parameters)
    return poller


def first_poll(environment: Environment, parameters: Parameters, poller: Poller) -> Snapshot:
    """Check the step's RBAC permissions, then poll the cluster and return the first snapshot.

    Permissions on infrastructure machines cannot be checked in advance, because their kinds are known only after
    polling. If one is missing, it is reported as a problem of the affected pool.
    """
    require_step_permissions(environment, parameters, poller)
    return poller.poll()


def new_notifier(environment: Environment, session: LeaseSession) -> Notifier | None:
    if not environment.receiver:
        return None
    return Notifier(environment.clock, environment.journal, environment.receiver, session)
