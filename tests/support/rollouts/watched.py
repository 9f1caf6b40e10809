"""A simulated Argo Workflow that includes the `wait` step, and reproduces the real order of steps and Argo's status
nodes.
"""

import math

from guards.core.verdict import Decision, Result
from guards.exits import RETRIED_EXIT_CODES
from guards.kube.argo.suspensions import build_suspend_node
from tests.support.driver import run_in_order
from tests.support.rollouts.harness import Abandoned, Cluster, Run


def inputs(**values: str) -> dict:
    return {"parameters": [{"name": name, "value": value} for name, value in values.items()]}


class WatchedRun(Run):
    """A simulated Workflow that keeps polling while it waits.

    `execute` returns only at the end or after `seconds`, so operator actions happen in simulation callbacks.
    """

    def __init__(self, cluster: Cluster, *, queue: bool = False, **parameters: str) -> None:
        super().__init__(cluster, **parameters)
        self.queue, self.path = queue, ""
        self.waits: list[tuple[float, Result]] = []
        """The end time and result of each execution of the Workflow's `wait` step."""
        self.approval: dict | None = None
        self.report: Result | None = None

    def execute(self, seconds: float = math.inf) -> WatchedRun:
        self.cluster.abandon_at = self.cluster.seconds + seconds
        try:
            result = run_in_order(self._top_level, self.parameters.scope)
        except Abandoned:
            return self
        finally:
            self.cluster.abandon_at = math.inf
        self.exit, self.sentence = result.exit, result.sentence
        self.report = self._at(f"{self.name}.onExit", "report")
        self.publish("Failed" if result.exit else "Succeeded")
        return self

    def approve(self) -> None:
        """Approve the pending request, as `argo resume` does."""
        assert self.approval, "the run asks for no approval"
        self.approval["phase"] = "Succeeded"
        self.publish()

    def node_name(self, verb: str) -> str:
        return self.path

    def _top_level(self, step: str) -> Result:
        path = f"{self.name}[{('preflight', 'control-plane', 'workers').index(step)}].{step}"
        return self._at(path, step) if step == "preflight" else self._scope(path, step)

    def _scope(self, path: str, scope: str, *, waited: bool = False) -> Result:
        kind = "queue" if self.queue else "supervise"
        group = self._add(f"{path}[0].{kind}", "Steps", f"{kind}-{scope}")
        result = None
        if waited or self.queue:
            result = self._at(f"{group['name']}[0].preflight", "preflight")
        else:
            self._add(f"{group['name']}[0].preflight", "Skipped", "preflight", phase="Skipped")
        if result is None or result.decision is Decision.ROLL:
            result = self._at(f"{group['name']}[1].{scope}", scope)
        group["phase"] = "Succeeded"
        if result.suspension is None:
            return result
        result = self._wait(f"{path}[1].wait", result)
        return self._scope(f"{path}[2].continue", scope, waited=True) if result.decision is Decision.ROLL else result

    def _wait(self, path: str, yielded: Result) -> Result:
        wait = self.suspension = yielded.suspension
        self.suspensions.append(wait)
        assert len(self.suspensions) < 10, "the run spins"
        values = {"reason": str(wait.finding), "key": wait.key}
        suspend = f"{math.ceil(yielded.resume_in.total_seconds())}s" if yielded.resume_in else "indefinite"
        group = self._add(path, "Steps", "waiting", inputs=inputs(**values, suspend=suspend))
        name, own_id = f"{path}[0].wait-for-approval", f"approval-{len(self.suspensions)}"
        if yielded.resume_in:
            self._add(name, "Skipped", "wait-for-approval", phase="Skipped")
        else:
            uid = self.parameters.workflow_uid
            asked = build_suspend_node(wait, uid, "Running") | {"inputs": inputs(**values, run=uid, id=own_id)}
            self.approval = self._add(name, "Suspend", "wait-for-approval", **asked)
        result = self._at(f"{path}[0].watch", "wait")
        assert result.exit not in RETRIED_EXIT_CODES
        if self.approval:
            assert self.approval["phase"] != "Running" or self.released == own_id, "the approval node never ends"
            self.approval["phase"] = self.approval["phase"].replace("Running", "Succeeded")
        self.waits.append((self.cluster.seconds, result))
        self.suspension = self.approval = None
        group["phase"] = "Succeeded"
        return result

    def _at(self, path: str, verb: str) -> Result:
        self.path = path
        return self._retried(verb)

    def _add(self, name: str, kind: str, template: str, **fields: object) -> dict:
        node = {"name": name, "type": kind, "templateName": template, "phase": "Running"}
        node |= {"startedAt": f"{self.cluster.now():%FT%TZ}", **fields}
        self.nodes[str(len(self.nodes))] = node
        return node
