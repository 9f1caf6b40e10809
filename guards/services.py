"""Build the clients and background monitors that a step needs, from its parameters and its mounted Secrets.

Optional features are imported where they are built, so that a pod loads only those that it uses.
"""

import threading
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING

from guards.core.evidence import Credential, TalosAnswers, TalosTarget
from guards.core.heartbeats import Heartbeats
from guards.core.workloads import WorkloadQueries, WorkloadReadings
from guards.kube.access import WORKFLOW
from guards.kube.api.client import Client
from guards.kube.ports import Clock
from guards.output.journal import Journal
from guards.parameters import SCOPES, Notify, Parameters
from guards.probes.context import ProbeTools
from guards.runner.notifier import SEND_TIMEOUT_SECONDS, Receiver, SecretUrl
from guards.shared.argo.step_names import WAIT_STEP
from guards.shared.check_specs import SECRETS_FOLDER
from guards.shared.files import may_exist
from guards.shared.naming import HOSTS_FOLDER, NOTIFY_FOLDER, TALOS_FOLDER, TALOSCTL_PATH, talosconfig_key
from guards.shared.workload_access import KUBECONFIGS_SECRET, connected_marker_key
from guards.steps import Environment
from guards.steps.environment import may_ask_etcd
from guards.subcommand_parameters import BackstopParameters
from guards.talos.ports import TalosHosts, TalosMachines, TalosReader

if TYPE_CHECKING:
    from guards.checks.heartbeats import HeartbeatMonitor
    from guards.checks.monitor import CheckMonitor
    from guards.runner.backstop import BackstopServices
    from guards.workloads.monitor import WorkloadMonitor


def build_environment(
    subcommand: str, parameters: Parameters, client: Client, journal: Journal, stop: threading.Event
) -> Environment:
    """Return the clients and monitors that this step of a run needs."""
    talos = _talos_client(subcommand, parameters, client, stop)
    receiver = build_receiver(parameters)
    environment = Environment(cluster=client, clock=client, journal=journal, talos=talos, receiver=receiver)

    if subcommand in SCOPES and parameters.hooks and parameters.workflow_uid:
        # The end of a hook shows only in the Workflow.
        client.watch_object(WORKFLOW, parameters.workflow_namespace, parameters.workflow_name)

    supervises = subcommand in (*SCOPES, WAIT_STEP)
    if supervises and parameters.checks:
        check_monitor = _check_monitor(parameters, client)
        environment = replace(environment, readings=partial(check_monitor.start_and_get_latest, stop))
    if parameters.preconditions:
        environment = replace(environment, tools=build_probe_tools(parameters, client, stop))
    if supervises or subcommand == "preflight":
        environment = replace(environment, heartbeats=_HeartbeatSource(parameters, client, stop).read)
    if supervises and parameters.compares_workloads:
        workload_monitor = _workload_monitor(parameters, client, environment.tools, stop)
        environment = replace(environment, workloads=workload_monitor)
    if may_ask_etcd(subcommand, parameters):
        environment = replace(environment, etcd=_LazyTalosReader(partial(_host_client, parameters, client, stop)))
    return environment


def build_probe_tools(parameters: Parameters, client: Client, stop: threading.Event) -> ProbeTools:
    """Return what the precondition probes need: Secrets, talosctl and, to reboot freed hosts, a Talos client."""
    from guards.checks.credentials import mounted_secret_reader
    from guards.talos.talosctl import make_talosctl_waiter

    secrets = mounted_secret_reader(Path(SECRETS_FOLDER))
    tools = ProbeTools(secrets=secrets, talosctl=make_talosctl_waiter(Path(TALOSCTL_PATH), stop))
    if not parameters.reboot_freed:
        return tools
    return replace(tools, hosts=_host_client(parameters, client, stop))


def _host_client(parameters: Parameters, client: Client, stop: threading.Event) -> TalosHosts:
    """Return a Talos client whose credential is mounted apart from remediation's, so that it does not enable that."""
    from guards.talos.client import HostClient

    talosconfig = Path(HOSTS_FOLDER, talosconfig_key(parameters.cluster_namespace, parameters.cluster_name))
    return HostClient(talosconfig, client.now, stop=stop)


