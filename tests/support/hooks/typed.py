"""Apply a printed `kubectl patch rolloutpermit` command to the simulated RolloutPermit."""

import json
import re
import shlex

from guards.simulator.state import State
from tests.support.simulator import permit_edits


def type_patch(world: State, message: str) -> bool:
    """Run the patch command in `message`. Return False, and change nothing, if the API server would reject it."""
    (command,) = re.findall(r"kubectl -n \S+ patch rolloutpermit \S+ --subresource status --type \w+ -p '.*?'", message)
    *_, kind, _, text = shlex.split(command)
    item = {"status": permit_edits.status(world)}
    if kind == "merge":
        for name in json.loads(text)["status"]["replacements"]:
            item["status"].get("replacements", {}).pop(name, None)
    elif not all(_applied(item, **operation) for operation in json.loads(text)):
        return False
    permit_edits.patch(world, **item["status"])
    return True


def _applied(item: dict, op: str, path: str, value: object = None) -> bool:
    *parents, last = path.split("/")[1:]
    try:
        for key in parents:
            item = item[int(key) if isinstance(item, list) else key]
        place = int(last) if isinstance(item, list) else last
        if op == "test":
            return item[place] == value
        if op == "add":
            item[place] = value
        if value is None:  # the API server prunes a null
            del item[place]
    except LookupError:
        return False
    return True
