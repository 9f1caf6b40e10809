"""Suspend a simulated run, as its wait for an approval does."""

import base64
import gzip
import io
import json
from typing import Any

from guards.kube.access import WORKFLOW
from guards.kube.argo.suspensions import build_suspend_node
from guards.output.journal import Journal
from guards.steps import Environment, run_step
from tests.support.cli.enforced import FIRST, Enforced
from tests.support.status.world import RUN, node, parameters, put, run


def stored(lab: Enforced) -> dict[str, Any]:
    return lab.person.get(WORKFLOW, "argo", RUN)


def suspend(lab: Enforced, *, compressed: bool = False) -> str:
    """Run the real step until it suspends for approval, add Argo's Suspend node, and return the approval's key."""
    lab.commit(FIRST)
    uid = put(lab.person, run("Running", node("workers", "Running")))
    identity = {"workflowName": RUN, "workflowNamespace": "argo", "workflowUid": uid}
    own = parameters(enforce="true", canary='{"": {"beforeWorkers": true}}', **identity)
    wait = run_step("workers", Environment(lab.person, lab.person, Journal(io.StringIO())), own).suspension
    assert wait is not None
    nodes = {"0": node("workers", "Succeeded"), "1": build_suspend_node(wait, uid, "Running")}
    packed = {"compressedNodes": base64.b64encode(gzip.compress(json.dumps(nodes).encode())).decode()}
    status = {"phase": "Running", **(packed if compressed else {"nodes": nodes})}
    lab.person.update(WORKFLOW, "argo", stored(lab) | {"status": status})
    lab.person.advance(3 * 3600)
    return wait.key
