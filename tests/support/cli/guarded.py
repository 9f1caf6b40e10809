"""Test helpers that run a real workflow step on a simulated enforce-mode cluster with a health check, until
interrupted.
"""

import io
import json
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from guards.checks.monitor import CheckMonitor
from guards.checks.outcome import CheckOutcome, CheckState
from guards.core.verdict import Result
from guards.kube.access import WORKFLOW
from guards.kube.argo.suspensions import build_suspend_node
from guards.output.journal import Journal
from guards.shared.check_specs import Check, PrometheusCheck, encode_checks
from guards.steps import Environment, run_step
from tests.support.cli.enforced import FIRST, Enforced
from tests.support.cli.simulated import TEMPLATE
from tests.support.status.world import RUN, node, parameters, put, run

CHECK = Check("storage", 60, PrometheusCheck("http://127.0.0.1:1", "healthy"))
CHECKS = encode_checks([CHECK])
SEEN = "rebuilding; next: kubectl delete namespace storage"
"""The message of a failing health check.

It contains a command from the checked system, which the CLI must never suggest.
"""


class _Interrupted(BaseException):
    """Raised to stop the step's polling while the Workflow stays Running."""


def apply(lab: Enforced, **values: str) -> None:
    """Give the cluster these run parameters in the applied WorkflowTemplate."""
    own = {"default/homelab": {"enforce": "true", "workerOrder": FIRST, **values}}
    step = {"inputs": {"parameters": [{"name": "siteValues", "value": json.dumps(own)}]}}
    lab.template = 200, TEMPLATE | {"spec": TEMPLATE["spec"] | {"templates": [step]}}


def workflow(lab: Enforced) -> dict[str, Any]:
    return lab.person.get(WORKFLOW, "argo", RUN)


def set_spec(lab: Enforced, **fields: object) -> None:
    found = workflow(lab)
    lab.person.update(WORKFLOW, "argo", found | {"spec": found["spec"] | fields})


def supervise(
    lab: Enforced,
    minutes: float,
    healthy: Callable[[], bool] = lambda: False,
    step: str = "workers",
    *,
    slot: bool = False,
    **values: str,
) -> Result | None:
    """Run a workflow step that has one health check, and return its result.

    None if it is still waiting after `minutes`.
    """
    person, values = lab.person, {"checks": CHECKS, **values}
    apply(lab, **values)
    pods = [node(step, "Running"), *([node("queue", "Running") | {"type": "Steps"}] if slot else [])]
    uid = put(person, run("Running", *pods))
    identity = {"workflowName": RUN, "workflowNamespace": "argo", "workflowUid": uid}
    own = parameters(enforce="true", workerOrder=FIRST, **identity, **values)
    outcomes = {True: CheckOutcome(CheckState.PASSING, "ok"), False: CheckOutcome(CheckState.FAILING, SEEN)}
    monitor, until = (
        CheckMonitor({CHECK: lambda: outcomes[healthy()]}, person),
        person.engine.elapsed_seconds + 60 * minutes,
    )
    wait = person.wait

    def evaluating(seconds: float) -> Any:
        if person.engine.elapsed_seconds >= until:
            raise _Interrupted
        changed = wait(min(seconds, 30))
        monitor.evaluate(CHECK)
        return changed

    person.wait = evaluating
    result = None
    with suppress(_Interrupted):
        result = run_step(step, Environment(person, person, Journal(io.StringIO()), readings=monitor.readings), own)
    del person.wait
    if result and result.suspension:
        nodes = {"0": node(step, "Succeeded"), "1": build_suspend_node(result.suspension, uid, "Running")}
        person.update(WORKFLOW, "argo", workflow(lab) | {"status": {"phase": "Running", "nodes": nodes}})
    return result
