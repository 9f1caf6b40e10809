"""Find the annotations and conditions that forbid the remediation of a stuck Machine."""

from collections.abc import Iterator

from guards.kube.capi import causes
from guards.kube.capi.condition_messages import MAX_REASON_CHARS, flatten_message
from guards.kube.capi.conditions import CONDITIONS_PATH, get_condition
from guards.kube.capi.machine_health import node_ready_condition
from guards.kube.fields import get_annotation, get_owner
from guards.kube.ports import Object
from guards.shared.naming import DELETE_MACHINE, REMEDIATE_MACHINE, SKIP_REMEDIATION
from guards.shared.values import Ready


def find_remediation_blockers(machine: Object, version: str) -> Iterator[str]:
    """Yield the reasons not to reboot or delete the Machine.

    For example, an operator or a MachineHealthCheck has marked it with an annotation or condition. A Ready Node is also
    a reason, because the problem is then elsewhere, such as a full disk or a readiness gate that waits for storage.
    """
    conditions_path = CONDITIONS_PATH[version]
    for key in (SKIP_REMEDIATION, REMEDIATE_MACHINE, DELETE_MACHINE):
        if get_annotation(machine, key) is not None:
            yield f"it carries the annotation {key}"

    condition_types = ["ExternallyRemediated"]
    if get_owner(machine).kind == "MachineSet":  # a TalosControlPlane ignores these conditions
        condition_types = ["OwnerRemediated", "HealthCheckSucceeded", *condition_types]
    for condition_type in condition_types:
        if get_condition(machine, conditions_path, condition_type).status is Ready.FALSE:
            yield f"its condition {condition_type} is False: a MachineHealthCheck is remediating it"

    node_ready = node_ready_condition(machine, version)
    ready = get_condition(machine, conditions_path, "Ready")
    if ready.status is Ready.TRUE:
        return
    if not node_ready.is_present:
        yield "no condition reports whether its Node is Ready"
    elif node_ready.status is Ready.TRUE:
        why = causes.not_ready_cause(machine, version, MAX_REASON_CHARS) or flatten_message(ready.reason)
        yield f"its Node is Ready, something else is wrong, which a reboot may make worse: {why}"
