"""Run the storage steps in pods on the test cluster."""

import base64
import json
import secrets
from dataclasses import dataclass

from ci.cluster.settings import API_PORT, NODE_IP
from guards.core.rounds import HookRun
from guards.kube.argo.hooks import read_hook_runs
from guards.shared.argo.hooks import Phase, encode_hook_inputs
from guards.shared.storage import StorageEntry, storage_step_inputs
from guards.shared.workload_access import AccessRule
from tests.system.cluster.gate.support.lab import CLUSTER, ENDED
from tests.system.cluster.support.management import Management, Object, Run, wait_for
from workflows import Site, workflow_template
from workflows.manifests.hooks import templates
from workflows.site.storage_levels import cluster_storage_entries

RBAC = "rbac.authorization.k8s.io"


@dataclass
class Steps:
    management: Management
    site: Site

    @property
    def namespace(self) -> str:
        return self.site.argo.namespace

    @property
    def entry(self) -> StorageEntry:
        return cluster_storage_entries(self.site, self.site.clusters[0])[0]

    def apply(self, api: str, kind: str, name: str, **body: object) -> None:
        """Apply an object that is deleted with the namespace."""
        uid = self.management.kubectl("get", "namespace", self.namespace, "-o", "jsonpath={.metadata.uid}")
        owner = {"apiVersion": "v1", "kind": "Namespace", "name": self.namespace, "uid": uid}
        head = {"ownerReferences": [owner]} if kind.startswith("Cluster") else {"namespace": self.namespace}
        self.management.apply(json.dumps({"apiVersion": api, "kind": kind, "metadata": head | {"name": name}} | body))

    def account(self, name: str, grants: tuple[AccessRule, ...]) -> None:
        role = f"{self.namespace}-{name}"
        rules = [{"apiGroups": [each.group], "resources": each.resources, "verbs": each.verbs} for each in grants]
        subject = {"kind": "ServiceAccount", "name": name, "namespace": self.namespace}
        reference = {"apiGroup": RBAC, "kind": "ClusterRole", "name": role}
        self.apply("v1", "ServiceAccount", name)
        self.apply(f"{RBAC}/v1", "ClusterRole", role, rules=rules)
        self.apply(f"{RBAC}/v1", "ClusterRoleBinding", role, roleRef=reference, subjects=[subject])

    def store(self, secret: str, grants: tuple[AccessRule, ...]) -> None:
        self.account(secret, grants)
        own = json.loads(self.management.kubectl("config", "view", "--flatten", "--minify", "-o", "json"))
        own["clusters"][0]["cluster"]["server"] = f"https://{NODE_IP}:{API_PORT}"
        token = self.management.kubectl("-n", self.namespace, "create", "token", secret).strip()
        own["users"][0]["user"] = {"token": token}
        data = {f"{self.namespace}.{CLUSTER}": base64.b64encode(json.dumps(own).encode()).decode()}
        self.apply("v1", "Secret", secret, data=data)

    def run(self, phase: Phase, **values: str) -> tuple[HookRun, int]:
        """Run a phase's template for a machine without a Node. Return what a run would read, and the number of pods."""
        values |= {"cluster": CLUSTER, "namespace": self.namespace, "machine": "old"}
        call = encode_hook_inputs({self.entry.name: values}, storage_step_inputs([self.entry], {}))
        step = {
            "name": "call",
            "template": phase.template,
            "arguments": {"parameters": [{"name": "call", "value": call}]},
        }
        exported: Object = workflow_template(self.site)["spec"]
        spec = {key: exported[key] for key in ("securityContext", "serviceAccountName")}
        spec |= {
            "entrypoint": "main",
            "templates": [{"name": "main", "steps": [[step]]}, *templates.build_templates(self.site)],
        }
        run = Run(self.management, f"step-{secrets.token_hex(3)}", self.namespace)
        self.apply("argoproj.io/v1alpha1", "Workflow", run.name, spec=spec)
        wait_for("the end of the step", lambda: run.phase in ENDED, 400, 2)
        nodes = run.workflow()["status"]["nodes"]
        (found,) = read_hook_runs(nodes)
        return found, sum(node["type"] == "Pod" for node in nodes.values())
