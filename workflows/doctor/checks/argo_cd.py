"""Check Argo CD's health script for MachineDeployments."""

from collections.abc import Iterator

from guards.core.wording.phrases import join_truncated
from guards.kube.access import MACHINE_DEPLOYMENT
from guards.kube.fields import describe_object, get_str, is_applied_by_argo_cd
from guards.kube.ports import Object
from guards.shared.messages.cli_hints import argo_cd_patch_command
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import ALL_NAMESPACES, CONFIG_MAP, DEPLOYMENT
from workflows.doctor.rows import ResultRow, failure_row, good, warning_row
from workflows.manifests.argocd import (
    ARGO_CD_CONFIG_MAP,
    BLOCKING_STATES,
    HEALTH_KEY,
    PATCH_COMMAND,
    read_listed_clusters,
)
from workflows.site import Site

_EFFECT = "so Argo CD waits for held workers forever, never applies the control plane, and no run starts"


def check_health_override(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Check that Argo CD does not wait for MachineDeployments, which would deadlock its sync."""
    rows = []
    for config_map in facts.list_objects(CONFIG_MAP, ALL_NAMESPACES):
        if get_str(config_map, "metadata", "name") == ARGO_CD_CONFIG_MAP:
            rows.append(_check_health_script(facts.site, config_map))
    yield from rows or [_report_missing_argo_cd(facts)]


def _check_health_script(site: Site, config_map: Object) -> ResultRow:
    """Check that Argo CD's settings have a health script for MachineDeployments, so that no sync waits for ours."""
    script = get_str(config_map, "data", HEALTH_KEY)
    namespace = get_str(config_map, "metadata", "namespace")
    patch = argo_cd_patch_command(namespace)
    if not script:
        return failure_row(f"{describe_object(config_map)} has no {HEALTH_KEY}, {_EFFECT}", patch)

    listed = read_listed_clusters(script)
    if listed is not None:
        omitted = [
            f"{each.namespace}/{each.name}" for each in site.clusters if (each.namespace, each.name) not in listed
        ]
        if omitted:
            cause = f"{HEALTH_KEY} of {describe_object(config_map)} does not list {join_truncated(omitted)}"
            return failure_row(f"{cause}, {_EFFECT}", patch)
    elif waiting_states := [state for state in BLOCKING_STATES if state in script]:
        states = " or ".join(waiting_states)
        return failure_row(f"{HEALTH_KEY} of {describe_object(config_map)} can return {states}, {_EFFECT}", patch)
    return good(f"{describe_object(config_map)} has the health check")


def _report_missing_argo_cd(facts: DoctorFacts) -> ResultRow:
    """Return a pass if only Flux applies the workers, and otherwise a warning, because Argo CD may run elsewhere."""
    for namespace in dict.fromkeys(cluster.namespace for cluster in facts.site.enforced):
        for pool in filter(is_applied_by_argo_cd, facts.list_objects(MACHINE_DEPLOYMENT, namespace)):
            problem = f"Argo CD applies {describe_object(pool)}, but {ARGO_CD_CONFIG_MAP} is not in this cluster"
            return warning_row(
                f"{problem}. Patch it where it is, or Argo CD waits for held workers forever", PATCH_COMMAND
            )

    names = {get_str(deployment, "metadata", "name") for deployment in facts.list_objects(DEPLOYMENT, ALL_NAMESPACES)}
    if "kustomize-controller" in names:
        return good("not needed: this cluster uses Flux")
    advice = "Ignore this without Argo CD; if it runs in another cluster, install the health checks there"
    return warning_row(f"{ARGO_CD_CONFIG_MAP} not found. {advice}", PATCH_COMMAND)
