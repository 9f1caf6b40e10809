"""A model of Argo Workflows: names, the mutex's queue, the TTL, and the ways in which a Workflow ends."""

import copy
import json
import math

from guards.core.verdict import Decision, Result
from guards.exits import Exit
from guards.kube.access import ARGO_GROUP, WORKFLOW, WORKFLOW_TEMPLATE_KIND
from guards.output.event_log import EventLog
from guards.parameters import USER_PARAMETER_SPECS
from guards.runner.requests import record_stop_after_signal
from guards.shared.naming import ENTRYPOINT, LOCK_NAMESPACE, STOP_AFTER_MACHINE, WORKFLOW_TEMPLATE
from guards.simulator import stored
from tests.support.rollouts.lab import DAY, Lab
from tests.support.rollouts.processes import Concurrent, Ended
from tests.support.rollouts.watched import WatchedRun

TTL = 7 * DAY
COMPLETED = "workflows.argoproj.io/completed"
MUTEX = f"{LOCK_NAMESPACE}/Mutex/default/homelab"
LOST_PODS = {
    "deleted": ("Error", "pod deleted"),
    "killed": ("Failed", "main: Error (exit code 137)"),
    "power-cut": ("Failed", "main: Unknown (exit code 255)"),
}


class Workflow(WatchedRun):
    """A run that keeps the metadata and the spec with which it was created."""

    def __init__(self, argo: Argo, record: stored.StoredObject, creator: str) -> None:
        self.arguments = {row["name"]: row["value"] for row in record.body["spec"]["arguments"]["parameters"]}
        given = {name: value for name, value in self.arguments.items() if value}
        super().__init__(argo, **argo.settings | given, workflowName=record.name, workflowUid=record.uid)
        self.name, self.record, self.creator = record.name, record, creator
        self.created_at = argo.seconds
        self.started_at: float | None = None
        self.finished_at: float | None = None
        self.ending = ""
        """What ended the run from outside, if anything did."""
        self.asked_to_stop_at = math.inf
        self.retried_at: float | None = None
        self._repeats_steps, self.keeps_preflight = True, False
        self.process = None
        self.is_abandoned = False
        """Whether Argo has stopped reconciling the Workflow, so that it starts no pod and writes no status."""

    def begin(self) -> None:
        self.started_at = self.cluster.seconds
        if self.cluster.can_pull:
            self._spawn(self.execute if self.retried_at is None else self._execute_again)
        else:
            self._add(f"{self.name}[0].preflight", "Pod", "preflight", phase="Pending", message="ImagePullBackOff")
            self.publish()

    def _retried(self, verb):
        """`report` exits with the run's code, for which Argo does not retry it."""
        return self.step(verb) if verb == "report" else super()._retried(verb)

    def run_pod(self, verb, world):
        if self.is_abandoned:
            self.process.fate = Ended
            raise Ended
        self._events = EventLog()
        world.journal._store_event = self._events.add
        return super().run_pod(verb, world)

    def step(self, verb):
        """Add the `events` output, from which `report` takes a failure's remedies."""
        result = super().step(verb)
        events = {"name": "events", "value": self._events.to_json()}
        self.nodes[str(len(self.nodes) - 1)]["outputs"]["parameters"].append(events)
        return result

    def publish(self, phase: str = "Running") -> None:
        if self.is_abandoned:
            return
        argo, now = self.cluster, f"{self.cluster.now():%FT%TZ}"
        status = self.record.body.setdefault("status", {})
        if phase != "Pending":
            status.setdefault("startedAt", now)
        status |= {"phase": phase, "nodes": _Nodes(self.nodes)}
        status["storedWorkflowTemplateSpec"] = {"entrypoint": ENTRYPOINT}
        if phase in ("Pending", "Running"):
            state = "waiting" if phase == "Pending" else "holding"
            status["synchronization"] = {"mutex": {state: [{"mutex": MUTEX, "holder": f"argo/{argo.active.name}"}]}}
        else:
            status.pop("synchronization", None)
            status["finishedAt"] = now
            self.finished_at = argo.seconds
            argo.finished(self)
        self.record.labels |= {COMPLETED: str("finishedAt" in status).lower(), "workflows.argoproj.io/phase": phase}
        argo.touch(self.record)

    def hang(self) -> None:
        """End the pod's process without Argo's noticing, as when its Node dies."""
        if self.process and not self.process.has_ended:
            self.process.fate = Ended
            self.process.resume()
        self.process = None

    def note_write(self, *path: str) -> None:
        """Date a person's write of a field, as the API server does."""
        fields: dict = {}
        for name in reversed(path):
            fields = {f"f:{name}": fields}
        entry = {"manager": path[-1], "time": f"{self.cluster.now():%FT%TZ}", "fieldsV1": fields}
        self.record.body.setdefault("managedFields", []).append(entry)
        self._note_stop()

    def _note_stop(self) -> None:
        self.asked_to_stop_at, self.cluster.stopped_at = self.cluster.seconds, self.cluster.now()

    def shut_down(self, strategy: str) -> None:
        if self.record.body["spec"].get("shutdown") != strategy:
            self.record.body["spec"]["shutdown"] = strategy
            self.note_write("spec", "shutdown")
        self.send_sigterm()

    def send_sigterm(self) -> None:
        """Send SIGTERM to the step's pod, unless that is dead."""
        if self.process and not self.process.has_ended and not self.path.endswith(".onExit"):
            argo = self.cluster
            outer, argo.caller = argo.caller, self.parameters
            record_stop_after_signal(argo, argo, self.parameters)
            argo.caller = outer

    def retry(self, *, repeats_steps: bool = False) -> None:
        """Do as Argo's `FormulateRetryWorkflow` does: clear the shutdown, restart the clock, and delete `onExit`.

        Argo keeps a failed step if a later node has succeeded. With `repeats_steps`, it deletes the failed ones.
        """
        argo, body = self.cluster, self.record.body
        assert body["status"]["phase"] in ("Failed", "Error")
        body["spec"].pop("shutdown", None)
        body["managedFields"] = [entry for entry in body.get("managedFields", ()) if entry["manager"] != "shutdown"]
        kept = [node for node in self.nodes.values() if ".onExit" not in node["name"]]
        kept = [node for node in kept if not repeats_steps or node["phase"] in ("Succeeded", "Skipped")]
        self.nodes = {str(index): node for index, node in enumerate(kept)}
        body["status"] = {"phase": "Running", "startedAt": f"{argo.now():%FT%TZ}", "nodes": _Nodes(self.nodes)}
        self.record.labels |= {COMPLETED: "false", "workflows.argoproj.io/phase": "Running"}
        self.hang()
        self.keeps_preflight = any(
            node["templateName"] == "preflight" and node["phase"] == "Succeeded" for node in kept
        )
        self.started_at, self.finished_at, self.is_abandoned = None, None, False
        self.ending, self.retried_at, self._repeats_steps = "", argo.seconds, repeats_steps or not kept
        argo.touch(self.record)
        argo.after(1, argo.reconcile_workflows)

    def _execute_again(self) -> None:
        if self._repeats_steps:
            self.execute()
        else:
            self.report = self._at(f"{self.name}.onExit", "report")
            self.publish("Failed")

    def _top_level(self, step: str):
        """After a retry, a preflight that has succeeded is not repeated."""
        if step == "preflight" and self.keeps_preflight:
            return Result(Exit.DONE, "", Decision.ROLL)
        return super()._top_level(step)

    def stop(self) -> None:
        self.shut_down("Stop")
        self._end("stop", "Failed", "workflow shutdown with strategy:  Stop", has_report=True)

    def terminate(self) -> None:
        self.shut_down("Terminate")
        self._end("terminate", "Failed", "workflow shutdown with strategy:  Terminate", has_report=False)

    def delete(self) -> None:
        argo = self.cluster
        if self.finished_at is None:
            argo.remove(self.record)
            self._note_stop()
            self.send_sigterm()
            self._end("delete", "Failed", "", has_report=False)
        self.hang()  # the Workflow owns its pods
        if argo.exists(self.record):
            argo.remove(self.record)

    def lose_pod(self, how: str = "deleted", *, has_report: bool = True) -> None:
        """End the step after its last retry."""
        self._end("lost-pod", *LOST_PODS[how], has_report=has_report)

    def crash(self, message: str = "main: Error (exit code 1): internal error") -> None:
        self._end("crash", "Failed", message, has_report=True)

    def overflow(self) -> None:
        """Fail the Workflow as Argo's `persistWorkflowSizeLimitErr` does, and let the pod live on.

        The status is the last one that fitted, in which the step still runs. Argo never reconciles the Workflow again.
        """
        self.ending = self.ending or "full"
        status = self.record.body["status"]
        last_stored = {"nodes": _Nodes(copy.deepcopy(self.nodes)), "synchronization": status.get("synchronization", {})}
        self.publish("Error")
        status |= last_stored | {"message": "Request entity too large: limit is 3145728"}
        self.cluster.touch(self.record)
        self.is_abandoned = True

    def _end(self, ending: str, phase: str, message: str, *, has_report: bool) -> None:
        self.hang()
        self.ending = ending
        for node in self.nodes.values():
            if node["phase"] in ("Running", "Pending"):
                node |= {"phase": phase, "message": message}

        def report() -> None:
            self.report = self._at(f"{self.name}.onExit", "report")
            self.publish(phase)

        if has_report and self.started_at is not None and self.cluster.can_pull:
            self._spawn(report)
        elif ending == "terminate" and self.cluster.active not in (None, self):
            self.publish("Succeeded")  # as Argo ends a Workflow that waits for the mutex
        else:
            self.publish(phase)

    def _spawn(self, body) -> None:
        self.process = self.cluster.spawn(body)
        self.process.resume()


