"""Destroy the CloudNativePG instances whose local volumes were wiped, so that the operator clones new ones.

    hooks:
      beforeMachine: [{name: postgres, python: "hooks/cloudnativepg.py:record"}]
      afterMachine: [{name: postgres, python: "hooks/cloudnativepg.py:destroy", timeout: 15m}]

Needs the Secret `postgres-hook` in Argo's namespace with a kubeconfig under `<namespace>.<cluster>`. Its ClusterRole:
persistentvolumes and clusters.postgresql.cnpg.io (get, list), persistentvolumeclaims and pods (list, delete).
Also needs an image with Python 3.11 and kubectl: set `IMAGE` below.
"""

from hera.workflows import SecretVolume, script

IMAGE = "registry.example.org/python-kubectl:1"  # any image with Python 3.11 and kubectl
KUBECONFIGS = SecretVolume(name="postgres-hook", secret_name="postgres-hook", mount_path="/kubeconfigs")


@script(image=IMAGE, volumes=[KUBECONFIGS])
def record(namespace: str, cluster: str, node: str) -> str:
    import json
    import subprocess

    get = ["kubectl", f"--kubeconfig=/kubeconfigs/{namespace}.{cluster}", "get", "-ojson"]
    local = set()  # volumes that only this Node can mount
    for volume in json.loads(subprocess.check_output([*get, "persistentvolumes"]))["items"]:
        terms = volume["spec"].get("nodeAffinity", {}).get("required", {}).get("nodeSelectorTerms", [])
        rules = [
            [(rule["operator"], rule.get("values")) for rule in term.get("matchExpressions", [])] for term in terms
        ]
        if rules and all(("In", [node]) in term for term in rules):
            local.add(volume["metadata"]["name"])
    claims = json.loads(subprocess.check_output([*get, "persistentvolumeclaims", "-A", "-lcnpg.io/instanceName"]))
    instances, lost = {}, set()
    for claim in claims["items"]:
        meta = claim["metadata"]
        instances[meta["uid"]] = (meta["namespace"], meta["labels"]["cnpg.io/instanceName"])
        if claim["spec"].get("volumeName") in local:
            lost.add(instances[meta["uid"]])
    return json.dumps({"claims": [uid for uid, instance in instances.items() if instance in lost]})


@script(image=IMAGE, volumes=[KUBECONFIGS])
def destroy(
    namespace: str, cluster: str, machine: str, successor: str, prepared: str, grace_seconds: str = "300"
) -> None:
    import json
    import subprocess
    import sys
    import time
    from typing import Any
    from uuid import UUID

    def kubectl(*args: str, body: object = None) -> Any:
        print("kubectl", *args, file=sys.stderr)
        command = ["kubectl", f"--kubeconfig=/kubeconfigs/{namespace}.{cluster}", *args]
        return json.loads(subprocess.check_output(command, input=json.dumps(body) if body else "", text=True))

    def ready(pod: Any) -> bool:
        return any(c["type"] == "Ready" and c["status"] == "True" for c in pod.get("status", {}).get("conditions", []))

    if successor == machine:
        return  # updated in place
    try:
        uids = [str(UUID(each)) for each in json.loads(prepared)["claims"]]
    except (ValueError, KeyError, TypeError, AttributeError):
        sys.exit(f"No claims were recorded for {machine}. Use `kubectl cnpg destroy`, then close the replacement.")
    if not uids:
        return
    time.sleep(float(grace_seconds))  # an instance whose volume survived needs time to start
    claims = kubectl("get", "persistentvolumeclaims", "-A", "-lcnpg.io/instanceName", "-ojson")["items"]
    found = kubectl("get", "pods", "-A", "-lcnpg.io/instanceName", "-ojson")["items"]
    pods = {(pod["metadata"]["namespace"], pod["metadata"]["name"]): pod for pod in found}
    doomed_claims, doomed_pods = {}, {}  # path -> UID
    for meta in (claim["metadata"] for claim in claims if claim["metadata"]["uid"] in uids):
        space, labels = meta["namespace"], meta["labels"]
        instance, owner = labels["cnpg.io/instanceName"], labels["cnpg.io/cluster"]
        status = kubectl("get", "clusters.postgresql.cnpg.io", owner, f"--namespace={space}", "-ojson")["status"]
        pod, primary = pods.get((space, instance), {}), status.get("currentPrimary")
        if ready(pod) or any("running" in c["state"] for c in pod.get("status", {}).get("containerStatuses", [])):
            sys.exit(f"Nothing was destroyed: {space}/{instance} runs. If its volume survived, close the replacement.")
        if instance in (primary, status.get("targetPrimary")) or not ready(pods.get((space, primary), {})):
            sys.exit(
                f"Nothing was destroyed: {space}/{owner} has no Ready primary besides {instance}. Repair it first."
            )
        doomed_claims[f"/api/v1/namespaces/{space}/persistentvolumeclaims/{meta['name']}"] = meta["uid"]
        mounted = {v.get("persistentVolumeClaim", {}).get("claimName") for v in pod.get("spec", {}).get("volumes", [])}
        if meta["name"] in mounted:
            doomed_pods[f"/api/v1/namespaces/{space}/pods/{instance}"] = pod["metadata"]["uid"]
    for path, uid in (doomed_claims | doomed_pods).items():  # claims first, or the operator recreates the pod on them
        kubectl("delete", f"--raw={path}", "-f-", body={"preconditions": {"uid": uid}})
