"""Connect a workload cluster, or undo that. Everything is read and agreed to before the first write.

Connecting creates ServiceAccounts in the workload cluster, tests their tokens, and stores a kubeconfig for each in the
management cluster, where the pods of a run can mount it. With `store_only`, the accounts already exist, for example
through GitOps, and only the kubeconfigs are written.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field

from guards.checks.objects import NAMESPACE
from guards.exits import Exit
from guards.kube.access import SECRET, Kind
from guards.kube.api.client import Client
from guards.kube.errors import Forbidden, KubeError, NotFound
from guards.kube.ports import Object
from guards.shared.workload_access import KUBECONFIGS
from workflows.connect import objects, proof
from workflows.connect.accounts import HOME, Account
from workflows.connect.kubeconfigs import STORE, Store
from workflows.connect.objects import KINDS, WORKLOAD, Place, Write
from workflows.connect.workload import Workload
from workflows.terminal.problem import Problem


@dataclass(frozen=True, slots=True)
class Preview:
    """What `connect` has read before its first write."""

    store: Store
    wanted: list[Object]
    live: dict[Place, Object] = field(repr=False)
    warnings: list[str]
    """What the operator must agree to."""


@dataclass
class Connector:
    """Makes the changes for one workload cluster, and records them."""

    workload: Workload
    home: str
    """The namespace of the runs (`argo.namespace`), in which the kubeconfigs are stored."""
    agree: Callable[[list[str]], None]
    """Called with the warnings, if there are any. It raises unless the operator accepts them."""
    tell: Callable[[str], None]
    """Called with each change when it is made, and with each note."""
    may_lack_hooks: bool = False
    """Whether a Python program may have exported hooks that the config file lacks.

    Their accounts would look obsolete, so the operator is asked before any account is removed.
    """
    changes: list[str] = field(default_factory=list, init=False)

    def examine(self, client: Client, accounts: tuple[Account, ...], *, store_only: bool) -> Preview:
        """Read what `connect` would change. Raises Problem if it would refuse."""
        _require_namespaces(self.workload.management, {self.home}, "the management cluster, for argo.namespace")
        secrets = [account.secret for account in accounts]
        store = self._read_store(secrets)

        namespaces: set[str] = set()
        for account in accounts:
            namespaces.update(grant.namespace for grant in account.grants if grant.namespace)
        _require_namespaces(client, namespaces, f"cluster {self.workload}, where the config file needs rights")
        if store_only:
            return Preview(store, wanted=[], live={}, warnings=list(store.warnings(secrets)))

        desired = objects.objects_of(accounts)
        live = _read_account_objects(client, desired)
        _require_ours(desired, live)
        warnings = list(objects.admin_warnings(accounts, live))
        if self.may_lack_hooks:
            warnings += _removal_warnings(desired, live)
        warnings += store.warnings(secrets)
        return Preview(store, desired, live, warnings)

    def connect(self, client: Client, accounts: tuple[Account, ...], server: str | None, *, store_only: bool) -> str:
        """Create the accounts, test them, and store their kubeconfigs. Return the API server URL in the kubeconfigs."""
        preview = self.examine(client, accounts, store_only=store_only)
        chosen_server = server or preview.store.server()
        server = chosen_server or self.workload.endpoint()
        if preview.warnings:
            self.agree(preview.warnings)
        self._apply(client, objects.additions(preview.wanted, preview.live))

        kubeconfigs = {}
        why_unreachable = ""
        for account in accounts:
            credential = proof.read_credential(client, account.name)
            kubeconfigs[account.secret] = credential.kubeconfig(self.workload.name, server)
            if not why_unreachable:  # each further attempt would wait for the same timeout
                why_unreachable = proof.prove_directly(account, kubeconfigs[account.secret])
            if why_unreachable:
                proof.prove_by_the_operators_route(client, account, credential)

        # The old accounts go last, so that a failure leaves no stored kubeconfig without its account.
        store_writes = preview.store.writes(kubeconfigs, chosen_server)
        self._apply(self.workload.management, store_writes, cluster="management")
        self._apply(client, objects.removals(preview.wanted, preview.live))
        if why_unreachable:
            self.tell(
                f"warning: {server} does not answer this machine ({why_unreachable}). "
                "Runs wait unless their pods reach it; to store another address, pass --server URL"
            )
        return server

    def undo(self, client: Client | None) -> None:
        """Remove the Cluster's kubeconfigs and, given a client of the workload cluster, its accounts."""
        live = _read_account_objects(client, ()) if client else {}
        store_writes = self._read_store([KUBECONFIGS]).writes({})
        self._apply(self.workload.management, store_writes, cluster="management")
        if client:
            self._apply(client, objects.removals((), live))

        foreign = [str(ref) for ref, item in live.items() if not objects.is_ours(item)]
        if foreign:
            self.tell(f"connect did not create these, so remove them where they come from: {', '.join(foreign)}")

    def _read_store(self, names: Iterable[str]) -> Store:
        refs = [Place("Secret", self.home, name) for name in names]
        live = _read(self.workload.management, [SECRET], self.home, STORE, refs)
        secrets = {ref.name: secret for ref, secret in live.items()}
        return Store(self.home, self.workload.namespace, self.workload.name, secrets)

    def _apply(self, client: Client, writes: Iterable[Write], cluster: str = "workload") -> None:
        for write in writes:
            with _explain_failure(write):
                _send(client, write)
            change = f"{cluster} cluster: {write}"
            self.changes.append(change)
            self.tell(change)


