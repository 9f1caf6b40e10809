"""Check the gate as part of a drill.

A drill's pods may neither probe nor read the admission policy, so it is checked with the operator's credentials.
"""

from collections.abc import Iterator

from guards.core.gate.machines.accounting import gate_of
from guards.core.wording.commands import DOCTOR_COMMAND
from guards.drill.rows import DrillRow
from guards.kube.api.client import Client
from guards.kube.errors import KubeError
from workflows.live.reader import create_reader
from workflows.terminal.target import Target


def gate_rows(client: Client, target: Target) -> Iterator[DrillRow]:
    """Yield a result row for each problem with the gate, and nothing if there is none."""
    try:
        situation = create_reader(client, target).poll()
    except KubeError as error:
        yield DrillRow("gate", "unknown", f"not checked: {error}", DOCTOR_COMMAND)
        return

    if reason := gate_of(situation.poll.snapshot).not_found_message:
        yield DrillRow("gate", "bad", f"the gate is not live: {reason}", DOCTOR_COMMAND)
    for gap in situation.unintended_gate_gaps:
        yield DrillRow("gate", "bad", f"{gap}; {gap.fix_message}", DOCTOR_COMMAND)
