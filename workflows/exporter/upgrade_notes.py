"""Say what a config file gains from the safe defaults, and what it then needs.

That is news only once: when a WorkflowTemplate without `SAFE_DEFAULTS_ANNOTATION` is replaced, on disk or in the
cluster.
"""

from collections.abc import Iterable, Iterator

from pydantic.alias_generators import to_camel

from guards.core.wording.phrases import join_truncated
from guards.shared.naming import SAFE_DEFAULTS_ANNOTATION
from workflows.exporter.changes import Change
from workflows.exporter.gate_notes import HEALTH_PATCH_NOTE
from workflows.manifests.argo.talosctl import sidecar_image
from workflows.safeguards import holds_hosts_without_bmc
from workflows.site import Cluster, Site
from workflows.yamls.header import TEMPLATE_PATH

_CONNECTED_PRECONDITIONS = ("localVolumes", "allVolumes", "disruptionBudgets", "workloads", "nodeTest")


def collect_upgrade_notes(site: Site, changes: Iterable[Change]) -> list[str]:
    """Return the notes if these changes replace a WorkflowTemplate that lacks the safe defaults."""
    return describe_upgrade(site) if is_upgrade(changes) else []


def is_upgrade(changes: Iterable[Change]) -> bool:
    old_templates = [change.old for change in changes if change.path == TEMPLATE_PATH and change.old]
    return any(SAFE_DEFAULTS_ANNOTATION not in text for text in old_templates)


def describe_upgrade(site: Site) -> list[str]:
    """Return the notes on what the config file gains and needs. Empty if it gains nothing."""
    gains = [f"  - {gain}" for gain in _describe_gains(site)]
    if not gains:
        return []
    lines = ["The safeguards are now on by default. With this config file, you gain:", *gains]
    if needs := [f"  - {need}" for need in _describe_needs(site)]:
        lines += ["No machine goes until the safeguards have what they need:", *needs]

    notes = ["\n".join(lines)]
    if _newly_gated(site):
        notes.append(HEALTH_PATCH_NOTE)
    return notes


def _newly_gated(site: Site) -> list[Cluster]:
    if "enforce" in site.model_fields_set:
        return []
    return [cluster for cluster in site.enforced if cluster.enforce is None]


def _new_preconditions(site: Site) -> list[str]:
    """Return the keys of the preconditions that apply to some cluster, and that had no effect before."""
    newly_gated = _newly_gated(site)
    keys = []
    for field in type(site.preconditions).model_fields:
        clusters = newly_gated if field in site.preconditions.model_fields_set else site.enforced
        if field != "waive" and any(getattr(site.preconditions_of(cluster), field) for cluster in clusters):
            keys.append(to_camel(field))
    return keys


def _describe_gains(site: Site) -> Iterator[str]:
    given = site.model_fields_set
    if clusters := _newly_gated(site):
        names = join_truncated(f"{cluster.namespace}/{cluster.name}" for cluster in clusters)
        yield f"the gate for {names}: a machine goes only when a run permits it (opt-out: `enforce: false`)"

    protected = [cluster for cluster in site.clusters if site.protects(cluster)]
    if "protect" not in given and any(cluster.protect is None for cluster in protected):
        yield "strict protection against deleting a Cluster or a pool, and large scale-downs (`protect: false`)"
    elif protected and site.has_protect_true:
        yield "one level of protection: `protect: true` means strict, which also protects the Cluster itself"

    if site.has_hooks and "try_hooks" not in given:
        yield "a trial start of each hook before the first machine goes (`tryHooks: false`)"
    if keys := _new_preconditions(site):
        noun, name = ("precondition", keys[0]) if len(keys) == 1 else ("preconditions", "NAME")
        yield f"the {noun} {', '.join(keys)} (`preconditions: {{{name}: false}}`)"
    if site.backstop is None:
        action = "starts missed runs, and continues interrupted ones"
        if site.backstop_mode == "notify":
            action = "only notifies, because events.enabled is false"
        yield f"the backstop, which {action} (`backstop: false`)"
    if site.enforced:
        yield "one rule for stops: no commit ends a stop, only `capi-rollout submit` does"
    if site.remediation.enabled and "remediate" not in site.parameters:
        yield "remediation that only reboots, and deletes no Machine (`parameters: {remediate: reboot-delete}`)"


def _describe_needs(site: Site) -> Iterator[str]:
    keys = _new_preconditions(site)
    if connected := [key for key in keys if key in _CONNECTED_PRECONDITIONS]:
        yield (
            "new rights in each workload cluster, also in one that is connected: `capi-rollout connect`, which "
            f"`install` includes (or set {', '.join(connected)} to false)"
        )
    if "allVolumes" in keys:
        yield "an entry in `storage` or `volumes` for every volume, as `doctor` proposes (or set allVolumes to false)"
    if "nodeTest" in keys:
        image = site.preconditions.node_test_image
        yield f"the image {image} on the workload cluster's Nodes (or name a mirror in nodeTest, or set it to false)"
    if "talosctl" in keys:
        yield f"the image {sidecar_image(site)} for the step pods (or name a mirror in talosctl, or set it to false)"
    if "images" in keys:
        yield "access from the step pods to the registries of the machines' images (or set images to false)"
    if "hosts" in keys and any(holds_hosts_without_bmc(site, cluster) for cluster in site.enforced):
        yield (
            "for Sidero hosts without a BMC, `hosts.rebootFreed` with a Talos credential (or add host-power to "
            "preconditions.waive, and reboot them by hand: docs/hosts.md)"
        )
    if _newly_gated(site) and site.backstop_mode != "all":
        yield "`capi-rollout submit` after each commit that changes only workers (or set `backstop: all`)"
