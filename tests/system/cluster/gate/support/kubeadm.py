"""Spec changes and fault injection for kubeadm test clusters, where the Talos simulator's fault annotations do not
work.
"""

import base64
import json

from tests.system.cluster.gate.support.lab import CLUSTER, CP, Lab
from tests.system.cluster.support.management import Object

UNREACHABLE = {"key": "node.kubernetes.io/unreachable", "effect": "NoExecute"}


def reconfigure(lab: Lab, pool: str, **fields: object) -> None:
    """Change the kubeadm configuration of a pool, and keep its version."""
    change = fields or {"preKubeadmCommands": ["sysctl --system"]}
    if pool == CP:
        lab.change(CP, {"kubeadmConfigSpec": change})
        return
    template = lab.management.get("kubeadmconfigtemplates", f"{CLUSTER}-worker", lab.namespace)
    template["spec"]["template"]["spec"] |= change
    _apply_as(lab, template, pool)
    lab.change(pool, {"template": {"spec": {"bootstrap": {"configRef": {"name": pool}}}}})


def use_machine_template(lab: Lab, name: str, *, joins: bool = True) -> None:
    """Point the control plane to a copy of its machine template; unless `joins`, new machines never get a Node."""
    template = lab.management.get("devmachinetemplates", f"{CLUSTER}-machine", lab.namespace)
    if not joins:
        template["spec"]["template"]["spec"]["backend"]["inMemory"]["node"]["provisioning"]["startupDuration"] = "24h"
    _apply_as(lab, template, name)
    lab.change(CP, {"machineTemplate": {"spec": {"infrastructureRef": {"name": name}}}})


def set_node_condition(lab: Lab, name: str, kind: str, status: str) -> None:
    """Change a condition of a Node. The in-memory API server needs an update; it mishandles patches."""
    kubeconfig = lab.site.with_name("workload.kubeconfig")
    secret = lab.management.get("secrets", f"{CLUSTER}-kubeconfig", lab.namespace)
    kubeconfig.write_bytes(base64.b64decode(secret["data"]["value"]))
    workload = f"--kubeconfig={kubeconfig}"
    node = json.loads(lab.management.kubectl(workload, "get", "--raw", f"/api/v1/nodes/{name}"))
    (found,) = (row for row in node["status"]["conditions"] if row["type"] == kind)
    found["status"] = status
    if kind == "Ready":  # as the node lifecycle controller would
        taints = [each for each in node["spec"].get("taints", []) if each != UNREACHABLE]
        node["spec"]["taints"] = [*taints, UNREACHABLE] if status == "Unknown" else taints
    lab.management.kubectl(workload, "replace", "--validate=false", "-f", "-", stdin=json.dumps(node))


def delete_by_hand(lab: Lab, machine: str) -> None:
    """Delete a Machine as a human operator, impersonating another user because the controllers share our user name."""
    lab.kubectl("--as=operator", "--as-group=system:masters", "delete", "machine", machine, "--wait=false")


def _apply_as(lab: Lab, template: Object, name: str) -> None:
    lab.management.apply(json.dumps(template | {"metadata": {"name": name, "namespace": lab.namespace}}))
