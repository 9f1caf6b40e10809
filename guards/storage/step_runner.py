"""Connects a storage step to the workload cluster, verifies its accounts there, and runs it.

There are two accounts, each with a kubeconfig in a Secret. The reader is read-only, and the writer may change the
storage system. Their permissions are verified before a machine is removed, while a missing one can do no harm.
"""

from collections.abc import Callable, Iterable
from contextlib import ExitStack

from guards.checks.outcome import UnusableCredential
from guards.checks.session import require_read_only
from guards.kube.api.client import Client
from guards.shared.hooks import Phase
from guards.shared.storage import StorageEntry
from guards.shared.workload_access import KUBECONFIGS_SECRET, AccessRule, storage_secret_name
from guards.storage.accounts import WorkloadClientFactory
from guards.storage.profile import load_storage_profile, retry_timeout_seconds
from guards.storage.retry import retry
from guards.storage.sequence import StepSequence
from guards.storage.steps import Refused, StepContext, load_storage_system


class StepRunner:
    """Runs one phase for one `storage` entry. Its methods raise Refused. Call `close` afterwards."""

    def __init__(
        self,
        entry: StorageEntry,
        phase: Phase,
        accounts: WorkloadClientFactory,
        monotonic: Callable[[], float],
        log: Callable[[str], None],
    ) -> None:
        self._profile = load_storage_profile(entry)
        if phase not in self._profile.steps:
            raise Refused(f"{entry.name} has no {phase} step in this image; next: capi-rollout export, then sync")

        self._phase = phase
        self._accounts = accounts
        self._monotonic = monotonic
        self._deadline = monotonic() + retry_timeout_seconds(entry, phase)
        self._may_write = self._profile.steps[phase].needs_write_access
        self._writer_secret = storage_secret_name(entry.kind)
        self._clients_by_secret: dict[str, Client] = {}
        self._exit_stack = ExitStack()
        self._context = StepContext(
            entry=entry,
            hook_values=accounts.hook_inputs,
            reader=self._get_client(KUBECONFIGS_SECRET),
            get_write_client=self._get_write_client,
            sleep=accounts.sleep,
            log=log,
        )

    def run(self) -> str:
        """Verify the accounts that this phase uses, do its work, and return the hook's result."""
        retry(self._context, self._monotonic, self._verify_for_this_phase, self._deadline)
        system = load_storage_system(self._context.entry)
        sequence = StepSequence(self._phase, self._context, system, self._profile, self._monotonic)
        return sequence.run(self._deadline)

    def check_access(self) -> None:
        """Only verify the accounts, including a writer that is not used until the machine is gone."""
        retry(self._context, self._monotonic, self._verify_for_later_phases, self._deadline)

    def close(self) -> None:
        self._exit_stack.close()

    def _verify_for_this_phase(self) -> None:
        is_before_removal = self._phase is Phase.BEFORE_MACHINE
        if is_before_removal and self._may_write:
            self._require_permissions(self._writer_secret, self._profile.write_access_rules)
        self._require_read_only_reader()
        if is_before_removal:
            self._require_permissions(KUBECONFIGS_SECRET, self._profile.read_access_rules)

    def _verify_for_later_phases(self) -> None:
        if self._profile.needs_write_access:
            self._require_permissions(self._writer_secret, self._profile.write_access_rules)
        self._require_read_only_reader()

    def _require_permissions(self, secret: str, access_rules: Iterable[AccessRule]) -> None:
        self._accounts.require_permissions(self._get_client(secret), secret, access_rules)

    def _require_read_only_reader(self) -> None:
        """Raise Refused if the reader may delete Nodes or pods, or list Secrets, across the cluster."""
        try:
            require_read_only(self._context.reader, f"the kubeconfig in Secret {KUBECONFIGS_SECRET}")
        except UnusableCredential as error:
            raise self._accounts.make_refusal(str(error)) from error

    def _get_write_client(self) -> Client:
        if not self._may_write:
            raise Refused(f"the {self._phase} step of {self._context.entry.name} may not change anything", final=True)
        return self._get_client(self._writer_secret)

    def _get_client(self, secret: str) -> Client:
        if secret not in self._clients_by_secret:
            client = self._accounts.open_client(secret)
            self._exit_stack.callback(client.close)
            self._clients_by_secret[secret] = client
        return self._clients_by_secret[secret]
