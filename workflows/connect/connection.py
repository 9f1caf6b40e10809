"""Connect a workload cluster, or undo that. Everything is read and agreed to before the first write."""

import base64
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field, replace
from typing import TypeVar

from guards.checks.credentials import bearer
from guards.checks.objects import NAMESPACE
from guards.checks.outcome import Unusable
from guards.checks.session import require_read_only
from guards.exits import Exit
from guards.kube.access import LEASE, SECRET, Kind
from guards.kube.api.client import Client
from guards.kube.api.endpoint import Connection
from guards.kube.api.transport import CERTIFICATE, kind_of
from guards.kube.errors import Forbidden, KubeError, NotFound, Unauthenticated, Unreachable
from guards.kube.fields import text
from guards.kube.ports import Object
from guards.shared.workload_access import HEARTBEATS, KUBECONFIGS
from workflows.connect import objects
from workflows.connect.accounts import HOME, READER, Account
from workflows.connect.kubeconfigs import STORE, Credential, Store
from workflows.connect.objects import KINDS, WORKLOAD, Place, Write, named
from workflows.connect.rights import missing_rights
from workflows.connect.workload import LIMITS, Workload, client_of
from workflows.terminal.problem import Problem

T = TypeVar("T")
ATTEMPTS, PAUSE = 60, 0.25
"""How often, and how many seconds apart, to ask whether Kubernetes has issued a token or noticed a role."""


@dataclass(frozen=True, slots=True)
class Examined:
    store: Store
    wanted: list[Object]
    live: dict[Place, Object] = field(repr=False)
    warnings: list[str]
    """What the operator must agree to."""


@dataclass
class Connector:
    workload: Workload
    home: str
    """`argo.namespace`."""
    agree: Callable[[list[str]], None]
    """Called with the warnings, if there are any. It raises unless the operator accepts them."""
    tell: Callable[[str], None]
    """Called with each change when it is made, and with each note."""
    may_lack_hooks: bool = False
    """Whether a program has added hooks that the config does not show. Their accounts are then not just removed."""
    changes: list[str] = field(default_factory=list, init=False)

    def examine(self, client: Client, accounts: tuple[Account, ...], *, store_only: bool) -> Examined:
        """Read what `connect` would change. Raises Problem if it would refuse."""
        _require_namespaces(self.workload.management, {self.home}, "the management cluster, for argo.namespace")
        store = self._store(account.secret for account in accounts)
        namespaces = {grant.namespace for account in accounts for grant in account.grants}
        _require_namespaces(client, namespaces - {""}, f"cluster {self.workload}, where the config file needs rights")
        wanted = [] if store_only else objects.objects_of(accounts)
        live = {} if store_only else _live(client, wanted)
        _require_ours(wanted, live)
        admin = objects.admin_warnings(() if store_only else accounts, live)
        unknown = _removed_accounts(wanted, live) if self.may_lack_hooks else ()
        return Examined(store, wanted, live, [*admin, *unknown, *store.warnings(each.secret for each in accounts)])

    def connect(self, client: Client, accounts: tuple[Account, ...], server: str | None, *, store_only: bool) -> str:
        """Create the accounts, prove that they work, and store their kubeconfigs. Return the address in those."""
        found = self.examine(client, accounts, store_only=store_only)
        store, wanted, live = found.store, found.wanted, found.live
        chosen = server or store.server()
        server = chosen or self.workload.endpoint()
        if found.warnings:
            self.agree(found.warnings)
        self._apply(client, objects.additions(wanted, live))
        kubeconfigs, unreached = {}, ""
        for account in accounts:
            credential = _credential(client, account.name)
            kubeconfigs[account.secret] = credential.kubeconfig(self.workload.name, server)
            unreached = unreached or _prove_directly(account, kubeconfigs[account.secret])
            if unreached:
                _prove_by_the_operators_route(client, account, credential)
        self._apply(self.workload.management, store.writes(kubeconfigs, chosen), "management")
        self._apply(client, objects.removals(wanted, live))
        if unreached:
            self.tell(
                f"warning: {server} does not answer this machine ({unreached}). Runs wait unless their pods reach it; "
                "to store another address, pass --server URL"
            )
        return server

    def undo(self, client: Client | None) -> None:
        """Remove the Cluster's kubeconfigs and, given a client of the workload cluster, its accounts."""
        live = _live(client, ()) if client else {}
        self._apply(self.workload.management, self._store([KUBECONFIGS]).writes({}), "management")
        if client:
            self._apply(client, objects.removals((), live))
        if left := [named(where) for where, item in live.items() if not objects.is_ours(item)]:
            self.tell(f"connect did not create these, so remove them where they come from: {', '.join(left)}")

    def _store(self, names: Iterable[str]) -> Store:
        places = (("Secret", self.home, each) for each in names)
        found = _read(self.workload.management, [SECRET], (self.home, STORE), places)
        secrets = {name: item for (_, _, name), item in found.items()}
        return Store(self.home, self.workload.namespace, self.workload.name, secrets)

    def _apply(self, client: Client, writes: Iterable[Write], cluster: str = "workload") -> None:
        for write in writes:
            (kind, namespace, name), head = objects.place(write.body), write.body["metadata"]
            with _explained(write):
                if write.verb == "delete":
                    with suppress(NotFound):
                        client.delete(KINDS[kind], namespace, name, head["uid"], head["resourceVersion"])
                else:
                    (client.create if write.verb == "create" else client.update)(KINDS[kind], namespace, write.body)
            self.changes.append(f"{cluster} cluster: {write}")
            self.tell(self.changes[-1])


