"""Miscellaneous `doctor` checks.

They cover the kubeconfig context, Argo CD's custom health check, the Secrets for Talos and for notifications, and runs
that have stalled.
"""

import base64
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path

from guards.core.remediation.credential import unusable
from guards.core.wording import few
from guards.kube.access import LEASE, WORKFLOW
from guards.kube.argo.queue import waiting_since
from guards.kube.argo.workflow import is_suspended
from guards.kube.fields import created, describe, instant, label, mapping, text
from guards.kube.lease.lock import FINISHED, Holder
from guards.kube.ports import Object
from guards.parameters import Parameters
from guards.shared.durations import format_duration
from guards.shared.naming import TALOS_FOLDER, lease_name, talosconfig_key
from guards.talos.ports import BadCredential
from guards.talos.talosconfig import judged
from workflows.doctor.facts import Facts
from workflows.doctor.kinds import CONFIG_MAP, DEPLOYMENT, EVERYWHERE, SECRET
from workflows.doctor.rows import Row, bad, good, unknown
from workflows.site import Cluster
from workflows.verify.appliers.argo_cds import SETTINGS
from workflows.verify.rules.health import HEALTH_KEY, PATCH, WAITING

SILENT = timedelta(minutes=5)
"""Time without a Lease renewal after which a run counts as stalled.

A step renews it every 15 s, but a pod must start between two steps.
"""

POSTPONED = "has not started; the workflow controller may be down or at its parallelism limit"


def context(facts: Facts) -> Iterator[Row]:
    """Check that all files in $KUBECONFIG set the same current context.

    If they differ, kubectl follows the first file, but Python's official client follows the last.
    """
    if facts.overruled:
        yield bad(f"kubectl uses {facts.context}; other programs may use {facts.overruled[-1]}: $KUBECONFIG has both")
    else:
        yield good(facts.context)


def health_override(facts: Facts) -> Iterator[Row]:
    found = [each for each in facts.all(CONFIG_MAP, EVERYWHERE) if text(each, "metadata", "name") == SETTINGS]
    for each in found:
        check = text(each, "data", HEALTH_KEY)
        patch = PATCH.replace("-n argocd", f"-n {text(each, 'metadata', 'namespace')}")
        if not check:
            yield bad(f"{describe(each)} has no {HEALTH_KEY}", patch)
        elif any(state in check for state in WAITING):
            yield bad(
                f"{HEALTH_KEY} of {describe(each)} can return {' or '.join(s for s in WAITING if s in check)}", patch
            )
        else:
            yield good(f"{describe(each)} has the health check")
    if not found:
        yield _without_argo_cd(facts)


def _without_argo_cd(facts: Facts) -> Row:
    names = {text(each, "metadata", "name") for each in facts.all(DEPLOYMENT, EVERYWHERE)}
    if "kustomize-controller" in names:
        return good("not needed: this cluster uses Flux")
    advice = "Ignore this without Argo CD; if it runs in another cluster, install the health checks there"
    return unknown(f"{SETTINGS} not found. {advice}")


def credentials(facts: Facts) -> Iterator[Row]:
    site = facts.site
    if not (site.remediation.enabled or site.hosts.reboot_freed):
        yield good("not needed: remediation.enabled is false")
        return
    secret = facts.get(SECRET, site.argo.namespace, site.remediation.talos_secret) or {}
    for cluster in site.clusters:
        adapter = site.adapter_of(cluster)
        if site.reboots_hosts(cluster):
            yield _credential(facts, cluster, mapping(secret, "data"))
        elif adapter and not adapter.remediable:
            yield good(f"{cluster.namespace}/{cluster.name}: not needed, runs do not remediate {adapter.provider}")
        elif site.remediation.enabled:
            yield _credential(facts, cluster, mapping(secret, "data"))