class _Nodes(dict):
    """The steps only read a Workflow's nodes, and a copy for each request would dominate the time."""

    def __deepcopy__(self, memo):
        return self


class Argo(Concurrent, Lab):
    """A cluster whose Workflows run in the background, one at a time, while the test lets time pass."""

    def __init__(self, settings: dict[str, str], **options) -> None:
        self.settings = settings
        """The cluster's parameters in the installed WorkflowTemplate."""
        self.argo_is_up, self.can_pull = True, True
        self.stopped_at = None
        """When a person last stopped anything."""
        self.client = "step"
        """Who makes the API requests."""
        super().__init__(**options)
        self.suspended_for = 1000 * DAY  # lifts the harness's limit on time

    @property
    def unfinished(self) -> list[Workflow]:
        return [run for run in self.runs if run.finished_at is None]

    @property
    def active(self) -> Workflow | None:
        return next((run for run in self.unfinished if run.started_at is not None), None)

    def advance(self, seconds, wakes=None) -> None:
        """Keep each pod's identity, because a pod that has outlived its Workflow runs beside those of the next."""
        caller = self.process and self.caller
        super().advance(seconds, wakes)
        if self.process:
            self.caller = caller

    def add_workflow(self, body: dict, creator: str) -> Workflow:
        record = stored.create(self, WORKFLOW, "v1alpha1", "argo", body)
        record.body["generateName"] = body["metadata"].get("generateName")
        self.after(1, self.reconcile_workflows)
        run = Workflow(self, record, creator)
        if record.annotations.get(STOP_AFTER_MACHINE) == record.name:
            run.note_write("metadata", "annotations", STOP_AFTER_MACHINE)
        return run

    def reconcile_workflows(self) -> None:
        if not self.argo_is_up or not self.reachable:
            return
        for run in self.runs:
            if run.finished_at is not None and self.seconds - run.finished_at > TTL and self.exists(run.record):
                run.delete()
        for run in self.unfinished:
            if self.active is None:
                self.begin(run)
            elif run.started_at is None:
                run.publish("Pending")

    def begin(self, run: Workflow) -> None:
        run.begin()

    def finished(self, run: Workflow) -> None:
        self.after(1, self.reconcile_workflows)

    def create(self, kind, namespace, body, *, dry_run=False):
        assert not dry_run
        if kind.name != WORKFLOW.name:
            return super().create(kind, namespace, body)
        self._admit_request("create", kind, namespace)
        return self._render(self.add_workflow(body, self.client).record)

    def update(self, kind, namespace, body):
        if kind.name != WORKFLOW.name:
            return super().update(kind, namespace, body)
        (run,) = (run for run in self.unfinished if run.name == body["metadata"]["name"])
        annotations, spec = body["metadata"]["annotations"], body["spec"]
        if annotations.get(STOP_AFTER_MACHINE) != run.record.annotations.get(STOP_AFTER_MACHINE):
            run.note_write("metadata", "annotations", STOP_AFTER_MACHINE)
        if spec.get("shutdown") != run.record.body["spec"].get("shutdown"):
            run.note_write("spec", "shutdown")
        run.record.annotations, run.record.body["spec"] = annotations, spec
        self.touch(run.record)
        if shutdown := body["spec"].get("shutdown"):
            self.after(0, run.stop if shutdown == "Stop" else run.terminate)
        return body

    def get(self, kind, namespace, name):
        if (kind.name, namespace, name) != (WORKFLOW_TEMPLATE_KIND.name, "argo", WORKFLOW_TEMPLATE):
            return super().get(kind, namespace, name)
        self._count_request()
        values = {"name": "siteValues", "value": json.dumps({"default/homelab": self.settings})}
        arguments = {"parameters": [{"name": knob.name} for knob in USER_PARAMETER_SPECS]}
        spec = {"arguments": arguments, "templates": [{"inputs": {"parameters": [values]}}]}
        metadata = {"namespace": namespace, "name": name}
        return {"apiVersion": f"{ARGO_GROUP}/v1alpha1", "kind": kind.name, "metadata": metadata, "spec": spec}

    def _is_permitted(self, verb, group, resource, namespace, name):
        if self.client == "person" or (self.client == "backstop" and group == ARGO_GROUP):
            return True
        return super()._is_permitted(verb, group, resource, namespace, name)

    def _render(self, record):
        item = super()._render(record)
        if prefix := item.pop("generateName", None):  # the simulator stores no such metadata
            item["metadata"]["generateName"] = prefix
        if managers := item.pop("managedFields", None):
            item["metadata"]["managedFields"] = managers
        return item
