"""`scripts/bench --fleet`: measure the export time and the gate's API server cost for 1,000 clusters."""

import re
import time
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import yaml

from tests.meta.bench.table import Row, python
from tests.support.export.fleets import fleet
from tests.system.cluster.support.large_site import Server, exported
from tests.system.cluster.support.private_api import private_api
from workflows.manifests.sizes import json_size
from workflows.site import Site

COUNTS, WRITES = (1, 100, 1000), 500
LAYOUTS = {False: "one namespace", True: "a namespace each"}
CPU, MEMORY = "process_cpu_seconds_total", "process_resident_memory_bytes"
ADMISSION = (
    "apiserver_admission_controller_admission_duration_seconds_sum"
    '{name="ValidatingAdmissionPolicy",operation="UPDATE",rejected="false",type="validate"}'
)


def export_time(spread: bool) -> Row:
    with TemporaryDirectory() as folder:
        site = Path(folder, "rollout.yaml")
        site.write_text(yaml.dump(fleet(COUNTS[-1], spread=spread, pools=True), Dumper=yaml.CSafeDumper))
        began = time.perf_counter()
        cpu = python("-m", "workflows", "export", "--site", str(site), times=1)
    took = f"{time.perf_counter() - began:.1f} s, {cpu:.1f} s of CPU"
    return Row(f"export of {COUNTS[-1]} clusters, {LAYOUTS[spread]}", took, "10 s")


def admission(spread: bool) -> Iterator[Row]:
    """Yield the gate's cost on one API server as the cluster count grows, using dry-run writes that
    the policy admits.
    """
    with TemporaryDirectory() as folder, private_api(Path(folder)) as kubeconfig:
        server = Server(kubeconfig)
        for count in COUNTS:
            site = Site.model_validate(fleet(count, spread=spread))
            objects = exported(site)
            server.store(objects)
            path = server.machine(site.clusters[-1])
            yield Row(f"{count} clusters, {LAYOUTS[spread]}: accepted", f"{len(objects)} objects")
            yield Row("  largest object", f"{max(map(json_size, objects)) / 1024:.0f} KiB", "256 KiB")
            yield from _writes(server, path)


def _writes(server: Server, path: str) -> Iterator[Row]:
    first, before = server.metrics(), server.metrics()
    for _ in range(WRITES):
        assert server.annotate(path, "bench").code == 200
    after = server.metrics()
    scrape = _value(before, CPU) - _value(first, CPU)
    admitted, cpu = (_value(after, name) - _value(before, name) for name in (ADMISSION, CPU))
    yield Row("  admission per Machine write", f"{admitted / WRITES * 1000:.2f} ms")
    yield Row("  CPU of the API server per write, in all", f"{(cpu - scrape) / WRITES * 1000:.1f} ms")
    yield Row("  memory of the API server", f"{_value(after, MEMORY) / 2**20:.0f} MiB")


def _value(metrics: str, series: str) -> float:
    """Return a series' value from Prometheus metrics text, or 0 if it has not been observed yet."""
    found = re.search(rf"^{re.escape(series)} (\S+)$", metrics, re.MULTILINE)
    return float(found[1]) if found else 0


if __name__ == "__main__":
    print(Row("", "measured", "target"))
    for layout in LAYOUTS:
        print(export_time(layout), flush=True)
    for layout in LAYOUTS:
        for row in admission(layout):
            print(row, flush=True)
