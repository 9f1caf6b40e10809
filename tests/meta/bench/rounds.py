"""Estimate the size of a Workflow that has replaced many machines, from one that has replaced a few."""

import base64
import gzip
import json
import random
import re
from datetime import datetime, timedelta

from guards.kube.argo.rounds import FULL
from tests.meta.bench.table import Row
from tests.system.cluster.management import Object

MACHINES = 300
TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ")


def size_with(workflow: Object, machines: int) -> int:
    """Estimate the Workflow's stored size in bytes after replacing `machines` machines.

    The Argo status nodes of the second worker are copied, each time with other ids, names and times.
    """
    status, dice = workflow["status"], random.Random(0)
    own = {key: node for key, node in status["nodes"].items() if re.search(r"\.workers\W.*\.round-b", node["name"])}
    (machine,) = (node["displayName"] for node in own.values() if node.get("templateName") == "machine")
    nodes, results = dict(status["nodes"]), dict(status.get("taskResultsCompletionStatus", {}))
    replaced = sum(node.get("templateName") == "machine" for node in nodes.values())
    for number in range(replaced, machines):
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
