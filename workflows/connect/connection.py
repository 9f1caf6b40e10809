"""Connect a workload cluster, or undo that. Everything is read and agreed to before the first write.

Connecting creates ServiceAccounts in the workload cluster, tests their tokens, and stores a kubeconfig for each in the
management cluster, where the pods of a run can mount it. With `store_only`, the accounts already exist, for example
through GitOps, and only the kubeconfigs are written.

The CLI and the Python API both run a `ConnectRequest`. It calls `Connector.connect`, which works in this order:

1. Read both clusters (`preview_changes`), and have the operator confirm any warnings.
2. Create or update the node test, the accounts and their roles.
3. Build a kubeconfig from each account's token, and test it.
4. Write the kubeconfigs to the *store*, which is a set of Secrets in the runs' namespace.
5. Delete the accounts that are no longer needed, and the node test if it is off.

In the public methods of `Connector`, `client` reaches the workload cluster.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from typing import Any

from guards.checks.objects import NAMESPACE
from guards.exits import Exit
from guards.kube.access import CLUSTER_WIDE, SECRET, Kind
from guards.kube.api.client import Client
from guards.kube.errors import Forbidden, KubeError, NotFound
from guards.kube.ports import Object
from guards.shared.messages.remedies import safe_remedy
from guards.shared.workload_access import KUBECONFIGS_SECRET
from workflows.connect import objects, proof
from workflows.connect.accounts import ACCOUNT_NAMESPACE, Account, describe_grant, required_accounts
from workflows.connect.kubeconfigs import STORE_LABEL, KubeconfigStore
from workflows.connect.objects import ACCESS_LABEL, ACCOUNT_KINDS, KINDS, NODE_TEST_NAMESPACE, ObjectRef, WriteRequest
from workflows.connect.volumes import detect, list_pool_keys, volume_policy
from workflows.connect.workload import WorkloadCluster
from workflows.site import Cluster, Site
from workflows.site.sections.preconditions import NODE_TEST_IMAGE
from workflows.terminal.problem import CommandError
from workflows.terminal.target import Target

KubeconfigAndContext = tuple[str | None, str | None]
"""The path of a kubeconfig and the name of a context. Each is None unless the operator gave it."""
_HTTPS_URL = re.compile(r"https://[-\w.:\[\]]+(/[-\w./]*)?", re.ASCII)


def require_url(server: str | None) -> None:
    if server is not None and not _HTTPS_URL.fullmatch(server):
        raise CommandError(Exit.USAGE, "--server is not a URL like https://api.example.org:6443. Next: correct it")


def resolve_workload_access(
    management: str | None, kubeconfig: str | None, context: str | None
) -> KubeconfigAndContext:
    """Return the workload cluster's kubeconfig and context.

    A context that is given without a kubeconfig is looked up in `management`, the management cluster's kubeconfig.
    """
    if context and not kubeconfig:
        return management, context
    return kubeconfig, context


@dataclass(frozen=True, slots=True)
class ConnectPreview:
    """What `connect` has read before its first write."""

    store: KubeconfigStore
    desired_objects: list[Object]  # what the accounts and the node test need in the workload cluster
    live_objects: dict[ObjectRef, Object] = field(repr=False)  # those of their objects that exist there now
    warnings: list[str]  # what the operator must agree to


@dataclass
class Connector:
    """Makes the changes for one workload cluster, and records them."""

    workload_cluster: WorkloadCluster
    runs_namespace: str  # `argo.namespace`, in which the kubeconfigs are stored
    confirm: Callable[[list[str]], None]  # called with the warnings, if any; raises unless the operator accepts them
    report_progress: Callable[[str], None]  # called with each change when it is made, and with each note
    may_lack_hooks: bool = False
    """Whether a Python program may have exported hooks that the config file lacks.

    Their accounts would look obsolete, so the operator is asked before any account is removed.
    """
    node_test_image: str = ""  # empty if the cluster is not to have the node test
    change_messages: list[str] = field(default_factory=list, init=False)

    def preview_changes(self, client: Client, accounts: tuple[Account, ...], *, store_only: bool) -> ConnectPreview:
        """Read what `connect` would change. Raises `CommandError` if it would refuse."""
        management = self.workload_cluster.management_client
        _require_namespaces(management, {self.runs_namespace}, where="the management cluster, for argo.namespace")
        secret_names = [account.kubeconfig_secret_name for account in accounts]
        store = self._read_store(secret_names)

        namespaces: set[str] = set()
        for account in accounts:
            namespaces.update(grant.namespace for grant in account.grants if grant.namespace)
        if self.node_test_image:
            namespaces.discard(NODE_TEST_NAMESPACE.name)  # it is one of the test's objects
        _require_namespaces(client, namespaces, f"cluster {self.workload_cluster}, where the config file needs rights")
        if store_only:  # with no desired or live objects, `connect` changes no objects in the workload cluster
            return ConnectPreview(
                store, desired_objects=[], live_objects={}, warnings=list(store.warnings(secret_names))
            )

        desired = objects.build_objects(accounts, self.node_test_image)
        live = _read_workload_objects(client, desired)
        if self.node_test_image and objects.is_terminating_namespace(live.get(NODE_TEST_NAMESPACE, {})):
            cause = f"{NODE_TEST_NAMESPACE} is still being deleted in cluster {self.workload_cluster}"
            raise CommandError(Exit.REFUSED, f"{cause}. Nothing was changed. Next: repeat the command once it is gone")
        if conflicts := objects.find_unmanaged(desired, live):
            raise CommandError(
                Exit.REFUSED,
                f"connect did not create {', '.join(map(str, conflicts))}. Nothing was changed. Next: if they come "
                "from --print, update them there and pass --store-only; otherwise delete them",
            )
        warnings = [*objects.admin_warnings(accounts, live), *objects.node_test_warnings(self.node_test_image, live)]
        if self.may_lack_hooks:
            warnings += _removal_warnings(desired, live)
        warnings += store.warnings(secret_names)
        return ConnectPreview(store, desired, live, warnings)

    def connect(self, client: Client, accounts: tuple[Account, ...], server: str | None, *, store_only: bool) -> str:
        """Create the accounts, test them, and store their kubeconfigs. Return the API server URL in the kubeconfigs."""
        preview = self.preview_changes(client, accounts, store_only=store_only)
        # An address that the operator chose, now or earlier, is remembered. The default is not.
        server_to_remember = server or preview.store.stored_server_url()
        server = server_to_remember or self.workload_cluster.endpoint()
        if preview.warnings:
            self.confirm(preview.warnings)
        self._apply(client, objects.plan_upserts(preview.desired_objects, preview.live_objects))

        kubeconfigs, connection_error = self._build_tested_kubeconfigs(client, accounts, server)

        # The old accounts go last, so that a failure leaves no stored kubeconfig without its account.
        store_writes = preview.store.plan_writes(kubeconfigs, server_to_remember)
        self._apply(self.workload_cluster.management_client, store_writes, cluster="management")
        self._apply(client, objects.plan_deletions(preview.desired_objects, preview.live_objects))
        if connection_error:
            self.report_progress(
                f"warning: {server} does not answer this machine ({connection_error}). "
                "Runs wait unless their pods reach it; to store another address, pass --server URL"
            )
        return server

    def disconnect(self, access: KubeconfigAndContext, *, store_only: bool) -> None:
        """Undo `connect`. With `store_only`, the workload cluster is not contacted."""
        if store_only:
            self._undo(client=None)
            return
        # The hint about --store-only fits a cluster that cannot be reached, but not a deletion that fails.
        with ExitStack() as stack:
            try:
                client = stack.enter_context(self.workload_cluster.open_client(*access))
            except CommandError as error:
                store_only_hint = safe_remedy("if the cluster is gone, add --store-only")
                raise CommandError(error.exit, error.cause, *error.remedies, store_only_hint) from error
            self._undo(client)

    def _undo(self, client: Client | None) -> None:
        """Remove the Cluster's kubeconfigs and, given a client of the workload cluster, its accounts and node test."""
        live = _read_workload_objects(client, desired=()) if client else {}
        store_writes = self._read_store([KUBECONFIGS_SECRET]).plan_writes(kubeconfigs={})
        self._apply(self.workload_cluster.management_client, store_writes, cluster="management")
        if client:
            self._apply(client, objects.plan_deletions(desired=(), live=live))

        unmanaged = [str(ref) for ref, resource in live.items() if not objects.is_managed_by_connect(resource)]
        if unmanaged:
            self.report_progress(
                f"connect did not create these, so remove them where they come from: {', '.join(unmanaged)}"
            )

    def _build_tested_kubeconfigs(
        self, client: Client, accounts: tuple[Account, ...], server: str
    ) -> tuple[dict[str, bytes], str]:
        """Return the kubeconfigs by Secret name, and the connection error of `server`, if any.

        The error is "" if `server` answers. It may be reachable only from the pods, so an error is not fatal: the
        tokens are then tested at the address of `client`.
        """
        credentials = [proof.read_credential(client, account.name) for account in accounts]
        kubeconfigs = [credential.to_kubeconfig(self.workload_cluster.name, server) for credential in credentials]
        with ThreadPoolExecutor() as threads:  # each account has its own connection, and its test only reads
            connection_errors = list(threads.map(proof.try_kubeconfig, accounts, kubeconfigs))
        for account, credential, error in zip(accounts, credentials, connection_errors, strict=True):
            if error:
                proof.try_at_operator_address(client, account, credential)

        secret_names = [account.kubeconfig_secret_name for account in accounts]
        return dict(zip(secret_names, kubeconfigs, strict=True)), next(filter(None, connection_errors), "")

    def _read_store(self, names: Iterable[str]) -> KubeconfigStore:
        refs = [ObjectRef("Secret", self.runs_namespace, name) for name in names]
        live = _read_objects(
            self.workload_cluster.management_client, [SECRET], self.runs_namespace, label=STORE_LABEL, refs=refs
        )
        secrets = {ref.name: secret for ref, secret in live.items()}
        return KubeconfigStore(
            self.runs_namespace, self.workload_cluster.namespace, self.workload_cluster.name, secrets
        )

    def _apply(self, client: Client, writes: Iterable[WriteRequest], cluster: str = "workload") -> None:
        """Send and report each write. `cluster` only names the cluster in the progress messages."""
        for write in writes:
            with _explain_failure(write):
                _send(client, write)
            change = f"{cluster} cluster: {write}"
            self.change_messages.append(change)
            self.report_progress(change)


