"""Run the `talosctl` precondition on a simulated cluster."""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any, cast

from guards.core.outcomes import PreconditionOutcome
from guards.kube.access import Kind
from guards.kube.capi.observe import Observer
from guards.kube.ports import ManagementCluster, Object
from guards.parameters import Scope
from guards.probes.context import ProbeContext, ProbeTools
from guards.probes.talos_config import check_talos_config
from guards.simulator import Simulation
from tests.support.status.world import parameters


@dataclass
class Configured:
    """A wrapper of the simulated API that gives every pool the Talos bootstrap configuration `spec`."""

    simulation: Simulation
    spec: Object

    def __getattr__(self, name: str) -> Any:
        return getattr(self.simulation, name)

    def get(self, kind: Kind, namespace: str, name: str) -> Object:
        return self._edited(kind, self.simulation.get(kind, namespace, name))

    def list(self, kind: Kind, namespace: str, labels: str, read: Callable[[Object], Any]) -> Any:
        if kind.name == "MetalMachineTemplate":  # without a ServerClass; test_live_inputs.py has those
            return [read({"metadata": {"name": each.name}}) for each in self.simulation.records_of_kind(kind.name)]
        return self.simulation.list(kind, namespace, labels, lambda item: read(self._edited(kind, item)))

    def _edited(self, kind: Kind, item: Object) -> Object:
        changes = {
            "TalosControlPlane": {
                "controlPlaneConfig": {"controlplane": {"generateType": "controlplane", **self.spec}}
            },
            "TalosConfigTemplate": {"template": {"spec": {"generateType": "worker", **self.spec}}},
            "Cluster": {"clusterNetwork": {"pods": {"cidrBlocks": ["10.244.0.0/16", "fd00:10::/56"]}}},
        }
        return {**item, "spec": {**item["spec"], **changes.get(kind.name, {})}}


def context(program: Path | None, provider: str = "talos", **spec: Any) -> ProbeContext:
    simulation = Simulation(seed=3, cluster="homelab", workers={"homelab-workers": 1}, provider=provider)
    given = parameters(controlPlaneProvider=provider)
    observer = Observer(simulation, simulation, given)
    cluster = cast("ManagementCluster", Configured(simulation, {"talosVersion": "v1.11", **spec}))
    return ProbeContext(cluster, given, observer.poll(observer.polled_kinds), ProbeTools(talosctl=lambda: program))


def evaluated(found: ProbeContext, scope: Scope = Scope.WORKERS) -> list[PreconditionOutcome]:
    """Return the outcomes, without the warnings that most tests' contract differs from the simulator's versions."""
    pools = (pool for pool in found.snapshot.pools if pool.scope is scope)
    outcomes = [each for pool in pools for each in check_talos_config(found, pool)]
    return [each for each in outcomes if "fine where" not in each.message and "changes from" not in each.message]


def script(folder: Path, body: str) -> Path:
    program = folder / "talosctl"
    program.write_text(f"#!/bin/sh\n{body}\n")
    program.chmod(0o755)
    return program
