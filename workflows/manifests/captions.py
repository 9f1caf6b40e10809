"""What the WorkflowTemplates say about themselves to a person."""

from workflows.site import Site

WATCH_MODE = (
    "Watches while Cluster API replaces the machines of a cluster that has none to spare. Cluster API moves control "
    "plane and workers as soon as both are applied; a run holds nothing back. When more machines are down than "
    "allowed, it ends red and hands you the commands that stop the controllers."
)
ENFORCE_MODE = (
    "Rolls out a cluster that has no spare machine: control plane first, then workers, one machine at a time. "
    "Each machine is held until a run permits its removal, so stopping the run stops the rollout after the current "
    "machine. After a change to workers alone, submit a run with scope=workers."
)

NAMED = 20
"""The maximum number of enforced clusters listed in the template's description."""


def _described(title: str, description: str) -> dict[str, str]:
    return {"workflows.argoproj.io/title": title, "workflows.argoproj.io/description": description}


OF_DRILLS = _described(
    "CAPI rollout drill",
    "Tries a cluster's preconditions, checks, notification, hooks and storage steps. It replaces no machine. "
    "Set clusterName and clusterNamespace; the result is the log of the last `verdict` step.",
)


def of_runs(site: Site) -> dict[str, str]:
    """Return the annotations with the title and description that the Argo UI shows."""
    if not site.enforced:
        return _described("CAPI rollout: watches, and says when to stop", WATCH_MODE)
    if site.enforced == site.clusters:
        return _described("CAPI rollout: control plane first, one machine at a time", ENFORCE_MODE)
    names = ", ".join(f"{cluster.namespace}/{cluster.name}" for cluster in site.enforced[:NAMED])
    names += f" and {len(site.enforced) - NAMED} more" if len(site.enforced) > NAMED else ""
    both = f"{names}: {ENFORCE_MODE} Other clusters: {WATCH_MODE}"
    return _described("CAPI rollout: enforces or watches, by cluster", both)