def build_backstop_services(parameters: BackstopParameters, clock: Clock) -> BackstopServices:
    """Return what the backstop needs besides the API server: receivers, expiry dates, workloads and a URL to ping."""
    from guards.runner.backstop import BackstopServices
    from guards.runner.backstop.expiries import find_expiring_credentials

    find_expiries = partial(find_expiring_credentials, Path(TALOS_FOLDER), Path(SECRETS_FOLDER))
    services = BackstopServices(build_receiver, find_expiries, read_workloads=partial(_read_workloads_once, clock))
    if secret := parameters.ping_secret:
        url = SecretUrl(
            service_name="the service",
            secret_name=f"{parameters.workflow_namespace}/{secret}",
            mount_path=Path(NOTIFY_FOLDER, secret),
            timeout_seconds=SEND_TIMEOUT_SECONDS,
        )
        return replace(services, ping=url.ping)
    return services


def _read_workloads_once(clock: Clock, parameters: Parameters, queries: WorkloadQueries) -> WorkloadReadings:
    from guards.checks.credentials import mounted_secret_reader
    from guards.workloads.monitor import WorkloadMonitor, make_session_factory

    sessions = make_session_factory(parameters, mounted_secret_reader(Path(SECRETS_FOLDER)))
    return WorkloadMonitor(sessions, parameters, clock).read_once(queries)


def build_receiver(parameters: Parameters) -> Receiver | None:
    if parameters.notify is Notify.NOBODY:
        return None
    secret = parameters.notify_secret
    return Receiver(parameters.notify, f"{parameters.workflow_namespace}/{secret}", Path(NOTIFY_FOLDER) / secret)


def _talos_client(
    subcommand: str, parameters: Parameters, client: Client, stop: threading.Event
) -> TalosMachines | None:
    """Return a Talos client if this step may reboot or delete stuck machines, else None."""
    if parameters.max_remediations == 0 or subcommand not in SCOPES:
        return None
    from guards.talos.client import TalosClient

    talosconfig = Path(TALOS_FOLDER, talosconfig_key(parameters.cluster_namespace, parameters.cluster_name))
    return TalosClient(talosconfig, client.now, stop=stop)


def _check_monitor(parameters: Parameters, client: Client) -> CheckMonitor:
    from guards.checks.credentials import mounted_secret_reader
    from guards.checks.evaluator import Evaluator
    from guards.checks.monitor import CheckMonitor

    cluster = parameters.cluster_namespace, parameters.cluster_name
    secrets = mounted_secret_reader(Path(SECRETS_FOLDER))
    checks = parameters.checks
    evaluators = {check: Evaluator(check, *cluster, client.connection, secrets) for check in checks}
    return CheckMonitor(evaluators, clock=client, on_change=client.wake)


def _workload_monitor(
    parameters: Parameters, client: Client, tools: ProbeTools, stop: threading.Event
) -> WorkloadMonitor:
    from guards.workloads.monitor import WorkloadMonitor, make_session_factory
    from guards.workloads.surveyor import SURVEY_TIMEOUT

    sessions = make_session_factory(parameters, tools.secrets)
    long_sessions = make_session_factory(parameters, tools.secrets, SURVEY_TIMEOUT)
    monitor = WorkloadMonitor(sessions, parameters, client, client.wake, survey_session_factory=long_sessions)
    monitor.start(stop)
    return monitor


@dataclass
class _LazyTalosReader:
    """Loads the Talos client at its first use, which most runs never reach."""

    build: Callable[[], TalosReader]

    def credential(self) -> Credential:
        return self._reader.credential()

    def ask(self, targets: Iterable[TalosTarget]) -> TalosAnswers:
        return self._reader.ask(targets)

    @cached_property
    def _reader(self) -> TalosReader:
        return self.build()


@dataclass
class _HeartbeatSource:
    """Monitors the Nodes' heartbeats once `capi-rollout connect` has stored a kubeconfig for the workload cluster."""

    parameters: Parameters
    client: Client
    stop: threading.Event

    def read(self) -> Heartbeats | None:
        """Return the latest heartbeats, or None if the cluster is not connected. That can change while the pod runs."""
        marker_key = connected_marker_key(self.parameters.cluster_namespace, self.parameters.cluster_name)
        if not may_exist(Path(SECRETS_FOLDER, KUBECONFIGS_SECRET, marker_key)):
            return None
        return self._monitor.start_and_get_latest(self.stop)

    @cached_property
    def _monitor(self) -> HeartbeatMonitor:
        from guards.checks.credentials import mounted_secret_reader
        from guards.checks.heartbeats import HeartbeatMonitor, list_leases
        from guards.checks.session import WorkloadCluster

        read_secret = mounted_secret_reader(Path(SECRETS_FOLDER))
        workload = WorkloadCluster(self.parameters.cluster_namespace, self.parameters.cluster_name, read_secret)
        return HeartbeatMonitor(partial(list_leases, workload), clock=self.client, on_change=self.client.wake)
