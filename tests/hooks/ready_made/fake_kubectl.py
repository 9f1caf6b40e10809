"""A kubectl that records its commands and applies them to the objects in the JSON file $FAKE_KUBECTL_STATE.

It enforces preconditions, and the rules of Longhorn's webhook for removing a disk or a Node.
"""

import copy
import json
import os
import sys
from pathlib import Path


def selected(each: dict, selector: str) -> bool:
    labels = each["metadata"].get("labels", {})
    for term in filter(None, selector.split(",")):
        key, _, value = term.lstrip("!").partition("=")
        if (labels.get(key) == value if value else key in labels) == term.startswith("!"):
            return False
    return True


def json_patch(target: dict, operations: list[dict]) -> None:
    before = copy.deepcopy(target["spec"]["disks"])
    for operation in operations:
        *parents, key = operation["path"].split("/")[1:]
        parent = target
        for name in parents:
            parent = parent[name]
        if operation["op"] == "test":
            assert parent[key] == operation["value"], "test failed"
        elif operation["op"] == "remove":
            del parent[key]
        else:
            parent[key] = operation["value"]
    assert not any(before[name]["allowScheduling"] for name in before.keys() - target["spec"]["disks"].keys())


def ceph(state: dict, words: list[str]) -> object:
    if words[:2] == ["osd", "purge"]:
        (osd,) = (each for each in state["osds"] if f"osd.{each['osd']}" == words[2])
        return state["osds"].remove(osd)
    pgs = [{"state_name": name, "count": 8} for name in state["pgs"]]
    return {"status": {"pgmap": {"pgs_by_state": pgs}}, "osd dump": {"osds": state["osds"]}}[" ".join(words)]


def run(state: dict, arguments: list[str], body: object) -> object:
    flags = dict(each.partition("=")[::2] for each in arguments if each.startswith("--"))
    verb, *words = (each for each in arguments if not each.startswith("-"))
    assert flags["--kubeconfig"] == "/kubeconfigs/default.homelab"
    if verb == "exec":
        assert words[:2] == ["deployment/rook-ceph-tools", "ceph"]
        return ceph(state, words[2:])
    if verb == "delete":
        *prefix, _, flags["--namespace"], plural, name = flags["--raw"].split("/")
        words = [plural + (".longhorn.io" if "longhorn.io" in prefix else ""), name]
    space = None if "-A" in arguments else flags.get("--namespace")
    found = [each for each in state[words[0]] if "-A" in arguments or each["metadata"].get("namespace") == space]
    if len(words) == 1:
        selector = next((each[2:] for each in arguments if each.startswith("-l")), "")
        return {"items": [each for each in found if selected(each, selector)]}
    (target,) = (each for each in found if each["metadata"]["name"] == words[1])
    if verb == "delete":
        assert body["preconditions"].items() <= target["metadata"].items(), "precondition failed"
        assert not target.get("spec", {}).get("allowScheduling")
        state[words[0]].remove(target)
    elif verb == "patch" and flags["--type"] == "json":
        json_patch(target, json.loads(flags["--patch"]))
    elif verb == "patch":
        target["spec"]["template"] |= json.loads(flags["--patch"])["spec"]["template"]
    return target


if __name__ == "__main__":
    path = Path(os.environ["FAKE_KUBECTL_STATE"])
    saved = json.loads(path.read_text())
    sent = json.load(sys.stdin) if "-f-" in sys.argv else None
    if len(saved["commands"]) == saved["fail_at"]:
        sys.exit("the connection was refused")
    print(json.dumps(run(saved["objects"], sys.argv[1:], sent)))
    saved["commands"].append([sys.argv[1:], sent])
    path.write_text(json.dumps(saved))
