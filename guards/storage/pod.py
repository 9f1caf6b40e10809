"""What a storage step's pod does: read its values, open its clients, run, and report to Argo.

A storage step is a built-in hook. Its pod is started with one of three verbs, which `step_runner` carries out:

- A phase, such as `beforeMachine`, does that phase's work.
- TRIAL_ARGUMENT followed by a phase only tries the step, with the read-only account.
- ACCESS_ARGUMENT only verifies the accounts, so that a missing permission is found before the machine goes.
"""

import base64
import threading
from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from pydantic import TypeAdapter

from guards.checks.credentials import mounted_secret_reader
from guards.exits import Exit
from guards.kube.access import WORKFLOW
from guards.kube.api.client import Client
from guards.kube.api.clock import ServerClock, monotonic_seconds
from guards.kube.api.connect import connect
from guards.kube.api.exchange import Limits
from guards.kube.argo.run_status import FINISH_CHECK_INTERVAL, finished_reason
from guards.kube.errors import KubeError, NotConfigured
from guards.kube.lease.holder import HolderIdentity
from guards.kube.ports import ManagementCluster
from guards.output.journal import OUTPUTS_FOLDER, TERMINATION_LOG
from guards.shared.argo.hooks import HOOK_INPUTS, SKIP_COMMAND_INPUT, STORAGE_ENTRY_INPUT, Phase
from guards.shared.check_specs import SECRETS_FOLDER
from guards.shared.messages.cli_hints import INSTALL_HINT
from guards.shared.messages.refusal import REFUSAL_OUTPUT, Refusal, encode_refusal
from guards.shared.messages.remedies import in_workload_cluster, safe_remedy
from guards.shared.messages.text import printable
from guards.shared.storage import ACCESS_ARGUMENT, TRIAL_ARGUMENT, WORKFLOW_ENV_VAR, StorageEntry, parse_storage
from guards.storage.step_runner import StepRunner, WorkloadClientFactory, run_storage_trial
from guards.storage.steps import Refused

MAX_MESSAGE_LENGTH = 1_200
"""The length at which a refusal is cut for the run's message, which also needs room for its commands."""
_MAX_LOG_LINE_LENGTH = 8_000
_WORKFLOW_READ_LIMITS = Limits(connect_seconds=2, read_seconds=3, total_seconds=3, max_attempts=1)
"""A management cluster that does not respond must not let a step's evidence grow old."""


def _parse_phase(verb: str) -> Phase:
    """Return the phase that a verb runs, tries or verifies the accounts for. Raises ValueError."""
    if verb == ACCESS_ARGUMENT:
        return Phase.BEFORE_MACHINE
    return Phase(verb.removeprefix(f"{TRIAL_ARGUMENT} "))


def _sleep(seconds: float) -> None:
    threading.Event().wait(seconds)


class WorkflowFinished(Exception):
    """Ends a step at once. Unlike a refusal, it undoes nothing, because the next run may rely on the preparation."""


@dataclass
class WorkflowWatcher:
    """Lets a waiting step notice that Argo has finished its Workflow without ending the pod."""

    cluster: ManagementCluster
    run: HolderIdentity
    pause: Callable[[float], None] = _sleep
    _seconds_to_check: float = 0

    def sleep(self, seconds: float) -> None:
        """Pause, and raise WorkflowFinished if the Workflow has finished. One that cannot be read counts as running."""
        self.pause(seconds)
        self._seconds_to_check -= seconds
        if self._seconds_to_check > 0:
            return
        self._seconds_to_check = FINISH_CHECK_INTERVAL.total_seconds()
        with suppress(KubeError):
            workflow = self.cluster.get(WORKFLOW, self.run.namespace, self.run.workflow_name)
            if reason := finished_reason(workflow, self.run.uid):
                raise WorkflowFinished(reason)


def build_sleep(environ: Mapping[str, str]) -> Callable[[float], None]:
    """Return the function with which a step waits. It also watches the Workflow, if the template names one."""
    run = HolderIdentity.parse(environ.get(WORKFLOW_ENV_VAR, ""))
    if run is not None:
        with suppress(NotConfigured):
            return WorkflowWatcher(Client(connect(environ=environ), _WORKFLOW_READ_LIMITS), run).sleep
    return _sleep


