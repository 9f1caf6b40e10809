"""The Ready condition of a simulated Machine, which summarizes its other conditions.

Source: cluster-api v1.14, core/reconcilers/machine/machine_controller_status.go.
"""

from datetime import datetime, timedelta

from guards.simulator.conditions import STATIC_POD_CONDITIONS, ConditionValue, readiness_gates
from guards.simulator.records import MachineRecord

NOT_REPORTED = ConditionValue("Unknown", "NotYetReported", "Condition not yet reported")
DELETION_OVERDUE = timedelta(minutes=15)
"""Time after which the Ready condition's message reports a deletion as slow."""


def ready_condition(machine: MachineRecord, values: dict[str, ConditionValue], now: datetime) -> ConditionValue:
    """Summarize the other conditions. The message lists those that are False before those that are Unknown."""
    failures = _progress_lines(machine, values, now) + _lines_with_status(machine, values, "False")
    unknowns = _lines_with_status(machine, values, "Unknown")
    if failures:
        return ConditionValue("False", "NotReady", "\n".join(failures + unknowns))
    if unknowns:
        return ConditionValue("Unknown", "ReadyUnknown", "\n".join(unknowns))
    return ConditionValue("True", "Ready")


def _progress_lines(machine: MachineRecord, values: dict[str, ConditionValue], now: datetime) -> list[str]:
    """Describe a deletion or an update in progress. Either makes the Machine not Ready."""
    lines = []
    if values["Deleting"].status == "True":
        lines.append(f"* Deleting: {_deletion_summary(machine, now)}")
    if values["Updating"].status == "True":
        lines.append(f"* Updating: {values['Updating'].message}")
    return lines


def _lines_with_status(machine: MachineRecord, values: dict[str, ConditionValue], status: str) -> list[str]:
    """Describe the conditions that Ready requires to be True, but that have this status."""
    lines = []
    for type_ in ("BootstrapConfigReady", "InfrastructureReady", "NodeHealthy"):
        condition = values[type_]
        # A deleting Machine is expected to lose its Node and its other objects.
        is_expected = machine.deleted is not None and condition.reason in ("Deleted", "NodeDeleted", "NodeDoesNotExist")
        if condition.status == status and not is_expected:
            separator = "\n  " if condition.message.startswith("*") else " "  # a list is nested
            lines.append(f"* {type_}:{separator}{condition.message}")

    gates = {type_: values.get(type_, NOT_REPORTED) for type_ in readiness_gates(machine)}
    gate_messages = {type_: gate.message for type_, gate in gates.items() if gate.status == status}
    return lines + component_lines(gate_messages)


def component_lines(messages: dict[str, str]) -> list[str]:
    """Return a line for each condition's message. The static pods share one line if all have the same message."""
    pod_messages = {messages.get(type_) for type_ in STATIC_POD_CONDITIONS}
    all_pods_agree = len(pod_messages) == 1
    lines = {}
    for type_, message in messages.items():
        is_merged = all_pods_agree and type_ in STATIC_POD_CONDITIONS
        name = "Control plane components" if is_merged else type_
        lines[name] = f"* {name}: {message}"
    return list(lines.values())


def _deletion_summary(machine: MachineRecord, now: datetime) -> str:
    overdue = machine.deleted is not None and now - machine.deleted > DELETION_OVERDUE
    since = " since more than 15m" if overdue else ""
    return f"Machine deletion in progress{since}, stage: {machine.deleting_reason}"
