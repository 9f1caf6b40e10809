"""The real `submit --watch` beside the real steps, on a simulated cluster of six machines with hooks and a check."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from threading import Semaphore
from unittest.mock import patch

from guards.kube.access import WORKFLOW
from guards.shared.check_specs import encode_checks
from tests.meta.docs.failed_rollout import POOL, Homelab, Run
from tests.rollouts.replicated.terminal import Client, Output
from tests.support.hooks.argo import AFTER, BEFORE

POLL = 20
SECRET = "token=s3cr3t-marker"
LOG = f"""\
purging the OSDs of the old Node
connecting with {SECRET}
waiting for the successor's disks

\x1b[31mfound no block device\x1b[0m
the successor is Ready, but has no usable disk
time="2026-01-05T00:10:00Z" level=info msg="sub-process exited" argo=true error="exit status 1"
Error: exit status 1
"""
"""What a failing hook prints, and what Argo's executor adds."""


class Watcher(Client):
    """A client whose waits let the run go on. The run has its own thread, but only one of the two is ever awake."""

    def __init__(self, homelab: Watched) -> None:
        super().__init__(homelab.cluster)
        self._homelab, self._cli, self._run = homelab, Semaphore(0), Semaphore(0)
        self.done = None

    def create(self, kind, namespace, body, *, dry_run=False):
        if kind is not WORKFLOW:
            return self.__getattr__("create")(kind, namespace, body)
        given = {each["name"]: each["value"] for each in body["spec"]["arguments"]["parameters"]}
        self._cluster.after(0, self._pause)
        threads = ThreadPoolExecutor(1)
        self.done = threads.submit(self._homelab._supervise, given, None)
        self.done.add_done_callback(lambda _: self._cli.release())
        threads.shutdown(wait=False)
        self._cli.acquire()
        return self.get(WORKFLOW, namespace, self._cluster.runs[-1].name)

    def wait(self, seconds: float):
        assert not self.done.done(), self.done.result()
        self._run.release()
        self._cli.acquire()
        return frozenset()

    def _pause(self) -> None:
        self._cli.release()
        assert self._run.acquire(timeout=120), "the command has stopped polling"
        self._cluster.after(POLL, self._pause)

    def list(self, kind, namespace, labels, read):
        if kind.name != "Pod":
            return self.__getattr__("list")(kind, namespace, labels, read)
        return [read(_pod(node)) for node in self._cluster.runs[-1].nodes.values() if "id" in node]

    def get_raw(self, path: str) -> bytes:
        node = self._cluster.runs[-1].nodes[path.split("/")[-2].removeprefix("pod-")]
        assert node["type"] == "Pod"
        assert node["phase"] == "Failed"
        assert "container=main" in path
        return LOG.encode()


def _pod(node: dict) -> dict:
    main = {"name": "main", "state": {"terminated": {"exitCode": int(node["phase"] == "Failed")}}}
    metadata = {"name": f"pod-{node['id']}", "annotations": {"workflows.argoproj.io/node-id": node["id"]}}
    return {"metadata": metadata, "status": {"containerStatuses": [main]}}


class Watched(Homelab):
    def __init__(self, *changed: str, **parameters: str) -> None:
        super().__init__()
        cluster, installed = self.cluster, self.cluster.installed()
        self.check_passes = lambda: True
        cluster.hooks, cluster.has_rounds = {"": {BEFORE: ["prepare"], AFTER: ["purge"]}}, True
        cluster.checks.clear()
        cluster.check(lambda: self.check_passes(), name="ceph")
        own = {"hooks": json.dumps(cluster.hooks), "checks": encode_checks([*cluster.checks])}
        cluster.installed = lambda: installed | own | parameters
        cluster.hook_succeeds = lambda call: True
        self.terminal.client = Watcher(self)
        self.git.commit(*changed or ("cp", POOL))
        cluster.advance(5)

    def fail_after(self, machine: str) -> None:
        self.cluster.hook_succeeds = lambda call: (call.phase, call.machine) != (AFTER, machine)

    def submit_and_watch(self) -> Output:
        with ExitStack() as stack:
            stack.enter_context(patch("tests.rollouts.replicated.driver.Workflow", Run))
            for module in ("tests.support.rollouts.harness", "tests.support.hooks.argo"):
                stack.enter_context(patch(f"{module}.print", create=True))  # the command owns stdout
            return self.terminal._cli(["submit", "--cluster", "homelab", "--watch"])