@dataclass(frozen=True, slots=True)
class StepPod:
    """The files and the clock of a step's pod."""

    secrets_dir: Path = Path(SECRETS_FOLDER)
    outputs_dir: Path = OUTPUTS_FOLDER
    termination_log: Path = TERMINATION_LOG
    sleep: Callable[[float], None] = _sleep
    monotonic: Callable[[], float] = monotonic_seconds

    def main(self, verb: str, encoded: str) -> Exit:
        """Do what `verb` says, and return the exit code. `encoded` holds the hook's values as JSON in base64."""
        try:
            passed_values = TypeAdapter(dict[str, str]).validate_json(base64.b64decode(encoded))
            values = dict.fromkeys(HOOK_INPUTS, "") | passed_values
            (entry,) = parse_storage(values.get(STORAGE_ENTRY_INPUT, ""))
            phase = _parse_phase(verb)
        except ValueError:
            self._report_failure(f"{verb}: the run passed no storage entry; next: {INSTALL_HINT}")
            return Exit.CONTRACT

        try:
            result = self._run_verb(verb, entry, phase, values)
        except Refused as refusal:
            self._report_refusal(refusal, values, is_trial=verb.startswith(TRIAL_ARGUMENT))
            return Exit.REFUSED
        except WorkflowFinished as ending:
            self._report_failure(str(ending))
            return Exit.BUG
        except Exception as error:
            self._report_failure(f"internal error: {error!r}")
            raise

        self._write_output(result)
        _log(f"{entry.name} {verb}: done")
        return Exit.DONE

    def _run_verb(self, verb: str, entry: StorageEntry, phase: Phase, values: Mapping[str, str]) -> str:
        """Return the text for the hook's `result` output, which may be empty. Raises Refused."""
        with TemporaryDirectory() as certificate_dir:
            accounts = WorkloadClientFactory(
                hook_inputs=values,
                secret_reader=mounted_secret_reader(self.secrets_dir),
                certificate_dir=Path(certificate_dir),
                sleep=self.sleep,
            )
            if verb.startswith(TRIAL_ARGUMENT):
                return run_storage_trial(entry, phase, accounts, _log)

            with closing(StepRunner(entry, phase, accounts, self.monotonic, _log)) as runner:
                if verb == ACCESS_ARGUMENT:
                    runner.check_access()
                    return ""
                return runner.run()

    def _report_refusal(self, refusal: Refused, values: Mapping[str, str], *, is_trial: bool) -> None:
        """Write a refusal to the log, the termination message and the step's outputs, where the run reads it."""
        if is_trial:  # a trial's report shows the cause and the command separately
            self._report_failure(refusal.cause)
            self._write_output(refusal.command)
        else:
            self._report_failure(str(refusal))

        remedies = tuple(remedy if remedy.run else in_workload_cluster(remedy) for remedy in refusal.remedies)
        if refusal.command and not is_trial:
            remedies = (safe_remedy("fix that", refusal.command),)
        if remedies:
            self._write_output(encode_refusal(Refusal(refusal.cause, remedies)), REFUSAL_OUTPUT)
        if skip_command := values.get(SKIP_COMMAND_INPUT):
            _log(f"once that is done, skip the afterMachine hooks of {values['machine']}: {skip_command}")

    def _write_output(self, result: str, name: str = "result") -> None:
        if result:
            self.outputs_dir.mkdir(parents=True, exist_ok=True)
            (self.outputs_dir / name).write_text(result)

    def _report_failure(self, text: str) -> None:
        _log(text)
        with suppress(OSError):  # the exit code still reports the failure
            self.termination_log.write_text(printable(text, MAX_MESSAGE_LENGTH))


def _log(text: str) -> None:
    print(f"{ServerClock().now():%m-%d %H:%M:%S} {printable(text, _MAX_LOG_LINE_LENGTH)}", flush=True)