def _send(client: Client, write: WriteRequest) -> None:
    ref = objects.object_ref(write.body)
    kind = KINDS[ref.kind]
    if write.verb == "create":
        client.create(kind, ref.namespace, write.body)
    elif write.verb == "update":
        client.update(kind, ref.namespace, write.body)
    else:
        metadata = write.body["metadata"]
        with suppress(NotFound):
            client.delete(kind, ref.namespace, ref.name, metadata["uid"], metadata["resourceVersion"])


def _removal_warnings(desired: list[Object], live: Mapping[ObjectRef, Object]) -> Iterator[str]:
    for write in objects.plan_deletions(desired, live):
        kind, namespace, name = objects.object_ref(write.body)
        if kind == "ServiceAccount" and namespace == ACCOUNT_NAMESPACE:
            yield (
                f"{name} would be removed, but a hook that your Python program has exported may need it. "
                "Call connect_cluster from that program instead"
            )


@contextmanager
def _explain_failure(write: WriteRequest) -> Iterator[None]:
    """Add the next step to a failed write. For a Secret, omit the answer: a webhook or proxy may quote the request."""
    try:
        yield
    except KubeError as error:
        cause = str(error)
        if write.body["kind"] == "Secret":
            status = re.search(r"HTTP \d{3}", cause)
            cause = status[0] if status else "no valid answer"
        advice = "repeat the command"
        if error.exit is Exit.FORBIDDEN:
            advice += " with access that may do this and holds the rights that it grants, or use --print"
        raise CommandError(error.exit, f"cannot {write}: {cause}. Next: {advice}") from None


