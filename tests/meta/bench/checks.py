"""The peak memory of a step that evaluates health checks while it polls."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing

from guards.shared.check_specs import Check, ObjectCheck, PrometheusCheck, encode_checks
from tests.meta.bench.stand_ins.homelab import homelab
from tests.meta.bench.stand_ins.management import Management
from tests.meta.bench.table import ROOT, Row, Sizes
from tests.support.api.faulty import Faulty, reply

REMEDIATION = ("guards.runner.remediator", "guards.talos.client")
HEALTHY = "object.status.robustness == 'healthy' && object.status.conditions.all(c, c.status == 'True')"


def volume(number: int) -> dict:
    """Return a Volume object with about 6 kB of small fields, which is the most expensive shape for memory."""
    fields = {f"f:someField{key}": {} for key in range(150)}
    head = {"name": f"pvc-{number}", "namespace": "default", "managedFields": [{"fieldsV1": fields}]}
    status = {"robustness": "healthy", "conditions": [{"type": f"Type{key}", "status": "True"} for key in range(10)]}
    spec = {f"setting{key}": f"value-{number}" for key in range(90)}
    return {"apiVersion": "example.org/v1", "kind": "Volume", "metadata": head, "spec": spec, "status": status}


def checks(sizes: Sizes) -> Iterator[Row]:
    volumes = {"example.org/v1/volumes": [volume(number) for number in range(sizes.machines // 5)]}
    series = [{"metric": {"volume": f"pvc-{number}"}, "value": [1, "1"]} for number in range(sizes.machines // 5)]
    for machines, modules in (
        (max(10, sizes.machines // 5), REMEDIATION),
        (sizes.machines, ()),
        (sizes.machines, REMEDIATION),
    ):
        with closing(Management(homelab(machines) | volumes)) as server, closing(Faulty()) as prometheus:
            prometheus.script = [reply(200, {"status": "success", "data": {"resultType": "vector", "result": series}})]
            sources = [ObjectCheck("example.org/v1", "Volume", "volumes", HEALTHY)] * 3
            sources.append(PrometheusCheck(prometheus.url, "healthy"))
            text = encode_checks(Check(f"check-{number}", 0, source) for number, source in enumerate(sources))
            command = [sys.executable, "-m", "tests.meta.bench.checking", server.url, text, str(sizes.times), *modules]
            found = json.loads(subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, check=True).stdout)
        what = f"peak memory with 4 checks, {machines} Machines" + (", remediation" if modules else "")
        yield Row(what, f"{found:.0f} MiB", "96 MiB")
