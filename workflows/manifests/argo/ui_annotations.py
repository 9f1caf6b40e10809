"""The titles and descriptions that the Argo UI shows for the exported WorkflowTemplates."""

from workflows.site import Site

_WATCH_MODE_DESCRIPTION = (
    "Watches while Cluster API replaces the machines of a cluster that has none to spare. Cluster API moves control "
    "plane and workers as soon as both are applied; a run holds nothing back. When more machines are down than "
    "allowed, it ends red and hands you the commands that stop the controllers."
)
_GATE_DESCRIPTION = (
    "Rolls out a cluster that has no spare machine: control plane first, then workers, one machine at a time. "
    "Each machine is held until a run permits its removal, so stopping the run stops the rollout after the current "
    "machine. After a change to workers alone, submit a run with scope=workers."
)

_MAX_NAMED_CLUSTERS = 20  # in the template's description


def _ui_annotations(title: str, description: str) -> dict[str, str]:
    return {"workflows.argoproj.io/title": title, "workflows.argoproj.io/description": description}


DRILL_ANNOTATIONS = _ui_annotations(
    "CAPI rollout drill",
    "Tries a cluster's preconditions, checks, notification, hooks and storage steps. It replaces no machine. "
    "Set clusterName and clusterNamespace; the result is the log of the last `verdict` step.",
)


def run_annotations(site: Site) -> dict[str, str]:
    if not site.enforced:
        return _ui_annotations("CAPI rollout: watches, and says when to stop", _WATCH_MODE_DESCRIPTION)
    if site.enforced == site.clusters:
        return _ui_annotations("CAPI rollout: control plane first, one machine at a time", _GATE_DESCRIPTION)

    names = ", ".join(f"{cluster.namespace}/{cluster.name}" for cluster in site.enforced[:_MAX_NAMED_CLUSTERS])
    if len(site.enforced) > _MAX_NAMED_CLUSTERS:
        names += f" and {len(site.enforced) - _MAX_NAMED_CLUSTERS} more"
    description = f"{names}: {_GATE_DESCRIPTION} Other clusters: {_WATCH_MODE_DESCRIPTION}"
    return _ui_annotations("CAPI rollout: enforces or watches, by cluster", description)
