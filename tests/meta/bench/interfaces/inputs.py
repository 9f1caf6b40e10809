"""The files that the offline commands and the Python functions read, at any size."""

from pathlib import Path

import yaml

from tests.meta.bench.manifests import MACHINES, Files, manifest
from tests.meta.bench.table import ROOT
from tests.support.export.fleets import fleet
from tests.support.verify.trees import committed, flux, newer, written

VARIABLES = ", postBuild: {substituteFrom: [{kind: ConfigMap, name: values}]}"
RELEASE = """apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata: {name: NAME}
spec:
  chart: {spec: {chart: web, version: 1.0.0, sourceRef: {kind: HelmRepository, name: charts}}}
  values: {host: "NAME.${DOMAIN}", replicas: 2, resources: {requests: {cpu: 10m, memory: 64Mi}}}
"""
DEPLOYMENT = """apiVersion: apps/v1
kind: Deployment
metadata: {name: NAME}
spec: {template: {spec: {containers: [{name: web, image: "web:1.0.0", envFrom: [{configMapRef: {name: NAME}}]}]}}}
"""
HOOKS = """from hera.workflows import script

@script()
def greet(machine: str):
    print(machine)
"""


def repository(count: int) -> Files:
    """Return one cluster, and applications of five files under a Flux Kustomization each."""
    files = {"flux/values.yaml": manifest("values").replace("apps", "flux-system") + "data: {DOMAIN: example.org}\n"}
    for name in (f"a{number}" for number in range(count // 5)):
        files[f"flux/{name}.yaml"] = flux(name, f"./apps/{name}", VARIABLES)
        files[f"apps/{name}/kustomization.yaml"] = f"namespace: {name}\nresources: [release.yaml, web.yaml, map.yaml]\n"
        files[f"apps/{name}/release.yaml"] = RELEASE.replace("NAME", name)
        files[f"apps/{name}/web.yaml"] = DEPLOYMENT.replace("NAME", name)
        files[f"apps/{name}/map.yaml"] = manifest(name)
    return MACHINES | files


def write_inputs(folder: Path, clusters: int, machines: int, files: int) -> None:
    """Write a folder for each input: `example`, `fleet`, `hooked` and `repository`, and empty ones for new configs."""
    example = yaml.safe_load((ROOT / "rollout.yaml").read_text())
    example["clusters"][0]["workers"][0]["replicas"] = machines - 3
    many = fleet(clusters, spread=False, pools=True) | {"serviceAccounts": ["guards", "submitter"]}
    many["clusters"][-1]["trigger"] = False  # as `rollout` requires
    hooked = many | {"hooks": {"afterMachine": [{"name": "greet", "python": "hooks.py:greet"}]}}
    configs = {"example": example, "fleet": many, "hooked": hooked}
    written(folder, {f"{name}/rollout.yaml": yaml.safe_dump(config) for name, config in configs.items()})
    written(folder, {"hooked/hooks.py": HOOKS})
    for name in ("initialized", "installed"):
        (folder / name).mkdir()

    # The last commit changes a pool, a chart's version and a ConfigMap, for which every reference is looked up.
    tree = repository(files)
    change = newer("workers") | {"apps/a0/map.yaml": manifest("a0") + "data: {a: b}\n"}
    change["apps/a0/release.yaml"] = tree["apps/a0/release.yaml"].replace("1.0.0", "1.0.1")
    committed(written(committed(written(folder / "repository", tree)), change))
