"""What a parameter of a run is where nobody has said it: the cluster's of the site file, the site's, or the usual."""

from guards.parameters import ASKED, DEFAULT_REMEDIATIONS, Knob
from workflows.manifests.settings_text import as_yaml
from workflows.site import Notification, Site


def default_of(site: Site, knob: Knob) -> str | None:
    """For every cluster that has no value of its own; None = the run has to say it."""
    value = DEFAULT_REMEDIATIONS if knob.name == "maxRemediations" and site.remediation.enabled else knob.default
    return site.parameters.get(knob.name, value)


def differs(site: Site, knob: Knob) -> bool:
    """Whether some cluster has a value of its own: it is empty in the WorkflowTemplate then, and steps fill it in."""
    return any(knob.name in site.asked_parameters(cluster) for cluster in site.clusters)


def site_values(site: Site) -> str:
    """What the steps fill in where a run was given nothing, whoever has started it; "" = clusters do not differ."""
    known = values_by_cluster(site)
    same_soak = {f"{each.namespace}/{each.name}" for each in site.clusters if site.soak and not each.soak}
    return as_yaml(known, same_soak) if any(known.values()) else ""


def values_by_cluster(site: Site) -> dict[str, dict[str, str]]:
    """Return the parameters of each NAMESPACE/NAME that has its own; the empty key has those of all clusters."""
    differing = {knob.name: default_of(site, knob) or "" for knob in ASKED if differs(site, knob)}
    of_all = differing | _told(site.notify) | site.windows_of_runs
    if site.waits:
        of_all["deadline"] = site.argo.deadline
    of_each = {
        f"{each.namespace}/{each.name}": site.own_parameters(each) | _told(each.notify) for each in site.clusters
    }
    return {"": of_all, **{name: own for name, own in of_each.items() if own}}


def _told(notify: Notification | None) -> dict[str, str]:
    return {"notify": notify.receiver, "notifySecret": notify.secret} if notify else {}
