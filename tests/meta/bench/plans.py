"""The time and memory of `plan --git` on a large repository.

`python -m tests.meta.bench.plans CHECKOUT` measures another checkout on the same trees.
"""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.meta.bench.manifests import MACHINES, Files, manifest
from tests.meta.bench.table import ROOT, Row, Sizes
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


def plans(sizes: Sizes, checkout: Path = ROOT) -> Iterator[Row]:
    """The commit changes a pool, a chart's version and a ConfigMap, for which every reference is looked up."""
    for count in (sizes.planned // 10, sizes.planned):
        files = repository(count)
        change = newer("workers") | {"apps/a0/map.yaml": manifest("a0") + "data: {a: b}\n"}
        change["apps/a0/release.yaml"] = files["apps/a0/release.yaml"].replace("1.0.0", "1.0.1")
        with TemporaryDirectory() as folder:
            committed(written(committed(written(Path(folder), files)), change))
            seconds, peak = min(_measured(folder, checkout) for _ in range(min(sizes.times, 3)))
        yield Row(f"plan --git, {count} files", f"{seconds:.1f} s, {peak:.0f} MB")


def _measured(folder: str, checkout: Path) -> tuple[float, float]:
    """Return the CPU seconds, including git's, and the peak resident memory."""
    command = [sys.executable, "-P", "-m", "workflows", "plan", "--git", "HEAD~..HEAD"]
    environment = os.environ | {"PYTHONPATH": str(checkout), "CAPI_ROLLOUT_TALOSCTL": "off"}
    quiet = subprocess.DEVNULL
    with subprocess.Popen(command, cwd=folder, env=environment, stdout=quiet, stderr=quiet) as process:
        _, status, used = os.wait4(process.pid, 0)
    assert status == 0, f"plan ended with status {status}"
    return used.ru_utime + used.ru_stime, used.ru_maxrss * (1 if sys.platform == "darwin" else 1024) / 1e6


if __name__ == "__main__":
    for row in plans(Sizes(), *map(Path, sys.argv[1:])):
        print(row, flush=True)
