"""`scripts/bench --rounds`: measure the time and Workflow size that the Argo steps for each machine's replacement add.

It uses Argo's default requeue time, and only prints figures.
"""

import base64
import gzip
import json
import os
import random
import re
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from datetime import datetime, timedelta
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from ci.cluster import argo, network, pods
from ci.cluster.settings import ARGO_NAMESPACE, KUBECONFIG
from guards.kube.argo.rounds import FULL
from tests.meta.bench.gate import cycles, seconds
from tests.meta.bench.gate_load import requests_per_minute
from tests.meta.bench.table import Row
from tests.system.cluster.gate.hooked import hooks
from tests.system.cluster.gate.lab import CP, WEB, Lab
from tests.system.cluster.gate.provision import provisioned
from tests.system.cluster.management import Management, Object, wait_for

WORKERS, MACHINES = 4, 300
INSTANCE = "default-requeue-time"
TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ")


@contextmanager
def default_requeue_time(management: Management) -> Iterator[None]:
    """Run a second Argo controller with the default requeue time, for the Workflows with the instance ID INSTANCE."""
    config = {"instanceID": INSTANCE, "metricsConfig": {"enabled": False}, "executor": argo.EXECUTOR}
    head = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": INSTANCE, "namespace": ARGO_NAMESPACE}}
    management.apply(json.dumps(head | {"data": {"config": json.dumps(config)}}))
    command, env = (*argo.controller().argv, "--configmap", INSTANCE), {"LEADER_ELECTION_DISABLE": "true"}
    with subprocess.Popen(command, env=management.environment | env, stderr=subprocess.DEVNULL) as controller:
        try:
            yield
        finally:
            controller.kill()
            management.kubectl("-n", ARGO_NAMESPACE, "delete", "configmap", INSTANCE)


def size_with(workflow: Object, machines: int) -> int:
    """Estimate the Workflow's stored size in bytes after replacing `machines` machines.

    The Argo status nodes of its second replacement are copied, each time with other ids, names and times.
    """
    status, dice = workflow["status"], random.Random(0)
    own = {key: node for key, node in status["nodes"].items() if ".round-b" in node["name"]}
    (machine,) = (node["displayName"] for node in own.values() if node.get("templateName") == "machine")
    nodes, results = dict(status["nodes"]), dict(status.get("taskResultsCompletionStatus", {}))
    for number in range(WORKERS, machines):
        suffix = "".join(dice.choices("bcdfghjklmnpqrstvwxz2456789", k=5))
        text = json.dumps(own).replace(".round-b", f".round-{number}").replace(machine, machine[:-5] + suffix)
        for key in own:
            text = text.replace(key, f"{workflow['metadata']['name']}-{dice.getrandbits(32)}")
        shift = timedelta(seconds=1200 * number + dice.randrange(600))
        copy = json.loads(TIME.sub(lambda at, by=shift: f"{datetime.fromisoformat(at[0]) + by:%FT%TZ}", text))
        nodes |= copy
        results |= {key: True for key, node in copy.items() if node["type"] == "Pod"}
    packed = gzip.compress(json.dumps(nodes, sort_keys=True, separators=(",", ":")).encode(), 6)
    stored = {
        "nodes": None,
        "compressedNodes": base64.b64encode(packed).decode(),
        "taskResultsCompletionStatus": results,
    }
    return len(json.dumps(workflow | {"status": status | stored}))


def room(what: str, workflow: Object) -> Row:
    size = size_with(workflow, MACHINES)
    each = (size - size_with(workflow, MACHINES // 3)) / (MACHINES - MACHINES // 3)
    fit = MACHINES + int((FULL - size) / each)
    return Row(f"Workflow of {MACHINES} machines {what}", f"{size / 1000:.0f} kB; {fit} fit", f"{FULL // 1000} kB")


def rollouts(plain: Lab, hooked: Lab, ungated: Lab) -> Iterator[Row]:
    for lab in (plain, hooked):
        lab.nudges = False
        lab.commit(1, WEB)
    first, second = plain.submit("workers"), hooked.submit("workers")
    ungated.commit(1, WEB)
    wait_for("the ungated rollout", lambda: ungated.available(WEB, 1) == WORKERS, 400)
    plain.finish(first)
    hooked.finish(second)
    without = median(cycles(ungated.seen, WEB))
    for what, lab, run, target in (("without hooks", plain, first, "30 s"), ("with two hooks", hooked, second, "30 s")):
        each = median(cycles(lab.seen, WEB))
        yield Row(f"added per machine {what}", f"{each - without:.1f} s ({each:.1f} - {without:.1f})", target)
        yield Row("  Ready to next permit", seconds([g.at - g.recovered_at for g in lab.seen.grants[1:]]))
        yield room(what, run.workflow())
    yield Row("load average over 5 minutes", f"{os.getloadavg()[1]:.1f}")


def bench() -> Iterator[Row]:
    image, pools = pods.step_image(), {CP: 1, WEB: WORKERS}
    with network.inside(), ExitStack() as stack:
        folders = [Path(stack.enter_context(TemporaryDirectory())) for _ in range(3)]
        management = Management(KUBECONFIG, folders[0], image.reference, image.manifest, image.archive)
        stack.enter_context(default_requeue_time(management))
        own = {"argo": {"instanceID": INSTANCE}}
        options = [{"settings": own}, {"settings": own | hooks("beforeMachine", "afterMachine")}, {"enforce": False}]
        labs = (provisioned(management, folder, pools, **each) for folder, each in zip(folders, options, strict=True))
        plain, hooked, ungated = map(stack.enter_context, labs)
        yield from rollouts(plain, hooked, ungated)
        yield from requests_per_minute(plain)


if __name__ == "__main__":
    print(Row("", "measured", "target"))
    for row in bench():
        print(row, flush=True)
