"""`scripts/bench --drill`: time a drill of six machines with two hooks. It only prints figures.

The drill runs under a workflow controller of its own, which has Argo's default requeue time.
"""

import json
import os
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from ci.cluster import argo, network, pods
from ci.cluster.settings import ARGO_NAMESPACE, KUBECONFIG
from tests.meta.bench.table import Row
from tests.system.cluster.gate.drilled import OPTED_IN
from tests.system.cluster.gate.lab import CP, WEB, Lab
from tests.system.cluster.gate.provision import provisioned
from tests.system.cluster.management import Management

INSTANCE, TIMES = "bench-drill", 3


@contextmanager
def own_controller(lab: Lab) -> Iterator[None]:
    (shared,) = (each for each in argo.settings() if each["kind"] == "ConfigMap")
    own = {
        "metadata": {"name": INSTANCE, "namespace": ARGO_NAMESPACE},
        "data": shared["data"] | {"instanceID": INSTANCE},
    }
    lab.management.apply(json.dumps(shared | own))
    command = (*argo.controller().argv, "--configmap", INSTANCE, "--namespaced", "--managed-namespace", lab.namespace)
    environment = lab.management.environment | {"LEADER_ELECTION_DISABLE": "true"}
    with subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as controller:
        try:
            yield
        finally:
            controller.kill()
            lab.management.kubectl("-n", ARGO_NAMESPACE, "delete", "configmap", INSTANCE)


def bench() -> Iterator[Row]:
    image, settings = pods.step_image(), {"argo": {"instanceID": INSTANCE}, "hooks": OPTED_IN}
    with network.inside(), TemporaryDirectory() as folder:
        management = Management(KUBECONFIG, Path(folder), image.reference, image.manifest, image.archive)
        with provisioned(management, Path(folder), {CP: 3, WEB: 3}, settings=settings) as lab, own_controller(lab):
            for _ in range(TIMES):
                began = time.monotonic()
                lab.cli("drill")
                yield Row("drill of six machines, two hooks called", f"{time.monotonic() - began:.0f} s", "120 s")
    yield Row("load average over 5 minutes", f"{os.getloadavg()[1]:.1f}")


if __name__ == "__main__":
    print(Row("", "measured", "target"))
    for row in bench():
        print(row, flush=True)
