"""Read a new account's token, and prove that it works before its kubeconfig is stored.

The test asks the API server, with the account's token, whether it has each of its rights. It uses the address that runs
will use. If only the pods can reach that address, the same token is tested at the address through which the operator
reaches the cluster.
"""

import base64
from collections.abc import Callable
from contextlib import closing
from dataclasses import replace
from typing import TypeVar

from guards.checks.credentials import bearer
from guards.checks.outcome import Unusable
from guards.checks.session import require_read_only
from guards.exits import Exit
from guards.kube.access import LEASE, SECRET
from guards.kube.api.client import Client
from guards.kube.api.endpoint import Connection
from guards.kube.api.transport import CERTIFICATE, kind_of
from guards.kube.errors import NotFound, Unauthenticated, Unreachable
from guards.kube.fields import text
from guards.shared.workload_access import HEARTBEATS
from workflows.connect.accounts import HOME, READER, Account
from workflows.connect.kubeconfigs import Credential
from workflows.connect.rights import missing_rights
from workflows.connect.workload import LIMITS, client_of
from workflows.terminal.problem import Problem

T = TypeVar("T")
ATTEMPTS = 60
"""How often to ask whether Kubernetes has issued a token or noticed a role."""
PAUSE = 0.25
"""The seconds between two attempts."""


def _poll(client: Client, read: Callable[[], T], *, until: Callable[[T], object]) -> T:
    """Return the first result that satisfies `until`, or else the last one."""
    for _ in range(ATTEMPTS):
        result = read()
        if until(result):
            break
        client.wait(PAUSE)
    return result


def read_credential(client: Client, account: str) -> Credential:
    """Wait until Kubernetes has filled in the account's Secret, and return its content."""
    try:
        secret = _poll(
            client, lambda: client.get(SECRET, HOME, account), until=lambda secret: text(secret, "data", "token")
        )
    except NotFound:
        advice = "apply what the same command prints with --print"
        raise Problem(Exit.REFUSED, f"Secret {HOME}/{account} does not exist. Next: {advice}") from None

    token = text(secret, "data", "token")
    authority = text(secret, "data", "ca.crt")
    if not token or not authority:
        raise Problem(
            Exit.TIMED_OUT,
            f"Secret {HOME}/{account} got no token and CA certificate. Next: check that the cluster's "
            "kube-controller-manager runs, and repeat the command",
        )
    return Credential(account, authority, base64.b64decode(token).decode("ascii", "replace"))


def prove_directly(account: Account, kubeconfig: bytes) -> str:
    """Test an account with its own kubeconfig. Raise Problem if the account does not work.

    Return "" if it works, or the connection error if its address cannot be reached from this machine.
    """
    with client_of(kubeconfig, account.secret) as client:
        try:
            _verify_account(client, account)
        except Unreachable as error:
            if kind_of(error) == CERTIFICATE:  # it would fail in the pods too
                raise Problem(Exit.REFUSED, f"{error}. No kubeconfig was stored. Next: pass --server URL") from error
            return str(error).rpartition(f"{client.connection.server}: ")[2]
    return ""


def prove_by_the_operators_route(operator: Client, account: Account, credential: Credential) -> None:
    """Test an account's token at the address that the operator uses, with none of the operator's credentials."""
    token = bearer(credential.token, f"Secret {HOME}/{account.name}")
    endpoint = replace(operator.connection.endpoint, authorization=token, certificate=None, key=None, headers=())
    with closing(Client(Connection(account.name, "", lambda: endpoint), LIMITS)) as client:
        _verify_account(client, account)


def _verify_account(client: Client, account: Account) -> None:
    """Raise Problem unless the account has all its rights.

    The read-only account must also be able to list the Nodes' Leases, and must really be read-only.
    """
    rejected = f"is not accepted by {client.connection.server}"

    def find_fault() -> str:
        try:
            missing = missing_rights(client, account.grants)
        except Unauthenticated:  # another API server may not know the token yet
            return rejected
        return f"may not {'; '.join(missing)}" if missing else ""

    fault = _poll(client, find_fault, until=lambda fault: not fault)
    if fault:
        advice = "apply what the same command prints with --print"
        if fault == rejected:  # such as after a change of the cluster's signing key
            advice = f"check --server; or, for a new token, delete Secret {HOME}/{account.name} and repeat the command"
        raise Problem(Exit.FORBIDDEN, f"{account.name} {fault}. No kubeconfig was stored. Next: {advice}")

    if account.name == READER:
        client.list(LEASE, HEARTBEATS[0].namespace, "", lambda _: None)
        try:
            require_read_only(client, READER)
        except Unusable:
            advice = "kubectl get clusterrolebindings -o wide, and remove the binding that adds rights"
            message = f"{READER} is not read-only. No kubeconfig was stored. Next: {advice}"
            raise Problem(Exit.REFUSED, message) from None
