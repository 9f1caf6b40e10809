"""Review the rights of each workload cluster's accounts, with the kubeconfigs that runs use.

`connect` creates these accounts. They can fall behind the config file, for example when a new check needs another
right. This module makes the requests, and `checks.connection` reports the results.
"""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from guards.checks.credentials import Secrets
from guards.checks.outcome import Unusable
from guards.checks.session import require_read_only
from guards.kube.api.client import Client
from guards.kube.errors import KubeError, Unauthenticated
from guards.shared.naming import talosconfig_key
from guards.shared.workload_access import HEARTBEATS, KUBECONFIGS, connected_key
from workflows.connect.accounts import READER, Account, accounts_of
from workflows.connect.rights import missing_rights
from workflows.connect.workload import client_of
from workflows.live.checks import AT_ONCE, secrets_in
from workflows.site import Cluster, Site
from workflows.terminal.problem import Problem


@dataclass(frozen=True, slots=True)
class Review:
    """The result of testing one account. It passed if both messages are empty."""

    account: Account
    fault: str = ""
    """Why runs cannot use the account."""
    unknown: str = ""
    """The error that prevented the review, such as an unreachable workload cluster."""


@dataclass(frozen=True, slots=True)
class Access:
    """Whether one cluster is connected, and the review of each account that its runs use."""

    cluster: Cluster
    connected: bool = False
    reviews: tuple[Review, ...] = ()
    unknown: str = ""
    """Why the Secrets could not be read."""


def review(client: Client, site: Site) -> tuple[Access, ...]:
    """Return the state of each configured cluster's accounts."""
    secrets = secrets_in(client, site.argo.namespace)
    with ThreadPoolExecutor(AT_ONCE) as threads:
        return tuple(threads.map(partial(_review_cluster, secrets, site), site.clusters))


def unconnected(client: Client, site: Site) -> list[Cluster]:
    """Return the enforced clusters that are known to lack a kubeconfig which their runs need."""
    secrets = secrets_in(client, site.argo.namespace)
    clusters = []
    for cluster in site.enforced:
        key = talosconfig_key(cluster.namespace, cluster.name)
        with suppress(KubeError):  # the check `connection` reports unreadable Secrets
            accounts = _accounts_in_use(site, cluster, connected=False)
            if not all(secrets(account.secret, key) for account in accounts):
                clusters.append(cluster)
    return clusters


def _review_cluster(secrets: Secrets, site: Site, cluster: Cluster) -> Access:
    """Read the cluster's kubeconfigs from their Secrets, and review the account of each."""
    key = talosconfig_key(cluster.namespace, cluster.name)
    try:
        connected = bool(secrets(KUBECONFIGS, connected_key(cluster.namespace, cluster.name)))
        accounts = _accounts_in_use(site, cluster, connected=connected)
        kubeconfigs = {account: secrets(account.secret, key) for account in accounts}
    except KubeError as error:
        return Access(cluster, unknown=str(error))

    reviews = [_review_account(account, kubeconfig) for account, kubeconfig in kubeconfigs.items()]
    return Access(cluster, connected, tuple(reviews))


def _accounts_in_use(site: Site, cluster: Cluster, *, connected: bool) -> Iterator[Account]:
    """Yield the accounts that runs use, each with the rights that it needs.

    Runs read Node heartbeats only from a connected cluster. Until then, the read-only account does not need that right,
    and is skipped if it needs no other.
    """
    reader, *other_accounts = accounts_of(site, cluster)
    grants = tuple(grant for grant in reader.grants if connected or grant not in HEARTBEATS)
    if grants:
        yield replace(reader, grants=grants)
    yield from other_accounts


def _review_account(account: Account, kubeconfig: bytes | None) -> Review:
    """Log in with the kubeconfig, and check the account's rights. The read-only account must be unable to write."""
    if not kubeconfig:
        return Review(account, fault="is missing")
    try:
        with client_of(kubeconfig, account.secret) as client:
            missing = missing_rights(client, account.grants)
            if account.name == READER:
                require_read_only(client, "it")
    except (Problem, Unauthenticated, Unusable) as error:
        return Review(account, fault=f"is unusable: {error}")
    except KubeError as error:
        return Review(account, unknown=str(error))

    return Review(account, fault=f"may not {'; '.join(missing)}" if missing else "")
