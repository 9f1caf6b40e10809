"""A step pod finds a real PersistentVolume. The management cluster stands in for a workload one."""

import json

import pytest

from ci.cluster.settings import API_PORT, NODE_IP
from guards.shared.workload_access import KUBECONFIGS_SECRET, LOCAL_VOLUME_ACCESS
from tests.support.storage.cloudnativepg import on
from tests.system.cluster.gate.support.lab import CLUSTER, CP, WEB, Lab, NewLab

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]


def connect(lab: Lab) -> None:
    resources = [f"{name}.{grant.group}".rstrip(".") for grant in LOCAL_VOLUME_ACCESS for name in grant.resources]
    rights = "--verb=list", f"--resource={','.join(resources)}"
    binding = f"--clusterrole={lab.namespace}-volumes", f"--serviceaccount={lab.namespace}:reader"
    lab.kubectl("create", "serviceaccount", "reader")
    lab.kubectl("create", "clusterrole", f"{lab.namespace}-volumes", *rights)
    lab.kubectl("create", "clusterrolebinding", f"{lab.namespace}-volumes", *binding)
    own = json.loads(lab.kubectl("config", "view", "--flatten", "--minify", "-o", "json"))
    own["clusters"][0]["cluster"]["server"] = f"https://{NODE_IP}:{API_PORT}"
    own["users"][0]["user"] = {"token": lab.kubectl("create", "token", "reader").strip()}
    head, data = (
        {"name": KUBECONFIGS_SECRET, "namespace": lab.namespace},
        {f"{lab.namespace}.{CLUSTER}": json.dumps(own)},
    )
    lab.management.apply(json.dumps({"apiVersion": "v1", "kind": "Secret", "metadata": head, "stringData": data}))


def bind_volume(lab: Lab, node: str) -> None:
    name, claim = f"{lab.namespace}-volumes", {"name": "data", "namespace": lab.namespace}
    size, common = {"storage": "1Mi"}, {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}
    volume = common | on(node) | {"capacity": size, "local": {"path": "/data"}, "claimRef": claim}
    request = common | {"resources": {"requests": size}, "volumeName": name}
    for kind, head, spec in (("PersistentVolume", {"name": name}, volume), ("PersistentVolumeClaim", claim, request)):
        lab.management.apply(json.dumps({"apiVersion": "v1", "kind": kind, "metadata": head, "spec": spec}))
    lab.kubectl("wait", f"pv/{name}", "--for=jsonpath={.status.phase}=Bound", "--timeout=40s")


def test_a_local_volume_holds_its_machine_and_the_commands_agree(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 1}, settings={"preconditions": {"localVolumes": True}})
    (machine,) = lab.machines(WEB)
    (node,) = (each["status"]["nodeRef"]["name"] for each in lab.seen.machines if each["metadata"]["name"] == machine)
    waiver, name = f"local-volume/{lab.namespace}/data", f"{lab.namespace}-volumes"
    try:
        connect(lab)
        bind_volume(lab, node)
        lab.commit(1, WEB)
        planned = json.loads(lab.cli("plan", "-o", "json"))["insights"]
        assert waiver in str(planned), (lab.kubectl("get", "pv", name), [each["what"] for each in planned])
        run = lab.submit("workers")
        lab.reported(run, waiver)
        opening = ("gate", "open", "--machine", machine, "--reason", "test", "--dry-run")
        cause = f"claim {lab.namespace}/data is on a disk"  # `status` and `gate open` list no remedies
        for command, expected in ((("status",), cause), (("explain",), waiver), (opening, cause)):
            done = lab.management.workflows(*command, "--site", str(lab.site))
            assert expected in " ".join((done.stdout + done.stderr).split()), command
        assert (lab.seen.grants, run.phase) == ([], "Running")
        lab.cli("stop")
    finally:
        lab.kubectl("delete", "pv,clusterrole,clusterrolebinding", name, "--ignore-not-found", "--wait=false")
        for each in (f"pv/{name}", "pvc/data"):  # the volume must not outlive the test
            patch = "patch", each, "--type=merge", "-p", '{"metadata":{"finalizers":null}}'
            lab.management.run("kubectl", "-n", lab.namespace, *patch, check=False)
