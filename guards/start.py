"""Step startup: parse the command line, then set up the API client, Talos client and notification receiver.

A *verb* is the subcommand that selects a step. The verbs that supervise a rollout are named after the two `SCOPES`.

`start` reads the command, connects to the management cluster, runs the verb, and corrects the pod's progress in Argo.
Most verbs outside a run's main sequence, such as the backstop's, are recognized by the class of their parameters. The
run's own steps go through `run_step`, with an `Environment` that has only the clients and monitors that they need.
"""

import os
import threading
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from typing import TYPE_CHECKING

from guards.core.heartbeats import Heartbeats
from guards.core.verdict import Result
from guards.exits import Exit
from guards.flags import BadInput, Command, read_command
from guards.kube.api.client import Client
from guards.kube.api.clock import ServerClock
from guards.kube.api.connect import connect
from guards.kube.argo.progress import NODE_ID_ENV_VAR, PROGRESS_READ_DELAY_SECONDS, mark_progress_complete
from guards.kube.errors import NotConfigured
from guards.output.journal import Journal
from guards.parameters import (
    SCOPES,
    BackstopParameters,
    Notify,
    Parameters,
    RoundParameters,
    SubmitParameters,
    VerdictParameters,
)
from guards.probes.context import ProbeTools
from guards.runner.notifier import SEND_TIMEOUT_SECONDS, Receiver
from guards.runner.revocation import grants_permits, try_revoke
from guards.runner.rounds import run_round
from guards.runner.secret_url import SecretUrl
from guards.shared.check_specs import SECRETS_FOLDER, decode_checks
from guards.shared.naming import HOSTS_FOLDER, NOTIFY_FOLDER, TALOS_FOLDER, TALOSCTL_PATH, talosconfig_key
from guards.shared.stages import ROUND
from guards.shared.suspension import WAIT_STEP
from guards.shared.trials import DRILL_STEP, VERDICT_TEMPLATE
from guards.shared.workload_access import KUBECONFIGS_SECRET, connected_marker_key
from guards.steps import Environment, run_step
from guards.talos.ports import TalosMachines

if TYPE_CHECKING:
    from guards.checks.heartbeats import HeartbeatMonitor
    from guards.checks.monitor import CheckMonitor
    from guards.runner.backstop import BackstopServices
    from guards.workloads.monitor import WorkloadMonitor


def start(argv: list[str], journal: Journal, stop: threading.Event) -> int:
    """Run the step named in `argv` and return its exit code. No more requests are sent once `stop` is set."""
    try:
        command = read_command(argv, os.environ)
        client = _client(command, stop)
        try:
            exit_code = _run_verb(command, client, journal, stop)
            _end_progress(command, exit_code, client, journal, stop)
            return exit_code
        finally:
            client.close()
    except BadInput as error:
        return int(journal.finish(ServerClock().now(), Result(error.exit, str(error))).exit)
    except Exception as error:
        journal.finish(ServerClock().now(), Result(Exit.BUG, f"internal error, no decision was made: {error!r}"))
        raise


def revoke_after_signal(argv: list[str]) -> None:
    """Try to revoke the run's permits when a signal stops the step, if `argv` names a step that grants permits.

    Otherwise the permits would stay valid, with no pod monitoring the cluster until Argo retries the step.
    """
    with suppress(BadInput):
        command = read_command(argv, os.environ)
        parameters = command.parameters
        if command.subcommand in SCOPES and isinstance(parameters, Parameters) and grants_permits(parameters):
            with closing(_client(command, threading.Event())) as client:  # the step's own client is stopped
                try_revoke(client, client, parameters, interrupted=True)


def _client(command: Command, stop: threading.Event) -> Client:
    try:
        return Client(connect(command.kubeconfig, command.context), stop=stop)
    except NotConfigured as error:
        raise BadInput(str(error)) from error