def _removed_accounts(wanted: list[Object], live: Mapping[Place, Object]) -> Iterator[str]:
    for write in objects.removals(wanted, live):
        kind, _, name = objects.place(write.body)
        if kind == "ServiceAccount":
            yield (
                f"{name} would be removed, but a hook that your Python program has exported may need it. "
                "Call connect_cluster from that program instead"
            )


@contextmanager
def _explained(write: Write) -> Iterator[None]:
    """Add the next step to a failed write. For a Secret, omit the answer: a webhook or proxy may quote the request."""
    try:
        yield
    except KubeError as error:
        status = re.search(r"HTTP \d{3}", str(error))
        cause = str(error) if write.body["kind"] != "Secret" else status[0] if status else "no valid answer"
        advice = "repeat the command"
        if error.exit is Exit.FORBIDDEN:
            advice += " with access that may do this and holds the rights that it grants, or use --print"
        raise Problem(error.exit, f"cannot {write}: {cause}. Next: {advice}") from None


def _live(client: Client, wanted: Iterable[Object]) -> dict[Place, Object]:
    return _read(client, KINDS.values(), (HOME, WORKLOAD), map(objects.place, wanted))


def _read(
    client: Client, kinds: Iterable[Kind], marked: tuple[str, str], places: Iterable[Place]
) -> dict[Place, Object]:
    """Return the objects at these places, and those with a label. `marked` is a namespace and that label.

    Only roles and bindings are listed beyond that namespace.
    """
    namespace, label = marked
    found: dict[Place, Object] = {}
    for kind in kinds:
        head = {"apiVersion": f"{kind.group}/v1".lstrip("/"), "kind": kind.name}
        listed = client.list(kind, "" if kind.group else namespace, label, head.__or__)
        found |= {objects.place(each): each for each in listed}
    for where in places:
        if where not in found:
            with suppress(NotFound):
                found[where] = client.get(KINDS[where[0]], *where[1:])
    return found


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
            pass  # a write into it would say so too


def _require_ours(wanted: Iterable[Object], live: Mapping[Place, Object]) -> None:
    if taken := objects.foreign(wanted, live):
        raise Problem(
            Exit.REFUSED,
            f"connect did not create {', '.join(map(named, taken))}. Nothing was changed. Next: if they come from "
            "--print, update them there and pass --store-only; otherwise delete them",
        )


def _patiently(client: Client, ask: Callable[[], T], done: Callable[[T], object]) -> T:
    for _ in range(ATTEMPTS):
        if done(answer := ask()):
            break
        client.wait(PAUSE)
    return answer


def _credential(client: Client, account: str) -> Credential:
    try:
        secret = _patiently(
            client, lambda: client.get(SECRET, HOME, account), lambda found: text(found, "data", "token")
        )
    except NotFound:
        advice = "apply what the same command prints with --print"
        raise Problem(Exit.REFUSED, f"Secret {HOME}/{account} does not exist. Next: {advice}") from None
    token, authority = text(secret, "data", "token"), text(secret, "data", "ca.crt")
    if not token or not authority:
        raise Problem(
            Exit.TIMED_OUT,
            f"Secret {HOME}/{account} got no token and CA certificate. Next: check that the cluster's "
            "kube-controller-manager runs, and repeat the command",
        )
    return Credential(account, authority, base64.b64decode(token).decode("ascii", "replace"))


def _prove_directly(account: Account, kubeconfig: bytes) -> str:
    """Prove an account with its own kubeconfig. If the address does not answer this machine, return why."""
    with client_of(kubeconfig, account.secret) as client:
        try:
            _prove(client, account)
        except Unreachable as error:
            if kind_of(error) == CERTIFICATE:  # it would fail in the pods too
                raise Problem(Exit.REFUSED, f"{error}. No kubeconfig was stored. Next: pass --server URL") from error
            return str(error).rpartition(f"{client.connection.server}: ")[2]
    return ""


def _prove_by_the_operators_route(operator: Client, account: Account, credential: Credential) -> None:
    token = bearer(credential.token, f"Secret {HOME}/{account.name}")
    endpoint = replace(operator.connection.endpoint, authorization=token, certificate=None, key=None, headers=())
    with closing(Client(Connection(account.name, "", lambda: endpoint), LIMITS)) as client:
        _prove(client, account)


def _prove(client: Client, account: Account) -> None:
    """Raise Problem unless the account has all its rights, and the read-only one is read-only and reads the Leases."""
    rejected = f"is not accepted by {client.connection.server}"

    def lacks() -> str:
        try:
            missing = missing_rights(client, account.grants)
        except Unauthenticated:  # another API server may not know the token yet
            return rejected
        return f"may not {'; '.join(missing)}" if missing else ""

    if lacking := _patiently(client, lacks, lambda found: not found):
        advice = "apply what the same command prints with --print"
        if lacking == rejected:  # such as after a change of the cluster's signing key
            advice = f"check --server; or, for a new token, delete Secret {HOME}/{account.name} and repeat the command"
        raise Problem(Exit.FORBIDDEN, f"{account.name} {lacking}. No kubeconfig was stored. Next: {advice}")
    if account.name == READER:
        client.list(LEASE, HEARTBEATS[0].namespace, "", lambda _: None)
        try:
            require_read_only(client, READER)
        except Unusable:
            advice = "kubectl get clusterrolebindings -o wide, and remove the binding that adds rights"
            raise Problem(
                Exit.REFUSED, f"{READER} is not read-only. No kubeconfig was stored. Next: {advice}"
            ) from None
