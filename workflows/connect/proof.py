"""Read a new account's token, and prove that it works before its kubeconfig is stored.

The test asks the API server, with the account's token, whether it has each of its rights. It uses the address that runs
will use. If only the pods can reach that address, the same token is tested at the address through which the operator
reaches the cluster.
"""

import base64
from collections.abc import Callable, Iterable
from contextlib import closing
from dataclasses import replace
from itertools import product

from guards.checks.credentials import bearer_authorization
from guards.checks.outcome import UnusableCredential
from guards.checks.session import require_read_only
from guards.exits import Exit
from guards.kube.access import ANY_LABELS, LEASE, SECRET
from guards.kube.api.client import Client
from guards.kube.api.endpoint import Connection
from guards.kube.api.exchange import CERTIFICATE_FAILURE, describe_failure_kind
from guards.kube.api.permissions import Reviewer
from guards.kube.errors import NotFound, Unauthenticated, Unreachable
from guards.kube.fields import get_str
from guards.shared.messages.remedies import in_workload_cluster, safe_remedy
from guards.shared.workload_access import HEARTBEAT_ACCESS, AccessRule
from workflows.connect.accounts import ACCOUNT_NAMESPACE, READER_ACCOUNT, Account, describe_grant
from workflows.connect.kubeconfigs import Credential
from workflows.connect.rights import caller_reviewer
from workflows.connect.workload import WORKLOAD_LIMITS, open_kubeconfig_client
from workflows.terminal.problem import CommandError

MAX_ATTEMPTS = 60  # to ask whether Kubernetes has issued a token or noticed a role
RETRY_SECONDS = 0.25


def read_credential(client: Client, account: str) -> Credential:
    """Wait until Kubernetes has filled in the account's Secret, and return its content."""
    try:
        secret = _poll(
            client,
            lambda: client.get(SECRET, ACCOUNT_NAMESPACE, account),
            until=lambda secret: get_str(secret, "data", "token"),
        )
    except NotFound:
        advice = "apply what the same command prints with --print"
        cause = f"Secret {ACCOUNT_NAMESPACE}/{account} does not exist"
        raise CommandError(Exit.REFUSED, f"{cause}. Next: {advice}") from None

    token = get_str(secret, "data", "token")
    ca_certificate = get_str(secret, "data", "ca.crt")
    if not token or not ca_certificate:
        raise CommandError(
            Exit.TIMED_OUT,
            f"Secret {ACCOUNT_NAMESPACE}/{account} got no token and CA certificate. Next: check that the cluster's "
            "kube-controller-manager runs, and repeat the command",
        )
    return Credential(account, ca_certificate, base64.b64decode(token).decode("ascii", "replace"))


def try_kubeconfig(account: Account, kubeconfig: bytes) -> str:
    """Test an account with its own kubeconfig. Raise `CommandError` if the account does not work.

    Return "" if it works, or the connection error if its address cannot be reached from this machine.
    """
    with open_kubeconfig_client(kubeconfig, account.kubeconfig_secret_name) as client:
        try:
            _verify_account(client, account)
        except Unreachable as error:
            if describe_failure_kind(error) == CERTIFICATE_FAILURE:  # it would fail in the pods too
                message = f"{error}. No kubeconfig was stored. Next: pass --server URL"
                raise CommandError(Exit.REFUSED, message) from error
            # Drop the address from the error, because the caller's warning already names it.
            _, _, reason = str(error).rpartition(f"{client.connection.server_url}: ")
            return reason
    return ""


def try_at_operator_address(operator: Client, account: Account, credential: Credential) -> None:
    """Test an account's token at the address that the operator uses, with none of the operator's credentials."""
    token = bearer_authorization(credential.token, f"Secret {ACCOUNT_NAMESPACE}/{account.name}")
    endpoint = replace(operator.connection.endpoint, get_auth_header=token, cert_file=None, key_file=None, headers=())
    connection = Connection(context=account.name, namespace="", load=lambda: endpoint)
    with closing(Client(connection, WORKLOAD_LIMITS)) as client:
        _verify_account(client, account)


def _verify_account(client: Client, account: Account) -> None:
    """Wait until the account has all its rights. Raise `CommandError` unless runs can use it."""
    fault = _poll(client, lambda: _find_fault(client, account), until=lambda fault: not fault)
    if fault:
        advice = "apply what the same command prints with --print"
        if fault == _rejection_fault(client):  # such as after a change of the cluster's signing key
            secret = f"{ACCOUNT_NAMESPACE}/{account.name}"
            advice = f"check --server; or, for a new token, delete Secret {secret} and repeat the command"
        raise CommandError(Exit.FORBIDDEN, f"{account.name} {fault}. No kubeconfig was stored. Next: {advice}")
    if account.name == READER_ACCOUNT:
        _verify_reader(client)


def _find_fault(client: Client, account: Account) -> str:
    """Return a phrase such as "may not list nodes", or an empty string if the account has all its rights."""
    try:
        missing = review_account(client, account)
    except Unauthenticated:  # another API server may not know the token yet
        return _rejection_fault(client)
    return f"may not {'; '.join(missing)}" if missing else ""


def _rejection_fault(client: Client) -> str:
    return f"is not accepted by {client.connection.server_url}"


def _verify_reader(client: Client) -> None:
    """Raise unless the read-only account can list the Nodes' Leases, and really is read-only."""
    lease_namespace = HEARTBEAT_ACCESS[0].namespace
    client.list(LEASE, lease_namespace, ANY_LABELS, lambda _: None)  # raises if that is forbidden
    try:
        require_read_only(client, READER_ACCOUNT)
    except UnusableCredential:
        find = safe_remedy("remove the binding that adds rights", "kubectl get clusterrolebindings -o wide")
        cause = f"{READER_ACCOUNT} is not read-only. No kubeconfig was stored"
        raise CommandError(Exit.REFUSED, cause, in_workload_cluster(find)) from None


def review_account(client: Client, account: Account) -> list[str]:
    """Return the rights that the account lacks. `client` has its credentials. Raises KubeError."""
    reviewer = caller_reviewer(client, [grant.namespace for grant in account.grants])
    return find_missing_permissions(reviewer, account.grants)


def find_missing_permissions(account: Reviewer, grants: Iterable[AccessRule]) -> list[str]:
    """Return each request that a grant should allow and the account may not make. Raises KubeError."""
    missing = []
    for grant in grants:
        names = grant.names or ("",)  # an empty name asks about every object
        for verb, resource, name in product(grant.verbs, grant.resources, names):
            if not account.allowed(verb, grant.group, resource, grant.namespace, name):
                denied = replace(grant, verbs=(verb,), resources=(resource,), names=(name,) if name else ())
                missing.append(describe_grant(denied))
    return missing


def _poll[T](client: Client, read: Callable[[], T], *, until: Callable[[T], object]) -> T:
    """Return the first result that satisfies `until`, or else the last one."""
    for _ in range(MAX_ATTEMPTS):
        result = read()
        if until(result):
            break
        client.wait(RETRY_SECONDS)
    return result
