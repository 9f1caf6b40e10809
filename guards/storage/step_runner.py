"""Connect a storage step to the workload cluster, verify its accounts there, and run or try it.

`capi-rollout connect` creates two accounts, each with a Secret that has one kubeconfig for each cluster. The *reader*
is read-only, and the *writer* may change one storage system. Their permissions are verified before a machine is
removed, while a missing one can do no harm.

A *trial* shows before any machine is removed that the step's pod can work. At the start of a rollout, it only loads the
kubeconfig. In a drill, it also verifies the permissions and lists what the real step would destroy on each Node. The
trial's pod has only the reader's kubeconfig, so it cannot change anything.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace
from itertools import product
from pathlib import Path

from guards.checks.credentials import SecretReader
from guards.checks.outcome import UnusableCredential
from guards.checks.session import endpoint_from_kubeconfig, require_read_only
from guards.kube.api.client import Client
from guards.kube.api.endpoint import Connection
from guards.kube.errors import Forbidden, KubeError
from guards.shared.argo.hooks import Phase
from guards.shared.argo.trials import NODES_INPUT
from guards.shared.messages.cli_hints import INSTALL_COMMAND, cli_hint
from guards.shared.naming import talosconfig_key
from guards.shared.storage import Disks, StorageEntry
from guards.shared.workload_access import KUBECONFIGS_SECRET, AccessRule, storage_secret_name
from guards.storage.executor import retry
from guards.storage.profile import load_storage_profile, retry_timeout_seconds
from guards.storage.sequence import StepSequence
from guards.storage.steps import Refused, StepContext, StorageSystem, load_storage_system

_MAX_DRILL_NODES = 30
"""The number of Nodes that a drill reads. Each takes several requests."""


@dataclass(frozen=True, slots=True)
class WorkloadClientFactory:
    """Opens clients for one workload cluster, and verifies their permissions."""

    hook_inputs: Mapping[str, str]
    """The values that the run passes to a hook. `cluster` and `namespace` select the kubeconfig."""
    secret_reader: SecretReader
    certificate_dir: Path  # where the certificates are written
    sleep: Callable[[float], None]

    def open_client(self, secret: str) -> Client:
        """Return a client for this cluster's kubeconfig in a Secret. Raises Refused if it is missing or invalid."""
        source = self._describe_source(secret)
        folder = self.certificate_dir / secret
        folder.mkdir(exist_ok=True)

        try:
            kubeconfig = self.secret_reader(secret, self._kubeconfig_key)
            if not kubeconfig:
                raise UnusableCredential(f"{source} is missing")
            endpoint = endpoint_from_kubeconfig(kubeconfig, source, folder)
        except UnusableCredential as error:
            raise self.make_refusal(str(error)) from error

        # The connection needs no default namespace, because every request of a storage step names its own.
        return Client(Connection(self._kubeconfig_key, "", lambda: endpoint), sleep=self.sleep)

    def require_permissions(self, client: Client, secret: str, access_rules: Iterable[AccessRule]) -> None:
        """Raise Refused unless the client's account has all of these permissions."""
        for rule in access_rules:
            names = rule.names or ("",)  # the empty name asks about every object
            for resource, verb, name in product(rule.resources, rule.verbs, names):
                if not client.allowed(verb, rule.group, resource, rule.namespace, name):
                    location = rule.namespace or "the cluster"
                    raise self.make_refusal(f"{self._describe_source(secret)} may not {verb} {resource} in {location}")

    def make_refusal(self, cause: str) -> Refused:
        """Return an error that ends the step without retries, and tells the user to connect the cluster again."""
        connect = cli_hint("connect", self.hook_inputs["cluster"], self.hook_inputs["namespace"])
        return Refused(cause, final=True, command=connect)

    @property
    def _kubeconfig_key(self) -> str:
        """The cluster's key in a Secret. Kubeconfigs are stored under the same key as talosconfigs."""
        return talosconfig_key(self.hook_inputs["namespace"], self.hook_inputs["cluster"])

    def _describe_source(self, secret: str) -> str:
        return f"key {self._kubeconfig_key} of Secret {secret}"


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
            raise Refused(f"{entry.name} has no {phase} step in this image", command=INSTALL_COMMAND)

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


def run_storage_trial(
    entry: StorageEntry, phase: Phase, client_factory: WorkloadClientFactory, log: Callable[[str], None]
) -> str:
    """Run the trial. Return a report of what the step would destroy, or "" if there is nothing to report.

    Raise Refused if the trial fails. Only a drill passes Node names, and only then are requests sent: a rollout should
    wait for an unreachable workload cluster instead of failing its trial.
    """
    system = load_storage_system(entry)
    drill_nodes_csv = client_factory.hook_inputs.get(NODES_INPUT, "")
    is_drill = bool(drill_nodes_csv)
    with closing(client_factory.open_client(KUBECONFIGS_SECRET)) as reader:
        if not is_drill:  # loading the kubeconfig was the whole trial
            return ""

        try:
            require_read_only(reader, f"the kubeconfig in Secret {KUBECONFIGS_SECRET}")
            client_factory.require_permissions(
                reader, KUBECONFIGS_SECRET, load_storage_profile(entry).read_access_rules
            )
            if phase is not Phase.AFTER_MACHINE:  # no other phase destroys anything
                return ""
            context = StepContext(
                entry=entry,
                hook_values=client_factory.hook_inputs,
                reader=reader,
                get_write_client=_refuse_write_client,
                sleep=client_factory.sleep,
                log=log,
            )
            return "\n".join(describe_data_at_stake(context, system, drill_nodes_csv.split(",")))
        except (Forbidden, UnusableCredential) as error:
            raise client_factory.make_refusal(str(error)) from error
        except KubeError as error:
            raise Refused(str(error)) from error


def describe_data_at_stake(context: StepContext, system: StorageSystem, nodes: list[str]) -> Iterator[str]:
    """Yield a line for each Node on which the system keeps something."""
    destroys_data = context.entry.disks is Disks.WIPED and load_storage_profile(context.entry).needs_write_access
    verb = "destroy" if destroys_data else "destroy nothing, and wait for"

    # `system.record` only reads: it returns the identities of what the storage system keeps on one Node.
    data_by_node = {}
    for node in nodes[:_MAX_DRILL_NODES]:
        hook_values = {**context.hook_values, "node": node}
        data_by_node[node] = system.record(replace(context, hook_values=hook_values))

    for node, stored_data in data_by_node.items():
        if stored_data:
            yield f"after {node} it would {verb} {system.describe(stored_data)}"
    if not any(data_by_node.values()):
        yield f"{context.entry.kind} keeps nothing on the {len(data_by_node)} Nodes that were read"
    if len(nodes) > _MAX_DRILL_NODES:
        yield f"{len(nodes) - _MAX_DRILL_NODES} more Nodes were not read"


def _refuse_write_client() -> Client:
    raise Refused("a trial may not change anything", final=True)
