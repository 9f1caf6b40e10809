"""A ClusterClass, and a Cluster with a managed topology."""

BOOTSTRAP, METAL = "bootstrap.cluster.x-k8s.io/v1beta1", "infrastructure.cluster.x-k8s.io/v1beta1"


def item(version: str, kind: str, name: str, spec: str = "{}") -> str:
    head = f"---\napiVersion: {version}\nkind: {kind}\nmetadata: {{name: {name}, namespace: default}}\n"
    return f"{head}spec: {spec}\n"


def config(name: str, talos: str) -> str:
    return item(BOOTSTRAP, "TalosConfigTemplate", name, f"{{template: {{spec: {{talosVersion: {talos}}}}}}}")


CLASS = f"""\
---
apiVersion: cluster.x-k8s.io/v1beta2
kind: ClusterClass
metadata: {{name: metal, namespace: default}}
spec:
  infrastructure:
    templateRef: {{apiVersion: {METAL}, kind: MetalClusterTemplate, name: cluster}}
  controlPlane:
    templateRef: {{apiVersion: controlplane.cluster.x-k8s.io/v1beta1, kind: TalosControlPlaneTemplate, name: cp}}
    machineInfrastructure:
      templateRef: {{apiVersion: {METAL}, kind: MetalMachineTemplate, name: machines}}
  workers:
    machineDeployments:
    - class: small
      bootstrap:
        templateRef: {{apiVersion: {BOOTSTRAP}, kind: TalosConfigTemplate, name: config}}
      infrastructure:
        templateRef: {{apiVersion: {METAL}, kind: MetalMachineTemplate, name: machines}}
      rollout: {{strategy: {{rollingUpdate: {{maxSurge: 0, maxUnavailable: 1}}}}}}
"""
"""A v1beta2 ClusterClass manifest that tests modify by string replacement."""
OLD_CLASS = f"""\
---
apiVersion: cluster.x-k8s.io/v1beta1
kind: ClusterClass
metadata: {{name: metal, namespace: default}}
spec:
  controlPlane:
    ref: {{apiVersion: controlplane.cluster.x-k8s.io/v1beta1, kind: TalosControlPlaneTemplate, name: cp}}
  workers:
    machineDeployments:
    - class: small
      template:
        bootstrap:
          ref: {{apiVersion: {BOOTSTRAP}, kind: TalosConfigTemplate, name: config}}
        infrastructure:
          ref: {{apiVersion: {METAL}, kind: MetalMachineTemplate, name: machines}}
      strategy: {{rollingUpdate: {{maxSurge: 0, maxUnavailable: 1}}}}
"""
CLUSTER = """\
---
apiVersion: cluster.x-k8s.io/v1beta2
kind: Cluster
metadata: {name: lab, namespace: default}
spec:
  topology:
    classRef: {name: metal}
    version: v1.36.1
    controlPlane:
      replicas: 3
    workers:
      machineDeployments:
      - name: one
        class: small
      - name: two
        class: small
"""
CONTROL_PLANE = item(
    "controlplane.cluster.x-k8s.io/v1beta1",
    "TalosControlPlaneTemplate",
    "cp",
    "\n  template:\n    spec:\n      rolloutStrategy: {rollingUpdate: {maxSurge: 0}}\n"
    "      controlPlaneConfig:\n        controlplane:\n          talosVersion: v1.13",
)
TEMPLATES = {
    "cluster": item(METAL, "MetalClusterTemplate", "cluster"),
    "cp": CONTROL_PLANE,
    "config": config("config", "v1.13"),
    "machines": item(METAL, "MetalMachineTemplate", "machines", "{template: {spec: {disk: sda}}}"),
}
TREE = {"lab.yaml": CLUSTER, "class.yaml": CLASS, **{f"{name}.yaml": text for name, text in TEMPLATES.items()}}


def changed(file: str, old: str, new: str) -> dict[str, str]:
    assert old in TREE[file]
    return {file: TREE[file].replace(old, new)}


def inline(talos: str) -> dict[str, str]:
    """Return the ClusterClass with its pool's bootstrap template inside it."""
    kind = f"apiVersion: {BOOTSTRAP}, kind: TalosConfigTemplate"
    template = f"template: {{{kind}, spec: {{template: {{spec: {{talosVersion: {talos}}}}}}}}}"
    return changed("class.yaml", f"templateRef: {{{kind}, name: config}}", template)
