"""Checks of what surrounds an installation: the kubeconfig context, Argo CD, and the receivers of notifications."""

from collections.abc import Iterator

from guards.core.wording import few
from guards.kube.fields import describe, text
from guards.kube.ports import Object
from workflows.doctor.facts import Facts
from workflows.doctor.kinds import CONFIG_MAP, DEPLOYMENT, EVERYWHERE, SECRET
from workflows.doctor.rows import Row, bad, good, unknown
from workflows.verify.appliers.argo_cds import SETTINGS
from workflows.verify.rules.health import HEALTH_KEY, PATCH, WAITING


def context(facts: Facts) -> Iterator[Row]:
    """Check that all files in $KUBECONFIG set the same current context.

    If they differ, kubectl follows the first file, but Python's official client follows the last.
    """
    if facts.overruled:
        yield bad(f"kubectl uses {facts.context}; other programs may use {facts.overruled[-1]}: $KUBECONFIG has both")
    else:
        yield good(facts.context)


def health_override(facts: Facts) -> Iterator[Row]:
    """Check that Argo CD does not wait for MachineDeployments, which would deadlock its sync."""
    rows = []
    for config_map in facts.all(CONFIG_MAP, EVERYWHERE):
        if text(config_map, "metadata", "name") == SETTINGS:
            rows.append(_check_health_script(config_map))
    yield from rows or [_report_missing_argo_cd(facts)]


def _check_health_script(config_map: Object) -> Row:
    """Check that Argo CD's settings have a health script for MachineDeployments that never makes a sync wait."""
    script = text(config_map, "data", HEALTH_KEY)
    patch = PATCH.replace("-n argocd", f"-n {text(config_map, 'metadata', 'namespace')}")
    if not script:
        return bad(f"{describe(config_map)} has no {HEALTH_KEY}", patch)

    waiting_states = [state for state in WAITING if state in script]
    if waiting_states:
        return bad(f"{HEALTH_KEY} of {describe(config_map)} can return {' or '.join(waiting_states)}", patch)
    return good(f"{describe(config_map)} has the health check")


def _report_missing_argo_cd(facts: Facts) -> Row:
    """Return a pass if the cluster runs Flux, and otherwise a warning, because Argo CD may run elsewhere."""
    names = {text(deployment, "metadata", "name") for deployment in facts.all(DEPLOYMENT, EVERYWHERE)}
    if "kustomize-controller" in names:
        return good("not needed: this cluster uses Flux")
    advice = "Ignore this without Argo CD; if it runs in another cluster, install the health checks there"
    return unknown(f"{SETTINGS} not found. {advice}")


def receivers(facts: Facts) -> Iterator[Row]:
    """Check that each cluster has a receiver of notifications, and that the receivers' Secrets hold a URL."""
    site = facts.site
    for name in site.notify_secrets:
        yield _check_url_secret(facts, name, purpose="notifications", example_url="https://ntfy.sh/TOPIC")
    if site.backstop_ping:
        yield _check_url_secret(facts, site.backstop_ping, purpose="pings", example_url="URL")

    without_receiver = [
        f"{cluster.namespace}/{cluster.name}" for cluster in site.clusters if not site.notify_secret_of(cluster)
    ]
    if without_receiver and site.monitoring:
        yield good(f"only Prometheus alerts about {few(without_receiver)}")
    elif without_receiver:
        message = f"nobody would be notified when a rollout of {few(without_receiver)} fails or waits"
        yield unknown(message, "set `notify` in rollout.yaml (docs/alerts.md)")


def _check_url_secret(facts: Facts, secret: str, purpose: str, example_url: str) -> Row:
    """Check that the Secret has the key `url`. `purpose` names what is sent to that URL."""
    namespace = facts.site.argo.namespace
    if text(facts.get(SECRET, namespace, secret) or {}, "data", "url"):
        return good(f"Secret {namespace}/{secret} has a URL")
    create = f"kubectl -n {namespace} create secret generic {secret} --from-literal=url={example_url}"
    return bad(f"Secret {namespace}/{secret} has no key url, so no {purpose} are sent", create)