def _send(client: Client, write: Write) -> None:
    ref = objects.place(write.body)
    kind = KINDS[ref.kind]
    if write.verb == "create":
        client.create(kind, ref.namespace, write.body)
    elif write.verb == "update":
        client.update(kind, ref.namespace, write.body)
    else:
        metadata = write.body["metadata"]
        with suppress(NotFound):
            client.delete(kind, ref.namespace, ref.name, metadata["uid"], metadata["resourceVersion"])


def _removal_warnings(desired: list[Object], live: Mapping[Place, Object]) -> Iterator[str]:
    for write in objects.removals(desired, live):
        kind, _, name = objects.place(write.body)
        if kind == "ServiceAccount":
            yield (
                f"{name} would be removed, but a hook that your Python program has exported may need it. "
                "Call connect_cluster from that program instead"
            )


@contextmanager
def _explain_failure(write: Write) -> Iterator[None]:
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
        raise Problem(error.exit, f"cannot {write}: {cause}. Next: {advice}") from None


def _read_account_objects(client: Client, desired: Iterable[Object]) -> dict[Place, Object]:
    return _read(client, KINDS.values(), HOME, WORKLOAD, map(objects.place, desired))


def _read(
    client: Client, kinds: Iterable[Kind], namespace: str, label: str, refs: Iterable[Place]
) -> dict[Place, Object]:
    """Return the objects that have the label, and those at `refs`.

    Only roles and bindings are listed beyond `namespace`.
    """
    live: dict[Place, Object] = {}
    for kind in kinds:
        # The API server omits these two fields from the items of a list.
        type_meta = {"apiVersion": f"{kind.group}/v1".lstrip("/"), "kind": kind.name}
        for item in client.list(kind, "" if kind.group else namespace, label, dict):
            complete = type_meta | item
            live[objects.place(complete)] = complete

    for ref in refs:
        if ref not in live:
            with suppress(NotFound):
                live[ref] = client.get(KINDS[ref.kind], ref.namespace, ref.name)
    return live


def _require_namespaces(client: Client, names: Iterable[str], where: str) -> None:
    for name in sorted(names):
        try:
            client.get(NAMESPACE, "", name)
        except NotFound:
            raise Problem(
                Exit.REFUSED,
                f"Namespace {name} does not exist in {where}. Nothing was changed. "
                "Next: create it, or correct its name in the config file",
            ) from None
        except Forbidden:
            pass  # if the namespace is missing, the first write into it reports that


def _require_ours(desired: Iterable[Object], live: Mapping[Place, Object]) -> None:
    if conflicts := objects.foreign(desired, live):
        raise Problem(
            Exit.REFUSED,
            f"connect did not create {', '.join(map(str, conflicts))}. Nothing was changed. Next: if they come from "
            "--print, update them there and pass --store-only; otherwise delete them",
        )
