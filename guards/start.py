"""Run one step: parse its command line, connect to the management cluster, and call the subcommand.

Subcommands that few pods run are imported on demand, so that the other pods do not load them.
"""

import os
import threading
from contextlib import closing, suppress

from guards.core.verdict import Result
from guards.exits import Exit
from guards.flags import BadInput, Command, read_command
from guards.kube.access import LEASE
from guards.kube.api.client import Client
from guards.kube.api.clock import ServerClock
from guards.kube.api.connect import connect
from guards.kube.argo.progress import NODE_ID_ENV_VAR, PROGRESS_READ_DELAY_SECONDS, mark_progress_complete
from guards.kube.errors import NotConfigured
from guards.kube.ports import Clock
from guards.output.journal import Journal
from guards.parameters import SCOPES, Parameters
from guards.runner.requests import record_stop_after_signal
from guards.runner.revocation import grants_permits, try_revoke
from guards.runner.rounds import run_round
from guards.services import build_backstop_services, build_environment, build_probe_tools, build_receiver
from guards.shared.argo.stages import ROUND
from guards.shared.argo.step_names import WAIT_STEP
from guards.shared.argo.trials import DRILL_STEP, VERDICT_TEMPLATE
from guards.shared.naming import lease_name
from guards.steps import run_step
from guards.subcommand_parameters import BackstopParameters, RoundParameters, SubmitParameters, VerdictParameters

_SUPERVISING_STEPS = (*SCOPES, WAIT_STEP)
"""The subcommands `control-plane`, `workers` and `wait`."""
_STEPS_WITH_PROGRESS = ("preflight", VERDICT_TEMPLATE, ROUND, *_SUPERVISING_STEPS)


def start(argv: list[str], journal: Journal, stop: threading.Event) -> int:
    """Run the step named in `argv` and return its exit code. No more requests are sent once `stop` is set."""
    try:
        command = read_command(argv, os.environ)
        with closing(_client(command, stop)) as client:
            exit_code = _run_subcommand(command, client, journal, stop)
            _end_progress(command, exit_code, client, journal, stop)
            return exit_code
    except BadInput as error:
        return int(journal.finish(ServerClock().now(), Result(error.exit, str(error))).exit)
    except Exception as error:
        journal.finish(ServerClock().now(), Result(Exit.BUG, f"internal error, no decision was made: {error!r}"))
        raise


def clean_up_after_signal(argv: list[str]) -> None:
    """Try to revoke the run's permits when a signal ends the step in `argv`, and to record a stop that has sent it.

    Otherwise the permits would stay valid, with no pod monitoring the cluster until Argo retries the step.
    """
    with suppress(BadInput):
        command = read_command(argv, os.environ)
        parameters = command.parameters
        if command.subcommand not in ("preflight", *_SUPERVISING_STEPS):
            return
        if not isinstance(parameters, Parameters) or not parameters.workflow_uid:
            return
        with closing(_client(command, threading.Event())) as client:  # the step's own client is stopped
            if command.subcommand in SCOPES and grants_permits(parameters):
                try_revoke(client, client, parameters, interrupted=True)
            record_stop_after_signal(client, client, parameters)


def _client(command: Command, stop: threading.Event) -> Client:
    try:
        return Client(connect(command.kubeconfig, command.context), stop=stop)
    except NotConfigured as error:
        raise BadInput(str(error)) from error


def _run_subcommand(command: Command, client: Client, journal: Journal, stop: threading.Event) -> int:
    clock: Clock = client  # the client also keeps the API server's time
    parameters = command.parameters
    match parameters:
        case BackstopParameters():
            from guards.runner.backstop import run_backstop

            result = run_backstop(client, clock, journal, parameters, build_backstop_services(parameters, clock))
        case RoundParameters():
            client.watch_object(LEASE, parameters.cluster_namespace, lease_name(parameters.cluster_name))
            result = run_round(client, clock, journal, parameters)
        case SubmitParameters():
            from guards.runner.submitter import run_submit

            result = run_submit(client, clock, journal, parameters)
        case VerdictParameters():
            from guards.drill.verdict import run_verdict

            result = run_verdict(client, clock, journal, parameters)
        case _ if command.subcommand == DRILL_STEP:
            from guards.drill.examine import Drill, build_evaluators

            tools = build_probe_tools(parameters, client, stop)
            checks = build_evaluators(parameters, client.connection, tools.secrets)
            result = Drill(client, clock, parameters, tools, checks, build_receiver(parameters)).run(journal)
        case _:
            environment = build_environment(command.subcommand, parameters, client, journal, stop)
            result = run_step(command.subcommand, environment, parameters)
    return int(result.exit)


def _end_progress(command: Command, exit_code: int, client: Client, journal: Journal, stop: threading.Event) -> None:
    """Reset this pod's progress in Argo to 1/1 if the run continues after it.

    A running pod reports an estimate of the remaining work, which Argo would count as done once the pod has ended. If
    the pod's failure ends the run, the estimate stays, and shows how far the run got.
    """
    is_refused_round = command.subcommand == ROUND and exit_code == Exit.REFUSED
    run_continues = exit_code == Exit.DONE or is_refused_round
    if run_continues and command.subcommand in _STEPS_WITH_PROGRESS and NODE_ID_ENV_VAR in os.environ:
        journal.write_progress(1, 1)
        if command.subcommand in _SUPERVISING_STEPS:  # only these have written an estimate to the progress file
            stop.wait(PROGRESS_READ_DELAY_SECONDS)
        mark_progress_complete(client, command.parameters.workflow_namespace, os.environ[NODE_ID_ENV_VAR])