def _read_workload_objects(client: Client, desired: Iterable[Object]) -> dict[ObjectRef, Object]:
    """Return the live objects of the accounts, and those of the node test even if it is no longer desired."""
    refs = [objects.object_ref(manifest) for manifest in desired]
    live: dict[ObjectRef, Object] = {}
    try:
        live[NODE_TEST_NAMESPACE] = client.get(NAMESPACE, CLUSTER_WIDE, NODE_TEST_NAMESPACE.name)
    except NotFound:  # nor does anything in it exist
        refs = [ref for ref in refs if ref != NODE_TEST_NAMESPACE and ref.namespace != NODE_TEST_NAMESPACE.name]
    except Forbidden:
        pass  # an operator who never deployed the test needs no right to look for it
    else:
        refs += map(objects.object_ref, objects.build_objects(accounts=(), node_test_image=NODE_TEST_IMAGE))
    unread = [ref for ref in dict.fromkeys(refs) if ref not in live]
    return live | _read_objects(client, ACCOUNT_KINDS.values(), ACCOUNT_NAMESPACE, label=ACCESS_LABEL, refs=unread)


def _read_objects(
    client: Client, kinds: Iterable[Kind], namespace: str, label: str, refs: Iterable[ObjectRef]
) -> dict[ObjectRef, Object]:
    """Return the objects that have the label, and those at `refs`.

    Roles and bindings are listed in all namespaces, and other kinds only in `namespace`. `refs` are read by name,
    because an object that someone else has created may lack the label.
    """
    live: dict[ObjectRef, Object] = {}
    for kind in kinds:
        is_rbac = kind.group == objects.RBAC
        api_version = f"{objects.RBAC}/v1" if is_rbac else "v1"
        list_namespace = CLUSTER_WIDE if is_rbac else namespace
        for listed in client.list(kind, list_namespace, label, dict):
            # The API server omits these two fields from the items of a list.
            resource = {"apiVersion": api_version, "kind": kind.name} | listed
            live[objects.object_ref(resource)] = resource

    for ref in refs:
        if ref not in live:
            with suppress(NotFound):
                live[ref] = client.get(KINDS[ref.kind], ref.namespace, ref.name)
    return live


