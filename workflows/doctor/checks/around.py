"""Checks of what surrounds an installation: the kubeconfig context, Argo CD, and the receivers of notifications."""

from collections.abc import Iterator

from guards.core.wording import join_truncated
from guards.kube.fields import describe_object, get_str
from guards.kube.ports import Object
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import ALL_NAMESPACES, CONFIG_MAP, DEPLOYMENT, SECRET
from workflows.doctor.rows import ResultRow, failure_row, good, warning_row
from workflows.verify.appliers.argo_cds import ARGO_CD_CONFIG_MAP
from workflows.verify.rules.health import BLOCKING_STATES, HEALTH_KEY, PATCH_COMMAND


def check_context(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Check that all files in $KUBECONFIG set the same current context.

    If they differ, kubectl follows the first file, but Python's official client follows the last.
    """
    if facts.overridden_contexts:
        other_context = facts.overridden_contexts[-1]
        yield failure_row(
            f"kubectl uses {facts.context_name}; other programs may use {other_context}: $KUBECONFIG has both"
        )
    else:
        yield good(facts.context_name)


def check_health_override(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Check that Argo CD does not wait for MachineDeployments, which would deadlock its sync."""
    rows = []
    for config_map in facts.list_objects(CONFIG_MAP, ALL_NAMESPACES):
        if get_str(config_map, "metadata", "name") == ARGO_CD_CONFIG_MAP:
            rows.append(_check_health_script(config_map))
    yield from rows
    if not rows:
        yield _report_missing_argo_cd(facts)


def _check_health_script(config_map: Object) -> ResultRow:
    """Check that Argo CD's settings have a health script for MachineDeployments that never makes a sync wait."""
    script = get_str(config_map, "data", HEALTH_KEY)
    namespace = get_str(config_map, "metadata", "namespace")
    patch = PATCH_COMMAND.replace("-n argocd", f"-n {namespace}")
    if not script:
        return failure_row(f"{describe_object(config_map)} has no {HEALTH_KEY}", patch)

    waiting_states = [state for state in BLOCKING_STATES if state in script]
    if waiting_states:
        return failure_row(
            f"{HEALTH_KEY} of {describe_object(config_map)} can return {' or '.join(waiting_states)}", patch
        )
    return good(f"{describe_object(config_map)} has the health check")


def _report_missing_argo_cd(facts: DoctorFacts) -> ResultRow:
    """Return a pass if the cluster runs Flux, and otherwise a warning, because Argo CD may run elsewhere."""
    names = {get_str(deployment, "metadata", "name") for deployment in facts.list_objects(DEPLOYMENT, ALL_NAMESPACES)}
    if "kustomize-controller" in names:
        return good("not needed: this cluster uses Flux")
    advice = "Ignore this without Argo CD; if it runs in another cluster, install the health checks there"
    return warning_row(f"{ARGO_CD_CONFIG_MAP} not found. {advice}")


def receivers(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Check that each cluster has a receiver of notifications, and that the receivers' Secrets hold a URL."""
    site = facts.site
    for name in site.notify_secrets:
        yield _check_url_secret(facts, name, purpose="notifications", example_url="https://ntfy.sh/TOPIC")
    if site.backstop_ping:
        yield _check_url_secret(facts, site.backstop_ping, purpose="pings", example_url="URL")

    without_receiver = [
        f"{cluster.namespace}/{cluster.name}" for cluster in site.clusters if not site.notify_secret_of(cluster)
    ]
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
