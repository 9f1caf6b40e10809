"""What a pod does around its subcommand.

A step that exits must not leave its estimate behind, because Argo would count all of it as done.
"""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from guards.exits import Exit
from guards.flags import Command
from guards.kube.access import LEASE
from guards.start import _end_progress, _run_subcommand
from guards.subcommand_parameters import RoundParameters

ESTIMATE = "3000/6000"


class Pod:
    """The progress file, the WorkflowTaskResult, and a sidecar that has just read the file and does so every 3 s."""

    def __init__(self):
        self.file = self.read = self.result = ESTIMATE

    def write_progress(self, done, total):
        self.file = f"{done}/{total}"

    def wait(self, seconds):
        if seconds > 3:
            self.read = self.file

    def get(self, *_):
        return {"progress": self.result}

    def update(self, _kind, _namespace, body):
        self.result = body["progress"]

    def report(self):
        self.result = self.read


@pytest.mark.parametrize("reports", [False, True], ids=["sidecar silent", "sidecar reports at the exit"])
@pytest.mark.parametrize("verb", ["control-plane", "workers", "wait"])
@pytest.mark.parametrize(("code", "left"), [(Exit.DONE, "1/1"), (Exit.REFUSED, ESTIMATE)])
def test_only_a_failed_step_keeps_its_estimate(monkeypatch, verb, reports, code, left):
    monkeypatch.setenv("ARGO_NODE_ID", "node-1")
    pod, command = Pod(), SimpleNamespace(subcommand=verb, parameters=SimpleNamespace(workflow_namespace="argo"))
    _end_progress(command, code, client=pod, journal=pod, stop=pod)
    if reports:
        pod.report()
    assert pod.result == left


def test_pod_of_a_round_watches_the_lease_that_it_polls(monkeypatch):
    monkeypatch.setattr("guards.start.run_round", lambda *_: SimpleNamespace(exit=Exit.DONE))
    run = {"workflow_name": "run", "workflow_namespace": "argo", "workflow_uid": "uid"}
    given = RoundParameters(cluster_name="c", cluster_namespace="n", scope="workers", round=2, sequence="id", **run)
    client = Mock()
    _run_subcommand(Command("round", given, kubeconfig=None, context=None), client, journal=Mock(), stop=Mock())
    client.watch_object.assert_called_once_with(LEASE, "n", "capi-rollout-c")