def _require_namespaces(client: Client, names: Iterable[str], where: str) -> None:
    for name in sorted(names):
        try:
            client.get(NAMESPACE, CLUSTER_WIDE, name)
        except NotFound:
            raise CommandError(
                Exit.REFUSED,
                f"Namespace {name} does not exist in {where}. Nothing was changed. "
                "Next: create it, or correct its name in the config file",
            ) from None
        except Forbidden:
            pass  # if the namespace is missing, the first write into it reports that


@dataclass(frozen=True, slots=True)
class ConnectRequest:
    """Which cluster to connect or disconnect."""

    site: Site
    runs_namespace: str
    cluster_namespace: str
    cluster_name: str
    cluster_config: Cluster | None
    """The Cluster's part of the config file. None to undo, which also works once that part is gone."""
    may_lack_hooks: bool = False
    """Whether a Python program has exported the manifests, and may have added hooks that `site` lacks."""

    @classmethod
    def for_target(cls, site: Site, target: Target, *, undo: bool) -> ConnectRequest:
        """Return the request for the target cluster. Only with `undo` may the config file lack that cluster."""
        namespace = target.parameters.cluster_namespace
        name = target.parameters.cluster_name
        if undo:
            return cls(site, target.namespace, namespace, name, cluster_config=None)

        for cluster in site.clusters:
            if cluster.namespace == namespace and cluster.name == name:
                return cls(site, target.namespace, namespace, name, cluster_config=cluster)

        cause = target.unlisted_cluster_warning or f"{namespace}/{name} is not in the config file"
        cause = cause.rstrip("?")  # the warning may end with "did you mean ...?"
        raise CommandError(Exit.USAGE, f"{cause}. Next: add it to `clusters`, or name another cluster")

    @property
    def accounts(self) -> tuple[Account, ...]:
        return required_accounts(self.site, self.cluster_config) if self.cluster_config else ()

    @property
    def node_test_image(self) -> str:
        """The image of the node test, or "" if the cluster is not to have the test."""
        return self.site.node_test_image_of(self.cluster_config) if self.cluster_config else ""

    def storage_notes(self, workload: Client) -> list[str]:
        """Return the notes on storage in the workload cluster that the config file does not cover."""
        if self.cluster_config is None or not self.site.enforces(self.cluster_config):
            return []
        detected = detect(workload, volume_policy(self.site, self.cluster_config), list_pool_keys(self.cluster_config))
        return list(detected.notes(held=self.site.preconditions.local_volumes))

    def connector(
        self, management: Client, *, confirm: Callable[[list[str]], None], report: Callable[[str], None]
    ) -> Connector:
        return Connector(
            WorkloadCluster(management, self.cluster_namespace, self.cluster_name),
            self.runs_namespace,
            confirm=confirm,
            report_progress=report,
            may_lack_hooks=self.may_lack_hooks,
            node_test_image=self.node_test_image,
        )

    def run(  # noqa: PLR0913 - the flags of the command
        self,
        management: Client,
        access: KubeconfigAndContext,
        server: str | None,
        *,
        store_only: bool,
        confirm: Callable[[list[str]], None],
        report: Callable[[str], None],
    ) -> dict[str, Any]:
        """Connect or disconnect the cluster, and return the document of `-o json`.

        `access` is the operator's kubeconfig and context for the workload cluster, and `server` is the address to store
        for runs. With `store_only`, the workload cluster is not changed. `confirm` receives the warnings, and raises
        unless the operator accepts them. `report` receives each line of progress.
        """
        require_url(server)
        connector = self.connector(management, confirm=confirm, report=report)
        workload = connector.workload_cluster
        if self.cluster_config is None:
            connector.disconnect(access, store_only=store_only)
            return self._build_document(connector, server="", notes=[])

        kubeconfig, context = access
        with workload.open_client(kubeconfig, context) as client:
            stored_server = connector.connect(client, self.accounts, server, store_only=store_only)
            notes = self.storage_notes(client)
        for note in notes:
            report(f"{workload}: {note}")
        return self._build_document(connector, stored_server, notes)

    def _build_document(self, connector: Connector, server: str, notes: list[str]) -> dict[str, Any]:
        accounts = []
        for account in self.accounts:
            rights = [describe_grant(grant) for grant in account.grants]
            accounts.append({"name": account.name, "secret": account.kubeconfig_secret_name, "rights": rights})
        return {
            "cluster": str(connector.workload_cluster),
            "connected": bool(accounts),
            "server": server,
            "accounts": accounts,
            "changes": connector.change_messages,
            "notes": notes,
        }
