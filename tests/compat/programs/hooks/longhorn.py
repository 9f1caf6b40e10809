"""Replace the Longhorn disks of a wiped machine, or remove its Longhorn Node if the Node name does not return.

    hooks:
      beforeMachine: [{name: longhorn, python: "hooks/longhorn.py:record"}]
      afterMachine: [{name: longhorn, python: "hooks/longhorn.py:replace", timeout: 15m}]

Needs the Secret `longhorn-hook` in Argo's namespace with a kubeconfig under `<namespace>.<cluster>`.
Its Role in longhorn-system, for the group longhorn.io: nodes (get, list, patch, delete), replicas (list, delete).
Also needs an image with Python 3.11 and kubectl: set `IMAGE` below.
"""

from hera.workflows import SecretVolume, script

IMAGE = "registry.example.org/python-kubectl:1"  # any image with Python 3.11 and kubectl
KUBECONFIGS = SecretVolume(name="longhorn-hook", secret_name="longhorn-hook", mount_path="/kubeconfigs")


@script(image=IMAGE, volumes=[KUBECONFIGS])
def record(namespace: str, cluster: str, node: str) -> str:
    import json
    import subprocess

    kubectl = ["kubectl", f"--kubeconfig=/kubeconfigs/{namespace}.{cluster}", "--namespace=longhorn-system"]
    disks = {}  # UUID -> whether replicas may be scheduled on it
    for each in json.loads(subprocess.check_output([*kubectl, "get", "nodes.longhorn.io", "-ojson"]))["items"]:
        for name, disk in (each.get("status", {}).get("diskStatus") or {}).items():
            if each["metadata"]["name"] == node and disk["diskUUID"]:
                disks[disk["diskUUID"]] = each["spec"]["disks"][name]["allowScheduling"]
    return json.dumps({"disks": disks})


@script(image=IMAGE, volumes=[KUBECONFIGS])
def replace(
    namespace: str, cluster: str, machine: str, successor: str, successor_node: str, prepared: str,
    grace_seconds: str = "300",
) -> None:  # fmt: skip
    import json
    import subprocess
    import sys
    import time
    from typing import Any
    from uuid import UUID

    def kubectl(*args: str, body: object = None) -> Any:
        print("kubectl", *args, file=sys.stderr)
        command = ["kubectl", f"--kubeconfig=/kubeconfigs/{namespace}.{cluster}", "--namespace=longhorn-system"]
        return json.loads(subprocess.check_output([*command, *args], input=json.dumps(body) if body else "", text=True))

    def delete(plural: str, meta: Any) -> None:
        path = f"/apis/longhorn.io/v1beta2/namespaces/longhorn-system/{plural}/{meta['name']}"
        kubectl("delete", f"--raw={path}", "-f-", body={"preconditions": {"uid": meta["uid"]}})

    def patch(node: str, disks: dict[str, str], changes: list[Any]) -> None:
        tests = [{"op": "test", "path": f"/status/diskStatus/{d}/diskUUID", "value": uuid} for d, uuid in disks.items()]
        kubectl("patch", "nodes.longhorn.io", node, "--type=json", f"--patch={json.dumps(tests + changes)}", "-ojson")

    def not_ready(status: Any, reason: str) -> bool:
        return any(c["type"] == "Ready" and c.get("reason") == reason for c in status.get("conditions") or [])

    if successor == machine:
        return  # updated in place
    try:
        recorded = {str(UUID(uuid)): allowed for uuid, allowed in json.loads(prepared)["disks"].items()}
    except (ValueError, KeyError, TypeError, AttributeError):
        sys.exit(f"No disks were recorded for {machine}. Replace its disks by hand, then close the replacement.")
    if not recorded:
        return
    time.sleep(float(grace_seconds))  # Longhorn must start on the successor and read its disks
    lost = []
    for node in kubectl("get", "nodes.longhorn.io", "-ojson")["items"]:
        name, status = node["metadata"]["name"], node.get("status", {}).get("diskStatus") or {}
        if disks := {disk: each["diskUUID"] for disk, each in status.items() if each["diskUUID"] in recorded}:
            gone = name != successor_node and not_ready(node["status"], "KubernetesNodeGone")
            if not gone and not all(not_ready(status[disk], "DiskFilesystemChanged") for disk in disks):
                sys.exit(f"Nothing was changed: a disk of {name} may have survived. If so, close the replacement.")
            lost.append((node, {disk: uuid for disk, uuid in disks.items() if disk in node["spec"]["disks"]}, gone))
    replicas = kubectl("get", "replicas.longhorn.io", "-ojson")["items"]
    dead = [each for each in replicas if each["spec"]["diskID"] in recorded]
    others = [each["spec"] for each in replicas if each not in dead and "deletionTimestamp" not in each["metadata"]]
    safe = {spec["volumeName"] for spec in others if spec["healthyAt"] and not spec["failedAt"]}
    used = {each["spec"]["volumeName"] for each in dead if each["spec"]["healthyAt"] or each["spec"]["failedAt"]}
    if used - safe:
        sys.exit(f"Nothing was changed: {sorted(used - safe)} have no other healthy replica. Restore or delete them.")
    for each in dead:
        delete("replicas", each["metadata"])
    for node, disks, gone in lost:
        name, specs = node["metadata"]["name"], node["spec"]["disks"]
        if gone and len(disks) == len(specs):
            patch(name, disks, [{"op": "add", "path": "/spec/allowScheduling", "value": False}])
            delete("nodes", node["metadata"])
        elif disks and not gone:  # Longhorn removes only a disabled disk. One patch swaps it, so a retry loses none.
            patch(
                name, disks, [{"op": "add", "path": f"/spec/disks/{d}/allowScheduling", "value": False} for d in disks]
            )
            swap: list[Any] = [{"op": "remove", "path": f"/spec/disks/{disk}"} for disk in disks]
            for disk, uuid in disks.items():
                new = specs[disk] | {"allowScheduling": recorded[uuid], "evictionRequested": False}
                swap.append({"op": "add", "path": f"/spec/disks/disk-{uuid[:8]}", "value": new})
            patch(name, disks, swap)
