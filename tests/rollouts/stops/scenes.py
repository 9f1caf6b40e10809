"""Simulated clusters on which an operator types the real `stop`."""

import json
from types import SimpleNamespace

from guards.core.request_record import RequestRecord
from guards.kube.access import WORKFLOW
from guards.kube.lease.requests import read_request_record
from guards.shared.naming import STOP_AFTER_MACHINE, SUBMITTED_BY, run_metadata
from tests.rollouts.explaining import WithAnOperator
from tests.rollouts.replicated.terminal import Output, Terminal
from tests.support.hooks.argo import Hooked
from tests.support.rollouts.harness import Run
from tests.support.rollouts.homelab import Homelab
from tests.support.rollouts.lab import HOUR
from tests.support.status.world import put, run

AFTER_MACHINE = "stop --after-machine"


class Stoppable(WithAnOperator):
    """Its Workflows keep what the CLI has written to them."""

    def put_workflow(self, name, *rest, **options) -> None:
        before = self.find("Workflow", name)
        annotations, spec = (before.annotations, before.body["spec"]) if before else ({}, {})
        super().put_workflow(name, *rest, **options)
        workflow = self.find("Workflow", name)
        workflow.labels, workflow.annotations = run_metadata("homelab", "default", "all")["labels"], annotations
        workflow.body["spec"] |= spec

    def get(self, kind, namespace, name):
        item = super().get(kind, namespace, name)
        if kind == WORKFLOW:
            item["metadata"]["annotations"] = self.find("Workflow", name).annotations
        return item

    @property
    def client(self):
        client = Terminal(self).client
        listed = client.list
        client.list = lambda kind, *rest: [] if kind.name in ("Node", "Deployment") else listed(kind, *rest)
        client.update, client.discovered = client.__getattr__("update"), self.discovered
        client.connection = SimpleNamespace(endpoint=SimpleNamespace(cert_file=None))
        return client

    def cli(self, words: str, client=None) -> Output:
        terminal = Terminal(self)
        terminal.client = client or self.client
        output = terminal.run(f"capi-rollout {words} --cluster homelab")
        print(f"$ {words}\n{output.text}")
        return Output(output.exit, " ".join(output.text.split()), output.stdout)

    @property
    def request_record(self) -> RequestRecord:
        return read_request_record(self, self.runs[0].parameters)

    @property
    def asked_to_stop(self) -> list:
        return [workflow for workflow in self.records_of_kind("Workflow") if STOP_AFTER_MACHINE in workflow.annotations]

    def shutdown_of(self, name: str) -> str | None:
        return self.find("Workflow", name).body["spec"].get("shutdown")

    def add_run(self, name: str, phase: str = "Pending", *pods: dict, by: str = "", **arguments: str) -> None:
        self.advance(1)
        workflow = run(phase, *pods, **arguments)
        workflow["metadata"] |= {"name": name, "annotations": {SUBMITTED_BY: by} if by else {}}
        put(self.client, workflow)

    def run_created(self, **settings: str) -> Run:
        """Execute the Workflow that `stop --after-machine` has created last."""
        workflow = self.asked_to_stop[-1]
        arguments = {row["name"]: row["value"] for row in workflow.body["spec"]["arguments"]["parameters"]}
        created = self.start(**arguments | settings, workflowName=workflow.name, workflowUid=workflow.name)
        created.name = workflow.name
        return created.execute(HOUR)


class WithHooks(Stoppable, Hooked):
    def installed(self) -> dict[str, str]:
        return {"enforce": "true", "hooks": json.dumps(self.hooks) if self.hooks else ""}


class WithoutBmc(Stoppable, Homelab):
    def installed(self) -> dict[str, str]:
        return {"enforce": "true", "preconditions": "hosts", "rebootFreed": "true"}


def in_the_first_machine(kind=WithHooks, **parameters: str):
    """Return a cluster whose active run has just had its first worker removed."""
    lab = kind("w")
    lab.on_removal("w-1", lab.after, 1, lab.lose_pod)
    lab.run(**parameters)
    return lab