def _run_verb(command: Command, client: Client, journal: Journal, stop: threading.Event) -> int:
    """Run the verb. Imports are local throughout this module, so that a pod loads only what its verb needs.

    The `Client` serves as both the cluster and the clock, which is why it is passed twice.
    """
    parameters = command.parameters
    if isinstance(parameters, BackstopParameters):
        from guards.runner.backstop import run_backstop

        return int(run_backstop(client, client, journal, parameters, _backstop_services(parameters)).exit)
    if isinstance(parameters, RoundParameters):
        return int(run_round(client, client, journal, parameters).exit)
    if isinstance(parameters, SubmitParameters):
        from guards.runner.submitter import run_submit

        return int(run_submit(client, client, journal, parameters).exit)
    if isinstance(parameters, VerdictParameters):
        from guards.drill.verdict import run_verdict

        return int(run_verdict(client, client, journal, parameters).exit)
    if command.subcommand == DRILL_STEP:
        from guards.drill.evaluators import build_evaluators
        from guards.drill.examine import Drill

        tools = _probe_tools(parameters, client, stop)
        checks = build_evaluators(parameters, client.connection, tools.secrets)
        drill = Drill(client, client, parameters, tools, checks, _receiver(parameters))
        return int(drill.run(journal).exit)
    environment = _build_environment(command.subcommand, parameters, client, journal, stop)
    return int(run_step(command.subcommand, environment, parameters).exit)


def _build_environment(
    verb: str, parameters: Parameters, client: Client, journal: Journal, stop: threading.Event
) -> Environment:
    """Return the clients and monitors that this step of a run needs."""
    talos = _talos_client(verb, parameters, client, stop)
    receiver = _receiver(parameters)
    environment = Environment(cluster=client, clock=client, journal=journal, talos=talos, receiver=receiver)

    supervises = verb in (*SCOPES, WAIT_STEP)
    if supervises and parameters.checks:
        check_monitor = _check_monitor(parameters, client)
        environment = replace(environment, readings=partial(check_monitor.start_and_get_latest, stop))
    if parameters.preconditions:
        environment = replace(environment, tools=_probe_tools(parameters, client, stop))
    if supervises or verb == "preflight":
        environment = replace(environment, heartbeats=_heartbeat_source(parameters, client, stop))
    if supervises and parameters.compares_workloads:
        workload_monitor = _workload_monitor(parameters, client, environment.tools, stop)
        environment = replace(environment, workloads=workload_monitor)
    return environment


def _end_progress(command: Command, exit_code: int, client: Client, journal: Journal, stop: threading.Event) -> None:
    """Reset this pod's progress in Argo to 1/1 if the run continues after it.

    A running pod reports an estimate of the remaining work, which Argo would count as done once the pod has ended. If
    the pod's failure ends the run, the estimate stays, and shows how far the run got.
    """
    is_refused_round = command.subcommand == ROUND and exit_code == Exit.REFUSED
    run_continues = exit_code == Exit.DONE or is_refused_round
    reports_progress = command.subcommand in ("preflight", VERDICT_TEMPLATE, *SCOPES, WAIT_STEP, ROUND)
    if run_continues and reports_progress and NODE_ID_ENV_VAR in os.environ:
        journal.write_progress(1, 1)
        if command.subcommand in (*SCOPES, WAIT_STEP):  # only these have written an estimate to the progress file
            stop.wait(PROGRESS_READ_DELAY_SECONDS)
        mark_progress_complete(client, command.parameters.workflow_namespace, os.environ[NODE_ID_ENV_VAR])


def _talos_client(verb: str, parameters: Parameters, client: Client, stop: threading.Event) -> TalosMachines | None:
    """Return a Talos client if this step may reboot or delete stuck machines, else None."""
    if parameters.max_remediations == 0 or verb not in SCOPES:
        return None
    from guards.talos.client import TalosClient

    talosconfig = Path(TALOS_FOLDER, talosconfig_key(parameters.cluster_namespace, parameters.cluster_name))
    return TalosClient(talosconfig, client.now, stop=stop)


