"""Review the rights of each workload cluster's accounts, with the kubeconfigs that runs use.

`connect` creates these accounts. They can fall behind the config file, for example when a new check needs another
right. This module makes the requests, and `checks.credentials` reports the results.
"""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from guards.checks.credentials import make_secret_reader
from guards.checks.outcome import UnusableCredential
from guards.checks.session import WorkloadCluster
from guards.kube.api.client import Client
from guards.kube.errors import KubeError, Unauthenticated
from guards.shared.naming import talosconfig_key
from guards.shared.workload_access import (
    HEARTBEAT_ACCESS,
    KUBECONFIGS_SECRET,
    WORKLOAD_READ_SECONDS,
    connected_marker_key,
)
from guards.workloads.reader import SessionFactory
from workflows.connect.accounts import READER_ACCOUNT, Account, required_accounts
from workflows.connect.proof import review_account
from workflows.site import Cluster, Site

READ_ERRORS = (KubeError, OSError, UnusableCredential, ValueError)
"""What a session to a workload cluster can raise."""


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


def review_cluster(
    site: Site, cluster: Cluster, workload: WorkloadCluster, reader_session: SessionFactory
) -> ClusterAccess:
    """Read the cluster's kubeconfigs from their Secrets, and review the account of each."""
    key = talosconfig_key(cluster.namespace, cluster.name)  # kubeconfigs are stored under the same key
    try:
        # `connect` writes this key to mark the cluster as connected.
        mark_key = connected_marker_key(cluster.namespace, cluster.name)
        connected = bool(workload.read_secret(KUBECONFIGS_SECRET, mark_key))
        accounts = _accounts_in_use(site, cluster, connected=connected)
        is_stored = {account: bool(workload.read_secret(account.kubeconfig_secret_name, key)) for account in accounts}
    except KubeError as error:
        return ClusterAccess(cluster, read_error=str(error))

    reviews = []
    for account, has_kubeconfig in is_stored.items():
        if not has_kubeconfig:
            reviews.append(AccountReview(account, unusable_reason="is missing"))
        elif account.name == READER_ACCOUNT:
            reviews.append(_log_in(account, reader_session))  # which refuses an account that can write
        else:
            writer = replace(workload, is_read_only=False)
            session = partial(writer.session, account.kubeconfig_secret_name, WORKLOAD_READ_SECONDS)
            reviews.append(_log_in(account, session))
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


def _log_in(account: Account, session: SessionFactory) -> AccountReview:
    """Open a session as a run does, and check the account's rights."""
    try:
        with session() as client:
            missing = review_account(client, account)
    except (Unauthenticated, UnusableCredential) as error:
        return AccountReview(account, unusable_reason=f"is unusable: {error}")
    except READ_ERRORS as error:
        return AccountReview(account, read_error=str(error))

    if missing:
        return AccountReview(account, unusable_reason=f"may not {'; '.join(missing)}")
    return AccountReview(account)
