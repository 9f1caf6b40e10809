"""A simulated cluster with a fake Argo, served over HTTP, for testing commands that read cluster state."""

import json
import threading
from typing import Any

from guards.kube.access import WORKFLOW
from guards.parameters import USER_PARAMETER_SPECS
from guards.shared.naming import DRILL_TEMPLATE
from guards.simulator.simulation import RUN_NAMESPACE
from tests.support.simulator.management import Management
from tests.support.status.world import Person, node, run
from workflows.plan.self_managed import NODE

TEMPLATE = {
    "apiVersion": "argoproj.io/v1alpha1",
    "kind": "WorkflowTemplate",
    "metadata": {"namespace": RUN_NAMESPACE, "name": "capi-rollout-orchestrator"},
    "spec": {"arguments": {"parameters": [{"name": knob.name} for knob in USER_PARAMETER_SPECS]}},
}
DONE = run("Succeeded", node("workers", "Succeeded", summary="all done"), node("report", "Succeeded"))["status"]


class Cluster(Management):
    """A simulated management cluster with the WorkflowTemplate, and a fake Argo that ends each submitted run after a
    minute.

    `ends_when_seen` may name an existing run, which then ends a minute after a client first lists Workflows.
    """

    def __init__(self, simulation: Person, worker_order: str = "") -> None:
        self.person = simulation
        self.ends_when_seen = ""
        self.secrets: dict[str, tuple[int, Any]] = {}
        values = {"default/homelab": {"enforce": str(simulation.enforce).lower(), "workerOrder": worker_order}}
        step = {"inputs": {"parameters": [{"name": "siteValues", "value": json.dumps(values)}]}}
        self.template = 200, TEMPLATE | {"spec": TEMPLATE["spec"] | {"templates": [step]}}
        super().__init__(simulation, threading.RLock(), lambda text: text)

    def _answer(self, method: str, path: str, body: Any) -> tuple[int, Any]:
        if path.endswith(f"/workflowtemplates/{DRILL_TEMPLATE}"):
            return 200, TEMPLATE | {"metadata": TEMPLATE["metadata"] | {"name": DRILL_TEMPLATE}}
        if "/workflowtemplates/" in path:
            return self.template
        if secret := self.secrets.get(path.partition("/secrets/")[2]):
            return secret
        if path.startswith("/api/v1/nodes"):
            nodes = self.person.list(NODE, "", "", lambda node: node)
            return 200, {"apiVersion": "v1", "kind": "NodeList", "metadata": {"resourceVersion": "1"}, "items": nodes}
        code, found = super()._answer(method, path, body)
        if method == "POST" and "/workflows" in path:
            self.ends(found["metadata"]["name"])
        elif self.ends_when_seen and "/workflows?" in path:
            self.ends(self.ends_when_seen)
            self.ends_when_seen = ""
        return code, found

    def ends(self, name: str) -> None:
        def end() -> None:
            found = self.person.get(WORKFLOW, RUN_NAMESPACE, name)
            self.person.update(WORKFLOW, RUN_NAMESPACE, found | {"status": DONE})

        self.person.engine.after(60, end)
