"""Check that somebody is notified when a rollout fails or waits."""

from collections.abc import Iterator

from guards.core.wording import join_truncated
from guards.kube.fields import get_str
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import SECRET
from workflows.doctor.rows import ResultRow, failure_row, good, warning_row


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