def _check_monitor(parameters: Parameters, client: Client) -> "CheckMonitor":
    from guards.checks.credentials import mounted_secret_reader
    from guards.checks.evaluator import Evaluator
    from guards.checks.monitor import CheckMonitor

    cluster = parameters.cluster_namespace, parameters.cluster_name
    secrets = mounted_secret_reader(Path(SECRETS_FOLDER))
    checks = decode_checks(parameters.checks)
    evaluators = {check: Evaluator(check, *cluster, client.connection, secrets) for check in checks}
    return CheckMonitor(evaluators, client, client.wake)


def _heartbeat_source(parameters: Parameters, client: Client, stop: threading.Event) -> Callable[[], Heartbeats | None]:
    """Return a function that returns the Nodes' latest heartbeats, or None if the cluster is not connected.

    `connect` marks a cluster with a key in a mounted Secret. The key can appear while the pod runs, so each call looks
    for it.
    """
    cluster = parameters.cluster_namespace, parameters.cluster_name
    marker_file = Path(SECRETS_FOLDER, KUBECONFIGS_SECRET, connected_marker_key(*cluster))

    @cache
    def monitor() -> "HeartbeatMonitor":
        from guards.checks.credentials import mounted_secret_reader
        from guards.checks.heartbeats import HeartbeatMonitor, list_leases
        from guards.checks.session import WorkloadCluster

        workload = WorkloadCluster(*cluster, mounted_secret_reader(Path(SECRETS_FOLDER)))
        return HeartbeatMonitor(partial(list_leases, workload), client, client.wake)

    def read_heartbeats() -> Heartbeats | None:
        if not marker_file.exists():
            return None
        return monitor().start_and_get_latest(stop)

    return read_heartbeats


def _workload_monitor(
    parameters: Parameters, client: Client, tools: ProbeTools, stop: threading.Event
) -> "WorkloadMonitor":
    from guards.workloads.monitor import WorkloadMonitor, make_session_factory

    sessions = make_session_factory(parameters, tools.secrets)
    monitor = WorkloadMonitor(sessions, parameters, clock=client, on_new_reading=client.wake)
    monitor.start(stop)
    return monitor


def _probe_tools(parameters: Parameters, client: Client, stop: threading.Event) -> ProbeTools:
    """Return what the precondition probes need: Secrets, talosctl and, to reboot freed hosts, a Talos client."""
    from guards.checks.credentials import mounted_secret_reader
    from guards.talos.sidecar import make_talosctl_waiter

    secrets = mounted_secret_reader(Path(SECRETS_FOLDER))
    tools = ProbeTools(secrets=secrets, talosctl=make_talosctl_waiter(Path(TALOSCTL_PATH), stop))
    if not parameters.reboot_freed:
        return tools
    from guards.talos.hosts import HostClient

    talosconfig = Path(HOSTS_FOLDER, talosconfig_key(parameters.cluster_namespace, parameters.cluster_name))
    return replace(tools, hosts=HostClient(talosconfig, client.now, stop=stop))


def _backstop_services(parameters: BackstopParameters) -> "BackstopServices":
    """Return what the backstop needs besides the API server: receivers, credentials' expiry dates and a URL to ping."""
    from guards.runner.backstop import BackstopServices
    from guards.runner.backstop.expiries import find_expiring_credentials

    find_expiries = partial(find_expiring_credentials, Path(TALOS_FOLDER), Path(SECRETS_FOLDER))
    services = BackstopServices(_receiver, find_expiries)
    if secret := parameters.ping_secret:
        url = SecretUrl(
            service_name="the service",
            secret_name=f"{parameters.workflow_namespace}/{secret}",
            mount_path=Path(NOTIFY_FOLDER, secret),
            timeout_seconds=SEND_TIMEOUT_SECONDS,
        )
        return replace(services, ping=url.ping)
    return services


def _receiver(parameters: Parameters) -> Receiver | None:
    if parameters.notify is Notify.NOBODY:
        return None
    secret = parameters.notify_secret
    return Receiver(parameters.notify, f"{parameters.workflow_namespace}/{secret}", Path(NOTIFY_FOLDER) / secret)
