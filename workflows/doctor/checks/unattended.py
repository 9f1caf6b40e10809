"""Checks for unattended operation: the backstop is scheduled, and no credential is about to expire.

The backstop is a CronWorkflow that starts missed runs and can continue interrupted ones.
"""

import base64
from collections.abc import Iterable, Iterator
from contextlib import suppress
from datetime import datetime

from guards.core.requests.expiries import NOTICE, expiring
from guards.kube.access import MACHINE, SECRET
from guards.kube.fields import at, instant, is_deleting, label, text
from guards.parameters import Parameters
from guards.runner.backstop.expiries import read_dates
from guards.shared.naming import CLUSTER_LABEL, talosconfig_key
from guards.shared.remedies import Remedy
from guards.shared.resources import CRON_WORKFLOWS
from workflows.doctor.checks.installed import GRANT
from workflows.doctor.facts import Facts
from workflows.doctor.kinds import CRON_WORKFLOW
from workflows.doctor.rows import Row, bad, good, unknown
from workflows.manifests.backstop import kubeconfig_secrets, talos_secrets
from workflows.manifests.metadata import BACKSTOP
from workflows.site import Cluster


def backstop(facts: Facts) -> Iterator[Row]:
    """Check that the backstop is configured, and that its CronWorkflow exists and is not suspended."""
    namespace = facts.site.argo.namespace
    cron = facts.get(CRON_WORKFLOW, namespace, BACKSTOP)
    subject = f"CronWorkflow {namespace}/{BACKSTOP}"

    if not facts.site.backstop and cron:  # `kubectl apply` does not delete what is no longer exported
        delete = f"kubectl -n {namespace} delete {CRON_WORKFLOWS} {BACKSTOP}"
        yield unknown(f"backstop is false, but {subject} is left over, and can still start runs", delete)
    elif not facts.site.backstop:
        message = "backstop is false, so nothing continues an interrupted rollout, or announces a held change"
        yield unknown(message, "set `backstop: continue` in rollout.yaml")
    elif cron is None:
        yield bad(f"{subject} does not exist", GRANT)
    elif at(cron, "spec", "suspend"):
        yield unknown(f"{subject} is suspended", f"argo cron resume -n {namespace} {BACKSTOP}")
    else:
        yield good(f"{subject} is scheduled")


def expiries(facts: Facts) -> Iterator[Row]:
    """Warn of each talosconfig, kubeconfig and machine certificate that expires soon."""
    site = facts.site
    rows = []
    expiries_by_cluster = _certificate_expiries(facts)
    for cluster in site.clusters:
        name = f"{cluster.namespace}/{cluster.name}"
        talosconfigs = _read_credential_files(facts, cluster, talos_secrets(site))
        kubeconfigs = _read_credential_files(facts, cluster, kubeconfig_secrets(site, cluster))
        dates = read_dates(talosconfigs, kubeconfigs, expiries_by_cluster.get(name, {}))

        parameters = Parameters(
            cluster_name=cluster.name, cluster_namespace=cluster.namespace, workflow_namespace=site.argo.namespace
        )
        for finding in expiring(dates, parameters, facts.now):
            rows.append(unknown(finding.text, _format_remedy(finding.remedies[0])).about(name))
    yield from rows or [good(f"no known expiry within {NOTICE.days} days")]


def _format_remedy(remedy: Remedy) -> str:
    """Return the remedy's commands as one shell line, with its manual steps in a trailing comment."""
    manual_steps = [step.text for step in remedy.steps if not step.command]
    return " && ".join(remedy.commands) + (f"  # first: {'; '.join(manual_steps)}" if manual_steps else "")


def _read_credential_files(facts: Facts, cluster: Cluster, secrets: Iterable[str]) -> dict[str, bytes]:
    """Return the cluster's file in each of these Secrets, by the name of the Secret."""
    files = {}
    key = talosconfig_key(cluster.namespace, cluster.name)
    for name in secrets:
        with suppress(ValueError):  # invalid base64, which the checks of the credentials report
            secret = facts.get(SECRET, facts.site.argo.namespace, name) or {}
            files[name] = base64.b64decode(text(secret, "data", key))
    return files


def _certificate_expiries(facts: Facts) -> dict[str, dict[str, datetime]]:
    """Return when the certificates of each Machine expire, by the NAMESPACE/NAME of its Cluster."""
    dates: dict[str, dict[str, datetime]] = {}
    for namespace in facts.site.namespaces:
        for machine in facts.all(MACHINE, namespace):
            expires_at = instant(machine, "status", "certificatesExpiryDate")
            if expires_at and not is_deleting(machine):
                cluster_dates = dates.setdefault(f"{namespace}/{label(machine, CLUSTER_LABEL)}", {})
                cluster_dates[text(machine, "metadata", "name")] = expires_at
    return dates
