"""What a storage step's pod does: read its values, open its clients, run, and report to Argo.

A storage step is a built-in hook. Its pod is started with one of three verbs:

- A phase, such as `beforeMachine`, does that phase's work (`sequence`).
- TRIAL_ARGUMENT followed by a phase only tries the step, with the read-only account (`trial`).
- ACCESS_ARGUMENT only verifies the accounts, so that a missing permission is found before the machine goes.

There are two accounts in the workload cluster, each with a kubeconfig in a Secret. The *reader* is read-only, and the
*writer* may change the storage system. The system's *profile* lists the permissions that they need (`reads` and
`changes`), the phases that have a step, and which of those steps may use the writer.
"""

import base64
import threading
from collections.abc import Callable, Mapping
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

from pydantic import TypeAdapter

from guards.checks.credentials import mounted_secret_reader
from guards.checks.outcome import UnusableCredential
from guards.checks.session import require_read_only
from guards.exits import Exit
from guards.kube.api.client import Client
from guards.kube.api.clock import ServerClock, monotonic_seconds
from guards.output.journal import OUTPUTS_FOLDER, TERMINATION_LOG
from guards.shared.check_specs import SECRETS_FOLDER
from guards.shared.hooks import HOOK_INPUTS, SKIP_COMMAND_INPUT, STORAGE_ENTRY_INPUT, Phase
from guards.shared.refusal import REFUSAL_OUTPUT, Refusal, encode_refusal
from guards.shared.remedies import in_workload_cluster
from guards.shared.storage import ACCESS_ARGUMENT, TRIAL_ARGUMENT, StorageEntry, parse_storage
from guards.shared.text import printable
from guards.shared.workload_access import KUBECONFIGS_SECRET, storage_secret_name
from guards.storage.accounts import WorkloadClientFactory
from guards.storage.profile import load_storage_profile, retry_timeout_seconds
from guards.storage.retry import retry
from guards.storage.sequence import StepSequence
from guards.storage.steps import Refused, StepContext, load_storage_system
from guards.storage.trial import run_storage_trial

MAX_MESSAGE_LENGTH = 1_200
"""The length at which a refusal is cut for the run's message, which also needs room for its commands."""
MAX_LOG_LINE_LENGTH = 8_000


def _parse_phase(verb: str) -> Phase:
    """Return the phase that a verb runs, tries or verifies the accounts for. Raises ValueError."""
    if verb == ACCESS_ARGUMENT:
        return Phase.BEFORE_MACHINE
    return Phase(verb.removeprefix(f"{TRIAL_ARGUMENT} "))


def _sleep(seconds: float) -> None:
    threading.Event().wait(seconds)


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
            self._report_failure(f"{verb}: the run passed no storage entry; next: capi-rollout export, then sync")
            return Exit.CONTRACT

        is_trial = verb.startswith(TRIAL_ARGUMENT)
        try:
            if is_trial:
                result = self._run_trial(entry, phase, values)
            else:
                result = self._run_phase(entry, phase, values, only_access=verb == ACCESS_ARGUMENT)
        except Refused as refusal:
            self._report_refusal(refusal, values, is_trial=is_trial)
            return Exit.REFUSED
        except Exception as error:
            self._report_failure(f"internal error: {error!r}")
            raise

        self._write_output(result)
        _log(f"{entry.name} {verb}: done")
        return Exit.DONE

    def _make_accounts(self, values: Mapping[str, str], folder: Path) -> WorkloadClientFactory:
        return WorkloadClientFactory(
            hook_inputs=values,
            secret_reader=mounted_secret_reader(self.secrets_dir),
            certificate_dir=folder,
            sleep=self.sleep,
        )

    def _run_trial(self, entry: StorageEntry, phase: Phase, values: Mapping[str, str]) -> str:
        with TemporaryDirectory() as folder:
            accounts = self._make_accounts(values, Path(folder))
            return run_storage_trial(entry, phase, accounts, _log)

    def _run_phase(self, entry: StorageEntry, phase: Phase, values: Mapping[str, str], *, only_access: bool) -> str:
        """Verify the permissions, run the phase and return the hook's result. With `only_access`, only verify."""
        profile = load_storage_profile(entry)
        writer_secret = storage_secret_name(entry.kind)
        if phase not in profile.steps:
            raise Refused(f"{entry.name} has no {phase} step in this image; next: capi-rollout export, then sync")

        deadline = self.monotonic() + retry_timeout_seconds(entry, phase)
        may_change = profile.steps[phase].needs_write_access

        with ExitStack() as stack:
            folder = Path(stack.enter_context(TemporaryDirectory()))
            accounts = self._make_accounts(values, folder)

            @cache
            def open_client(secret: str) -> Client:
                return stack.enter_context(closing(accounts.open_client(secret)))

            def open_writer() -> Client:
                """Return the client that may change the storage system, if this step is allowed to."""
                if not may_change:
                    raise Refused(f"the {phase} step of {entry.name} may not change anything", final=True)
                return open_client(writer_secret)

            def verify_permissions() -> None:
                _verify_accounts(entry, phase, accounts, open_client, only_access=only_access)

            context = StepContext(
                entry=entry,
                hook_values=values,
                reader=open_client(KUBECONFIGS_SECRET),
                get_write_client=open_writer,
                sleep=self.sleep,
                log=_log,
            )
            retry(context, self.monotonic, verify_permissions, deadline)
            if only_access:
                return ""
            sequence = StepSequence(phase, context, load_storage_system(entry), profile, self.monotonic)
            return sequence.run(deadline)

    def _report_refusal(self, refusal: Refused, values: Mapping[str, str], *, is_trial: bool) -> None:
        """Write a refusal to the log, the termination message and the step's outputs, where the run reads it."""
        if is_trial:  # a trial's report shows the cause and the command separately
            self._report_failure(refusal.cause)
            self._write_output(refusal.command)
        else:
            self._report_failure(str(refusal))

        if refusal.remedies:
            remedies = tuple(in_workload_cluster(remedy) for remedy in refusal.remedies)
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


def _verify_accounts(
    entry: StorageEntry,
    phase: Phase,
    accounts: WorkloadClientFactory,
    open_client: Callable[[str], Client],
    *,
    only_access: bool,
) -> None:
    """Raise Refused if the reader is not read-only, or if an account lacks a permission before the removal."""
    profile = load_storage_profile(entry)
    writer_secret = storage_secret_name(entry.kind)
    may_change = profile.steps[phase].needs_write_access

    # A missing permission must be found while the machine is still there.
    is_before_removal = phase is Phase.BEFORE_MACHINE
    has_writer_secret = only_access or may_change
    if is_before_removal and has_writer_secret and profile.needs_write_access:
        accounts.require_permissions(open_client(writer_secret), writer_secret, profile.write_access_rules)

    reader = open_client(KUBECONFIGS_SECRET)
    _require_read_only_account(reader, accounts)
    if is_before_removal and not only_access:
        accounts.require_permissions(reader, KUBECONFIGS_SECRET, profile.read_access_rules)


def _require_read_only_account(reader: Client, accounts: WorkloadClientFactory) -> None:
    """Raise Refused if the account for reading may delete Nodes or pods, or list Secrets, across the cluster."""
    try:
        require_read_only(reader, f"the kubeconfig in Secret {KUBECONFIGS_SECRET}")
    except UnusableCredential as error:
        raise accounts.make_refusal(str(error)) from error


def _log(text: str) -> None:
    print(f"{ServerClock().now():%m-%d %H:%M:%S} {printable(text, MAX_LOG_LINE_LENGTH)}", flush=True)