def _credential(facts: Facts, cluster: Cluster, keys: Object) -> Row:
    key, secret = talosconfig_key(cluster.namespace, cluster.name), facts.site.remediation.talos_secret
    renew = f"talosctl config new --roles=os:operator --crt-ttl=720h {key}"
    if key not in keys:
        effect = "runs reboot no host" if facts.site.reboots_hosts(cluster) else "there is no remediation"
        return bad(f"Secret {facts.site.argo.namespace}/{secret} has no key {key}, so {effect}", renew)
    try:
        login = judged(Path(TALOS_FOLDER) / key, base64.b64decode(str(keys[key])), facts.now)
    except BadCredential as error:
        return bad(error.problem, renew)
    except ValueError:
        return bad(f"{key} in Secret {secret} is not base64", renew)
    why_not = unusable(login.credential, facts.now, Parameters(cluster_name=cluster.name))
    return (
        bad(f"{key}: {why_not}", renew)
        if why_not
        else good(f"{key}, valid until {login.credential.not_after:%Y-%m-%d}")
    )


def receivers(facts: Facts) -> Iterator[Row]:
    """Check that somebody would be notified. Otherwise a missing receiver or URL goes unnoticed until it is needed."""
    site = facts.site
    for name in site.notify_secrets:
        yield _url(facts, name, "notifications", "https://ntfy.sh/TOPIC")
    if site.backstop_ping:
        yield _url(facts, site.backstop_ping, "pings", "URL")
    silent = [f"{cluster.namespace}/{cluster.name}" for cluster in site.clusters if not site.notify_secret_of(cluster)]
    if silent and site.monitoring:
        yield good(f"only Prometheus alerts about {few(silent)}")
    elif silent:
        seen = f"nobody would be notified when a rollout of {few(silent)} fails or waits"
        yield unknown(seen, "set `notify` in rollout.yaml (docs/alerts.md)")


def _url(facts: Facts, secret: str, messages: str, example: str) -> Row:
    namespace = facts.site.argo.namespace
    if text(facts.get(SECRET, namespace, secret) or {}, "data", "url"):
        return good(f"Secret {namespace}/{secret} has a URL")
    create = f"kubectl -n {namespace} create secret generic {secret} --from-literal=url={example}"
    return bad(f"Secret {namespace}/{secret} has no key url, so no {messages} are sent", create)


def runs(facts: Facts) -> Iterator[Row]:
    """Check for stalled, unstarted or suspended runs, which would block the Cluster's next run."""
    namespace = facts.site.argo.namespace
    open_runs = {
        text(each, "metadata", "name"): each
        for each in facts.all(WORKFLOW, namespace)
        if text(each, "status", "phase") not in FINISHED
    }
    leases = [facts.get(LEASE, cluster.namespace, lease_name(cluster.name)) for cluster in facts.site.clusters]
    found = [bad(why) for lease in leases if lease and (why := _silent(facts, lease, namespace, open_runs))]
    found += [unknown(f"{name}: {POSTPONED}") for name, run in open_runs.items() if _never_begun(facts, run)]
    found += [_suspended(run) for run in open_runs.values() if is_suspended(run)]
    yield from found
    if not found:
        yield good(f"{len(open_runs)} active" if open_runs else "none active")


def _suspended(run: Object) -> Row:
    cluster = f"--cluster {label(run, 'capi-rollout/namespace')}/{label(run, 'capi-rollout/cluster')}"
    if text(run, "spec", "shutdown"):
        seen = f"{describe(run)} was stopped, but cannot end while it is suspended in Argo"
        return bad(seen, f"capi-rollout stop {cluster}")
    return unknown(f"{describe(run)} is suspended in Argo, so newer runs wait", f"capi-rollout explain {cluster}")


def _never_begun(facts: Facts, run: Object) -> bool:
    return not text(run, "status", "phase") and facts.now - created(run) > SILENT


def _silent(facts: Facts, lease: Object, namespace: str, open_runs: dict[str, Object]) -> str | None:
    """Return a message if the run that holds the Cluster's Lease has stopped renewing it, else None.

    A finished run in this installation's own `namespace` is ignored, because the next run takes over its Lease.
    Finished runs in other namespaces are reported.
    """
    holder, renewed = Holder.parse(text(lease, "spec", "holderIdentity")), instant(lease, "spec", "renewTime")
    if holder is None or renewed is None or facts.now - renewed <= SILENT:
        return None
    run = open_runs.get(holder.workflow)
    if holder.namespace == namespace and (run is None or waiting_since(run) or is_suspended(run)):
        return None  # a run may queue again after a suspension
    silence = format_duration(facts.now - renewed)
    return f"{holder.namespace}/{holder.workflow} holds {describe(lease)} and has not renewed it for {silence}"
