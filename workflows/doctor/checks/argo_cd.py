"""Check Argo CD's health script for MachineDeployments."""

from collections.abc import Iterator

from guards.kube.fields import describe_object, get_str
from guards.kube.ports import Object
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import ALL_NAMESPACES, CONFIG_MAP, DEPLOYMENT
from workflows.doctor.rows import ResultRow, failure_row, good, warning_row
from workflows.manifests.argocd import ARGO_CD_CONFIG_MAP, BLOCKING_STATES, HEALTH_KEY, PATCH_COMMAND


def check_health_override(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Check that Argo CD does not wait for MachineDeployments, which would deadlock its sync."""
    rows = []
    for config_map in facts.list_objects(CONFIG_MAP, ALL_NAMESPACES):
        if get_str(config_map, "metadata", "name") == ARGO_CD_CONFIG_MAP:
            rows.append(_check_health_script(config_map))
    yield from rows or [_report_missing_argo_cd(facts)]


def _check_health_script(config_map: Object) -> ResultRow:
    """Check that Argo CD's settings have a health script for MachineDeployments that never makes a sync wait."""
    script = get_str(config_map, "data", HEALTH_KEY)
    namespace = get_str(config_map, "metadata", "namespace")
    patch = PATCH_COMMAND.replace("-n argocd", f"-n {namespace}")
    if not script:
        return failure_row(f"{describe_object(config_map)} has no {HEALTH_KEY}", patch)

    waiting_states = [state for state in BLOCKING_STATES if state in script]
    if waiting_states:
        states = " or ".join(waiting_states)
        return failure_row(f"{HEALTH_KEY} of {describe_object(config_map)} can return {states}", patch)
    return good(f"{describe_object(config_map)} has the health check")


def _report_missing_argo_cd(facts: DoctorFacts) -> ResultRow:
    """Return a pass if the cluster runs Flux, and otherwise a warning, because Argo CD may run elsewhere."""
    names = {get_str(deployment, "metadata", "name") for deployment in facts.list_objects(DEPLOYMENT, ALL_NAMESPACES)}
    if "kustomize-controller" in names:
        return good("not needed: this cluster uses Flux")
    advice = "Ignore this without Argo CD; if it runs in another cluster, install the health checks there"
    return warning_row(f"{ARGO_CD_CONFIG_MAP} not found. {advice}")
