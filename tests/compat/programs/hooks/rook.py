"""Purge the Ceph OSDs of a wiped machine, so that Rook creates new ones. For OSDs on host devices, not on PVCs.

    hooks:
      beforeMachine: [{name: rook, python: "hooks/rook.py:record"}]
      afterMachine: [{name: rook, python: "hooks/rook.py:purge", timeout: 15m}]

Needs Rook's toolbox, and the Secret `rook-hook` in Argo's namespace with a kubeconfig under `<namespace>.<cluster>`.
Its Role in `rook_namespace`: deployments (get, list, patch, delete), pods (get, list), pods/exec (get, create).
Also needs an image with Python 3.11 and kubectl: set `IMAGE` below.
"""

from hera.workflows import SecretVolume, script

IMAGE = "registry.example.org/python-kubectl:1"  # any image with Python 3.11 and kubectl
KUBECONFIGS = SecretVolume(name="rook-hook", secret_name="rook-hook", mount_path="/kubeconfigs")


@script(image=IMAGE, volumes=[KUBECONFIGS])
def record(namespace: str, cluster: str, node: str, rook_namespace: str = "rook-ceph") -> str:
    import json
    import subprocess

    kubectl = ["kubectl", f"--kubeconfig=/kubeconfigs/{namespace}.{cluster}", f"--namespace={rook_namespace}"]
    subprocess.check_output([*kubectl, "get", "deployments", "rook-ceph-tools", "-ojson"])  # `purge` will need it
    osds = subprocess.check_output([*kubectl, "get", "deployments", "-lapp=rook-ceph-osd,!ceph.rook.io/pvc", "-ojson"])
    pods = [each["spec"]["template"]["spec"] for each in json.loads(osds)["items"]]
    local = [pod["containers"][0] for pod in pods if pod.get("nodeSelector", {}).get("kubernetes.io/hostname") == node]
    return json.dumps({"osds": [env["value"] for osd in local for env in osd["env"] if env["name"] == "ROOK_OSD_UUID"]})


@script(image=IMAGE, volumes=[KUBECONFIGS])
def purge(
    namespace: str, cluster: str, machine: str, successor: str, prepared: str,
    rook_namespace: str = "rook-ceph", grace_seconds: str = "300",
) -> None:  # fmt: skip
    import json
    import subprocess
    import sys
    import time
    from uuid import UUID

    def kubectl(*args: str, body: object = None) -> str:
        print("kubectl", *args, file=sys.stderr)
        command = ["kubectl", f"--kubeconfig=/kubeconfigs/{namespace}.{cluster}", f"--namespace={rook_namespace}"]
        return subprocess.check_output([*command, *args], input=json.dumps(body) if body else "", text=True)

    def ceph(*args: str) -> str:
        return kubectl("exec", "deployment/rook-ceph-tools", "--", "ceph", *args, "--format=json")

    if successor == machine:
        return  # updated in place
    try:
        uuids = [str(UUID(each)) for each in json.loads(prepared)["osds"]]
    except (ValueError, KeyError, TypeError, AttributeError):
        sys.exit(f"No OSDs were recorded for {machine}. Purge its OSDs by hand, then close the replacement.")
    if not uuids:
        return
    time.sleep(float(grace_seconds))  # an OSD whose disk survived needs time to start
    states = [each["state_name"].split("+") for each in json.loads(ceph("status"))["pgmap"]["pgs_by_state"]]
    if any("active" not in state or {"stale", "recovery_unfound", "backfill_unfound"} & {*state} for state in states):
        sys.exit("Nothing was purged: some placement groups are unavailable and may need these OSDs. Repair Ceph.")
    osds = [osd for osd in json.loads(ceph("osd", "dump"))["osds"] if osd["uuid"] in uuids]
    if up := [osd["osd"] for osd in osds if osd["up"]]:
        sys.exit(
            f"Nothing was purged: OSDs {up} are up, so their disks survived. Check Ceph and close the replacement."
        )
    for osd in osds:
        ceph("osd", "purge", f"osd.{osd['osd']}", "--force", "--yes-i-really-mean-it")
    for each in json.loads(kubectl("get", "deployments", "-lapp=rook-ceph-osd", "-ojson"))["items"]:
        env, meta = each["spec"]["template"]["spec"]["containers"][0]["env"], each["metadata"]
        if any(variable["name"] == "ROOK_OSD_UUID" and variable["value"] in uuids for variable in env):
            path = f"/apis/apps/v1/namespaces/{rook_namespace}/deployments/{meta['name']}"
            unchanged = {"uid": meta["uid"], "resourceVersion": meta["resourceVersion"]}
            kubectl("delete", f"--raw={path}", "-f-", body={"preconditions": unchanged})
    if successor:  # restarts the operator once, which then prepares the empty disks
        restart = {"spec": {"template": {"metadata": {"annotations": {"capi-rollout/purged-osd": uuids[0]}}}}}
        kubectl("patch", "deployments", "rook-ceph-operator", "--type=merge", f"--patch={json.dumps(restart)}")
