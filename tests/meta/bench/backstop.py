"""`scripts/bench --backstop`: an idle pass of the exported step, as a process of its own, over a fleet."""

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory

from guards.shared.naming import permit_name
from tests.meta.bench.stand_ins.homelab import BULK, homelab
from tests.meta.bench.stand_ins.management import Namespaced
from tests.meta.bench.table import ROOT, Row, Sizes
from tests.support.cli.fakeapi import kubeconfig
from tests.support.export.fleets import METAL
from tests.support.kube import wire
from tests.support.kube.served import CAPI, Objects
from workflows import template
from workflows.manifests import settings
from workflows.manifests.backstop import workflow_template
from workflows.site import Site

MACHINES = 10
STEP = """
import sys, threading, time
import guards.kube.api.kubeconfig, guards.runner.backstop.expiries
from guards.output.journal import Journal
from guards.start import start
from tests.meta.bench.poll import peak
began = time.process_time()
start(sys.argv[1:], Journal(), threading.Event())
print(time.process_time() - began, peak())
"""


def backstop(sizes: Sizes) -> Iterator[Row]:
    for spread in (False, True):
        times = []
        for count in sizes.clusters:
            seconds, memory, requests = idle_pass(count, spread=spread)
            times.append(seconds)
            what = f"idle pass over {count} clusters, {'a namespace each' if spread else 'one namespace'}"
            yield Row(what, f"{seconds:.2f} s, {memory:.0f} MiB, {requests} requests", "256 MiB")
        few, many = sizes.clusters
        yield Row("  ratio of the times", f"{times[1] / times[0]:.1f} times", f"{1.2 * many / few:.0f} times")


def idle_pass(count: int, *, spread: bool) -> tuple[float, float, int]:
    """Return the CPU seconds after the imports, the peak MiB and the requests. A first pass creates the Leases."""
    clusters = []
    for number in range(count):
        cluster = {"name": f"c{number}", "namespace": f"n{number * spread}", "infrastructure": METAL}
        clusters.append(cluster | {"parameters": {"workersTimeout": f"{60 + number}m"}})
    config = {"image": {"tag": "1"}, "enforce": True, "preconditions": {"references": True}, "soak": "10m"}
    site = Site.model_validate(config | {"backstop": "continue", "clusters": clusters})
    step, _ = workflow_template(site)["spec"]["templates"]
    with closing(Namespaced(objects_of(site))) as server, TemporaryDirectory() as folder:
        inputs, config_file = Path(folder, "inputs.json"), kubeconfig(Path(folder, "config"), server.url)
        inputs.write_text(json.dumps(step["inputs"]["parameters"]).replace("{{workflow.namespace}}", "argo"))
        command = [sys.executable, "-c", STEP, "backstop", inputs, "--kubeconfig", config_file]
        for _ in range(2):
            server.seen.clear()
            *log, result, figures = subprocess.check_output(command, cwd=ROOT, text=True).splitlines()
        assert " ok: " in result, result
        assert sum(line.endswith("has nothing to do") for line in log) == count, result
        writes = [request.path for request in server.seen if request.method != "GET" and "review" not in request.path]
        assert not writes, writes[0]
        seconds, memory = map(float, figures.split())
        return seconds, memory, len(server.seen)


def objects_of(site: Site) -> Objects:
    objects: Objects = {
        "argoproj.io/v1alpha1/workflowtemplates": [template.build(site)],
        "/v1/configmaps": settings.config_maps(site),
    }
    one = json.dumps(one_cluster())
    for cluster in site.clusters:
        renamed = one.replace("homelab", cluster.name).replace('"default"', f'"{cluster.namespace}"')
        renamed = re.sub(r"\b(cp|w|set|md)-(?=\d)", rf"\1-{cluster.name}-", renamed)
        for path, items in json.loads(renamed).items():
            objects.setdefault(path, []).extend(items)
    return objects


def one_cluster() -> Objects:
    objects = homelab(MACHINES)
    (control_plane,) = objects["controlplane.cluster.x-k8s.io/v1alpha3/taloscontrolplanes"]
    applied = {"manager": "git", "operation": "Apply", "time": wire.CREATED, "fieldsV1": {"f:spec": {}}}
    control_plane["metadata"]["managedFields"] = [applied, *BULK]
    for version, kind, names in (
        (f"{CAPI}/v1beta2", "MachineHealthCheck", ["homelab-cp", "homelab-workers"]),
        ("capi-rollout.github.io/v1alpha1", "RolloutPermit", [permit_name("homelab")]),
    ):
        head = {"apiVersion": version, "kind": kind, "spec": {"clusterName": "homelab"}}
        items = [head | {"metadata": wire.metadata(kind, name, managedFields=BULK)} for name in names]
        objects[f"{version}/{kind.lower()}s"] = items
    return objects


if __name__ == "__main__":
    for row in backstop(Sizes()):
        print(row, flush=True)
