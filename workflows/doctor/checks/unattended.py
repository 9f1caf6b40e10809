"""Checks for unattended operation: somebody is notified, the backstop is scheduled, and no credential expires soon.

The backstop is a CronWorkflow that starts missed runs and can continue interrupted ones.
"""

import base64
from collections.abc import Iterable, Iterator
from contextlib import suppress
from datetime import datetime

from guards.core.notifications.backstop.expiries import EXPIRY_WARNING_PERIOD, expiry_findings
from guards.core.wording.phrases import join_truncated
from guards.kube.access import CRON_WORKFLOW, MACHINE, SECRET
from guards.kube.fields import get_field, get_label, get_str, get_time, is_deleting
from guards.parameters import Parameters
from guards.runner.backstop.expiries import read_expiry_dates
from guards.shared.messages.cli_hints import CRON_WORKFLOWS
from guards.shared.messages.remedies import Remedy
from guards.shared.naming import BACKSTOP_NAME, CLUSTER_LABEL, talosconfig_key
from workflows.doctor.checks.installed import APPLY_MANAGEMENT_OVERLAY
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.rows import ResultRow, failure_row, good, warning_row
from workflows.manifests.backstop import kubeconfig_secret_names, talos_secret_names
from workflows.site import Cluster, Site


def check_backstop(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Check that the backstop is configured, and that its CronWorkflow exists and is not suspended."""
    namespace = facts.site.argo.namespace
    cron = facts.get(CRON_WORKFLOW, namespace, BACKSTOP_NAME)
    subject = f"CronWorkflow {namespace}/{BACKSTOP_NAME}"

    if not facts.site.backstop_mode and cron:  # `kubectl apply` does not delete what is no longer exported
        delete = f"kubectl -n {namespace} delete {CRON_WORKFLOWS} {BACKSTOP_NAME}"
        yield warning_row(f"backstop is false, but {subject} is left over, and can still start runs", delete)
    elif not facts.site.backstop_mode:
        message = "backstop is false, so nothing continues an interrupted rollout, or announces a held change"
        message += ". Nor does anything remove an expired override, or revoke the permit of a run that has died"
        message = "; ".join([message, *describe_unreported(facts.site)])
        yield warning_row(message, "remove `backstop: false` from rollout.yaml")
    elif cron is None:
        yield failure_row(f"{subject} does not exist", APPLY_MANAGEMENT_OVERLAY)
    elif get_field(cron, "spec", "suspend"):
        yield warning_row(f"{subject} is suspended", f"argo cron resume -n {namespace} {BACKSTOP_NAME}")
    else:
        limit = "" if facts.site.backstop_starts_runs else ", and only notifies, because events.enabled is false"
        yield good("; ".join([f"{subject} is scheduled{limit}", *describe_unreported(facts.site)]))


def describe_unreported(site: Site) -> Iterator[str]:
    """Yield what no notification can report, unless an outside service expects the backstop's ping."""
    if not site.backstop_ping:
        yield (
            "without backstopPing, nobody is notified if Argo or the management cluster is down, the step image "
            "cannot be pulled, or the receiver fails (docs/alerts.md#when-argo-itself-is-down)"
        )


def check_receivers(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Check that each cluster has a receiver of notifications, and that the receivers' Secrets hold a URL."""
    site = facts.site
    for name in site.notify_secrets:
        yield _check_url_secret(facts, name, purpose="notifications", example_url="https://ntfy.sh/TOPIC")
    if site.backstop_ping:
        yield _check_url_secret(facts, site.backstop_ping, purpose="pings", example_url="URL")

    without_receiver = []
    for cluster in site.clusters:
        if not site.notify_secret_of(cluster):
            without_receiver.append(f"{cluster.namespace}/{cluster.name}")
    if not without_receiver:
        return
    if site.monitoring:
        yield good(f"only Prometheus alerts about {join_truncated(without_receiver)}")
    else:
        message = f"nobody would be notified when a rollout of {join_truncated(without_receiver)} fails or waits"
        yield warning_row(message, "set `notify` in rollout.yaml (docs/alerts.md)")


def _check_url_secret(facts: DoctorFacts, secret: str, purpose: str, example_url: str) -> ResultRow:
    """Check that the Secret has the key `url`. `purpose` names what is sent to that URL."""
    namespace = facts.site.argo.namespace
    live_secret = facts.get(SECRET, namespace, secret) or {}
    if get_str(live_secret, "data", "url"):
        return good(f"Secret {namespace}/{secret} has a URL")
    create = f"kubectl -n {namespace} create secret generic {secret} --from-literal=url={example_url}"
    return failure_row(f"Secret {namespace}/{secret} has no key url, so no {purpose} are sent", create)


def check_expiries(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Warn of each talosconfig, kubeconfig and machine certificate that expires soon."""
    site = facts.site
    rows = []
    expiries_by_cluster = _certificate_expiries(facts)
    for cluster in site.clusters:
        name = f"{cluster.namespace}/{cluster.name}"
        talosconfigs = _read_credential_files(facts, cluster, talos_secret_names(site))
        kubeconfigs = _read_credential_files(facts, cluster, kubeconfig_secret_names(site, cluster))
        dates = read_expiry_dates(talosconfigs, kubeconfigs, expiries_by_cluster.get(name, {}))

        parameters = Parameters(
            cluster_name=cluster.name, cluster_namespace=cluster.namespace, workflow_namespace=site.argo.namespace
        )
        for finding in expiry_findings(dates, parameters, facts.now):
            fix = _format_remedy(finding.remedies[0])
            rows.append(warning_row(finding.text, fix).for_cluster(name))

    yield from rows or [good(f"no known expiry within {EXPIRY_WARNING_PERIOD.days} days")]


def _format_remedy(remedy: Remedy) -> str:
    """Return the remedy's commands as one shell line, with its manual steps in a trailing comment."""
    manual_steps = [step.text for step in remedy.steps if not step.command]
    line = " && ".join(remedy.commands)
    if manual_steps:
        line += f"  # first: {'; '.join(manual_steps)}"
    return line


def _read_credential_files(facts: DoctorFacts, cluster: Cluster, secret_names: Iterable[str]) -> dict[str, bytes]:
    """Return the cluster's file in each of these Secrets, by the name of the Secret."""
    files = {}
    key = talosconfig_key(cluster.namespace, cluster.name)  # kubeconfigs are stored under the same key
    for name in secret_names:
        with suppress(ValueError):  # invalid base64, which the checks of the credentials report
            secret = facts.get(SECRET, facts.site.argo.namespace, name) or {}
            files[name] = base64.b64decode(get_str(secret, "data", key))
    return files


def _certificate_expiries(facts: DoctorFacts) -> dict[str, dict[str, datetime]]:
    """Return when the certificates of each Machine expire, by the NAMESPACE/NAME of its Cluster."""
    dates: dict[str, dict[str, datetime]] = {}
    for namespace in facts.site.namespaces:
        for machine in facts.list_objects(MACHINE, namespace):
            expires_at = get_time(machine, "status", "certificatesExpiryDate")
            if expires_at and not is_deleting(machine):
                cluster_name = get_label(machine, CLUSTER_LABEL)
                cluster_dates = dates.setdefault(f"{namespace}/{cluster_name}", {})
                cluster_dates[get_str(machine, "metadata", "name")] = expires_at
    return dates
