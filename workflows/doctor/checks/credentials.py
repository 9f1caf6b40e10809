"""Check the credentials with which runs reach a workload cluster: its talosconfig for reboots, and its accounts."""

import base64
from collections.abc import Iterator
from pathlib import Path

from guards.core.remediation.credential import unusable_credential_reason
from guards.kube.fields import get_dict
from guards.kube.ports import Object
from guards.parameters import Parameters
from guards.shared.naming import talosconfig_key
from guards.talos.ports import BadCredential
from guards.talos.talosconfig import validate_talosconfig
from workflows.doctor.access import ClusterAccess
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import SECRET
from workflows.doctor.rows import ResultRow, failure_row, good, warning_row
from workflows.site import Cluster


def check_talosconfigs(facts: DoctorFacts) -> Iterator[ResultRow]:
    site = facts.site
    if not (site.remediation.enabled or site.hosts.reboot_freed):
        yield good("not needed: remediation.enabled is false")
        return

    secret = facts.get(SECRET, site.argo.namespace, site.remediation.talos_secret) or {}
    for cluster in site.clusters:
        adapter = facts.adapter_of(cluster)
        if site.reboots_hosts(cluster):
            yield _check_talosconfig(facts, cluster, get_dict(secret, "data"))
        elif adapter and not adapter.remediable:
            yield good(f"{cluster.namespace}/{cluster.name}: not needed, runs do not remediate {adapter.provider}")
        elif site.remediation.enabled:
            yield _check_talosconfig(facts, cluster, get_dict(secret, "data"))


def _check_talosconfig(facts: DoctorFacts, cluster: Cluster, secret_data: Object) -> ResultRow:
    """Check that the Secret has the cluster's talosconfig, and that a run would accept its certificate."""
    key = talosconfig_key(cluster.namespace, cluster.name)
    secret_name = facts.site.remediation.talos_secret
    renew_command = f"talosctl config new --roles=os:operator --crt-ttl=720h {key}"
    if key not in secret_data:
        effect = "there is no remediation"
        if facts.site.reboots_hosts(cluster):
            effect = "runs reboot no host"
        message = f"Secret {facts.site.argo.namespace}/{secret_name} has no key {key}, so {effect}"
        return failure_row(message, renew_command)

    try:
        login = validate_talosconfig(Path(key), base64.b64decode(str(secret_data[key])), facts.now)
    except BadCredential as error:
        return failure_row(str(error), renew_command)
    except ValueError:
        return failure_row(f"{key} in Secret {secret_name} is not base64", renew_command)

    problem = unusable_credential_reason(login.credential, facts.now, Parameters(cluster_name=cluster.name))
    if problem:
        return failure_row(f"{key}: {problem}", renew_command)
    return good(f"{key}, valid until {login.credential.not_after:%Y-%m-%d}")


def check_accounts(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Report whether each cluster is connected, and whether each of its accounts works."""
    rows: list[ResultRow] = []
    for access in facts.cluster_access:
        rows += _check_cluster(access, enforced=facts.site.enforces(access.cluster))
    yield from rows or [good("not needed: no cluster is enforced or connected")]


def _check_cluster(access: ClusterAccess, *, enforced: bool) -> Iterator[ResultRow]:
    """Yield a warning if an enforced cluster is not known to be connected, and then a row for each account."""
    cluster = f"{access.cluster.namespace}/{access.cluster.name}"
    connect = f"capi-rollout connect --cluster {cluster}"

    if enforced and access.read_error:
        yield warning_row(f"could not be checked: {access.read_error}").for_cluster(cluster)
    elif enforced and not access.is_connected:
        yield warning_row(f"{cluster} is not connected, so runs do not verify its Nodes' heartbeats", connect)

    for review in access.account_reviews:
        subject = f"{cluster}: the account in Secret {review.account.kubeconfig_secret_name}"
        if review.unusable_reason:
            yield failure_row(f"{subject} {review.unusable_reason}", connect)
        elif review.read_error:
            yield warning_row(f"{subject} could not be reviewed from this machine: {review.read_error}")
        else:
            yield good(f"{subject} has the rights that it needs")
