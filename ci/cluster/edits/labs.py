"""The gated clusters whose objects are edited: one for each provider, API version and baseline."""

import json
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from functools import cache, cached_property
from pathlib import Path

import yaml

from ci.cluster import kube, lab
from ci.cluster.edits import client, schemas
from ci.cluster.edits.client import Object
from ci.cluster.edits.generate import BASELINES, baseline
from ci.cluster.edits.values import Schema
from ci.cluster.settings import ROOT, SITE

NAMESPACE = "edits"
OTHER = "one"
"""The name of a second template of each kind, for the edits of a reference."""
_INFRASTRUCTURE = {"group": "infrastructure.cluster.x-k8s.io", "version": "v1beta2"}
_NO_NEW_MACHINE = f"""
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {{name: {NAMESPACE}}}
spec:
  matchConstraints:
    resourceRules: [{{apiGroups: [cluster.x-k8s.io], apiVersions: ["*"], operations: [CREATE], resources: [machines]}}]
  validations: [{{expression: "request.namespace != '{NAMESPACE}'"}}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {{name: {NAMESPACE}}}
spec: {{policyName: {NAMESPACE}, validationActions: [Deny]}}
"""
"""The gate holds removals only. After an edit of a selector, a controller would also create machines."""


@cache
def schema_of(api_version: str, kind: str) -> Schema:
    group, _, version = api_version.partition("/")
    return schemas.of(kind, group.removesuffix("cluster.x-k8s.io").removesuffix("."))[version]


@dataclass(frozen=True)
class Lab:
    provider: str
    version: str
    """The API version of Cluster API's own kinds."""
    baseline: str

    @property
    def name(self) -> str:
        return f"{self.provider}-{self.version}-{self.baseline}"

    @cached_property
    def objects(self) -> list[Object]:
        """Return the cluster's manifests, with the Cluster first."""
        text = lab.manifest(self.provider, self.name, NAMESPACE)
        if self.baseline != "bare":  # later versions admit no `configPatches`
            text = text.replace("talosVersion: v1.12", "talosVersion: v1.11")
        found = [self._in_version(each) for each in yaml.safe_load_all(text)]
        for each in found:
            if each["kind"] == "KubeadmControlPlane":
                found.append(self._template_of(each))
                self._set_first_machine_apart(each["spec"]["kubeadmConfigSpec"]["initConfiguration"])
            if each["kind"] in schemas.KINDS:
                each["spec"] = baseline(self.baseline, schema_of(each["apiVersion"], each["kind"]), each["spec"])
            if each["kind"] == "KubeadmConfigTemplate":
                each["spec"]["template"]["spec"]["joinConfiguration"].pop("controlPlane", None)
        referred = (each for each in found if each["kind"].endswith(("ConfigTemplate", "MachineTemplate")))
        return [*found, *(each | {"metadata": {"name": OTHER, "namespace": NAMESPACE}} for each in list(referred))]

    def _set_first_machine_apart(self, init: Object) -> None:
        if self.baseline == "sparse":
            init["nodeRegistration"]["name"] = "first"

    def _template_of(self, control_plane: Object) -> Object:
        spec = {"template": {"spec": {"kubeadmConfigSpec": control_plane["spec"]["kubeadmConfigSpec"]}}}
        return control_plane | {"kind": "KubeadmControlPlaneTemplate", "spec": json.loads(json.dumps(spec))}

    def _in_version(self, item: Object) -> Object:
        if self.version == "v1beta2" or item["kind"] not in schemas.KINDS:
            return item
        spec = item["spec"]
        if item["kind"] == "KubeadmControlPlane":
            spec |= {
                "rolloutStrategy": spec.pop("rollout")["strategy"],
                "machineTemplate": spec["machineTemplate"]["spec"],
            }
            _with_version(spec["machineTemplate"]["infrastructureRef"])
        elif item["kind"] == "MachineDeployment":
            spec["strategy"] = spec.pop("rollout")["strategy"]
            _with_version(spec["template"]["spec"]["infrastructureRef"])
            _with_version(spec["template"]["spec"]["bootstrap"]["configRef"])
        return item | {"apiVersion": item["apiVersion"].replace("v1beta2", self.version)}

    def create(self) -> None:
        """Apply the manifests. The second templates are shared, and the first lab creates them."""
        lab.prepare(self.provider, self.name, NAMESPACE)
        for each in self.objects:
            if not kube.exists(client.address(each)):
                client.create(each)


def _with_version(reference: Object) -> None:
    reference["apiVersion"] = f"{reference.pop('apiGroup')}/v1beta1"


LABS = (
    *(Lab("kubeadm", version, name) for version in ("v1beta2", "v1beta1") for name in BASELINES),
    # Not sparse: the Talos provider rewrites a control plane without end if one of its patches has no value.
    *(Lab("talos", "v1beta2", name) for name in ("bare", "full")),
)


def gate() -> str:
    """Return the product's gate for all labs, without its CRD, which this applies."""
    infrastructure = _INFRASTRUCTURE | {"machines": "DevMachine", "templates": "DevMachineTemplate"}
    clusters = [
        {
            "name": each.name,
            "namespace": NAMESPACE,
            "controlPlaneProvider": each.provider,
            "infrastructure": infrastructure,
        }
        for each in LABS
    ]
    with tempfile.TemporaryDirectory() as folder:
        config = Path(folder, "rollout.yaml")
        config.write_text(json.dumps(yaml.safe_load(SITE.read_text()) | {"clusters": clusters}))
        command = [sys.executable, "-m", "workflows", "export", "--site", str(config)]
        subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.DEVNULL)
        exported = Path(folder, "overlay/management/capi-rollout")
        kube.apply((exported / "gate-crd.yaml").read_text())
        kube.kubectl("wait", "--for=condition=Established", "crd/rolloutpermits.capi-rollout.github.io")
        files = [(exported / name).read_text() for name in ("gate-permits.yaml", "gate-policy.yaml")]
    return "\n---\n".join((*files, _NO_NEW_MACHINE))
