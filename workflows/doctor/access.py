"""Review the rights of each workload cluster's accounts, with the kubeconfigs that runs use.

`connect` creates these accounts. They can fall behind the config file, for example when a new check needs another
right. This module makes the requests, and `checks.credentials` reports the results.
"""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from guards.checks.credentials import SecretReader, make_secret_reader
from guards.checks.outcome import MAX_PARALLEL_CHECKS, UnusableCredential
from guards.checks.session import require_read_only
from guards.kube.api.client import Client
from guards.kube.errors import KubeError, Unauthenticated
from guards.shared.naming import talosconfig_key
from guards.shared.workload_access import HEARTBEAT_ACCESS, KUBECONFIGS_SECRET, connected_marker_key
from workflows.connect.accounts import READER_ACCOUNT, Account, required_accounts
from workflows.connect.proof import find_missing_permissions
from workflows.connect.workload import open_kubeconfig_client
from workflows.site import Cluster, Site
from workflows.terminal.problem import CommandError


@dataclass(frozen=True, slots=True)
class AccountReview:
    """The result of testing one account. It passed if both messages are empty."""

    account: Account
    unusable_reason: str = ""  # why runs cannot use the account
    read_error: str = ""  # what prevented the review, such as an unreachable workload cluster


@dataclass(frozen=True, slots=True)
class ClusterAccess:
    cluster: Cluster
    is_connected: bool = False
    account_reviews: tuple[AccountReview, ...] = ()
    read_error: str = ""  # why the Secrets could not be read


def review_access(client: Client, site: Site) -> tuple[ClusterAccess, ...]:
    read_secret = make_secret_reader(client, site.argo.namespace)
    with ThreadPoolExecutor(MAX_PARALLEL_CHECKS) as threads:
        return tuple(threads.map(partial(_review_cluster, read_secret, site), site.clusters))


def find_unconnected_clusters(client: Client, site: Site) -> list[Cluster]:
    """Return the enforced clusters that are known to lack a kubeconfig which their runs need."""
    read_secret = make_secret_reader(client, site.argo.namespace)
    clusters = []
    for cluster in site.enforced:
        key = talosconfig_key(cluster.namespace, cluster.name)
        with suppress(KubeError):  # the check `connection` reports unreadable Secrets
            accounts = _accounts_in_use(site, cluster, connected=False)
            if not all(read_secret(account.kubeconfig_secret_name, key) for account in accounts):
                clusters.append(cluster)
    return clusters


def _review_cluster(read_secret: SecretReader, site: Site, cluster: Cluster) -> ClusterAccess:
    """Read the cluster's kubeconfigs from their Secrets, and review the account of each."""
    key = talosconfig_key(cluster.namespace, cluster.name)  # kubeconfigs are stored under the same key
    try:
        # `connect` writes this key to mark the cluster as connected.
        mark_key = connected_marker_key(cluster.namespace, cluster.name)
        connected = bool(read_secret(KUBECONFIGS_SECRET, mark_key))
        accounts = _accounts_in_use(site, cluster, connected=connected)
        kubeconfigs = {account: read_secret(account.kubeconfig_secret_name, key) for account in accounts}
    except KubeError as error:
        return ClusterAccess(cluster, read_error=str(error))

    reviews = [_review_account(account, kubeconfig) for account, kubeconfig in kubeconfigs.items()]
    return ClusterAccess(cluster, connected, tuple(reviews))


def _accounts_in_use(site: Site, cluster: Cluster, *, connected: bool) -> Iterator[Account]:
    """Yield the accounts that runs use, each with the rights that it needs.

    Runs read Node heartbeats only from a connected cluster. Until then, the read-only account does not need that right,
    and is skipped if it needs no other.
    """
    reader, *other_accounts = required_accounts(site, cluster)
    grants = reader.grants
    if not connected:
        grants = tuple(grant for grant in grants if grant not in HEARTBEAT_ACCESS)
    if grants:
        yield replace(reader, grants=grants)
    yield from other_accounts


def _review_account(account: Account, kubeconfig: bytes | None) -> AccountReview:
    """Log in with the kubeconfig, and check the account's rights. The read-only account must be unable to write."""
    if not kubeconfig:
        return AccountReview(account, unusable_reason="is missing")
    try:
        with open_kubeconfig_client(kubeconfig, account.kubeconfig_secret_name) as client:
            missing = find_missing_permissions(client, account.grants)
            if account.name == READER_ACCOUNT:
                require_read_only(client, "it")  # "it" is the subject of the error message
    except (CommandError, Unauthenticated, UnusableCredential) as error:
        return AccountReview(account, unusable_reason=f"is unusable: {error}")
    except KubeError as error:
        return AccountReview(account, read_error=str(error))

    if missing:
        return AccountReview(account, unusable_reason=f"may not {'; '.join(missing)}")
    return AccountReview(account)
