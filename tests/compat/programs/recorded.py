"""Run preflight on a recorded cluster with different parameters, without contacting a server.

The `# %%` cells work in VS Code, PyCharm and Jupytext. The sample comes from the tests. To record your own:

    kubectl get -n default -o json clusters.cluster.x-k8s.io,machines.cluster.x-k8s.io,machinesets.cluster.x-k8s.io,\
machinedeployments.cluster.x-k8s.io,taloscontrolplanes,talosconfigs,metalmachines > recorded.json
"""

# %%
import json
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

from guards.core.verdict import Result
from guards.kube.access import Kind, infrastructure_kind
from guards.kube.errors import NotFound
from guards.parameters import Parameters
from guards.steps import Environment, run_step

Object = dict[str, Any]


@dataclass
class Recorded:
    """The parts of the cluster and clock ports (guards.kube.ports) that preflight uses, over kubectl's output."""

    items: list[Object]
    at: datetime
    """When they were recorded: ages are counted from here."""

    def served_version(self, kind: Kind) -> str:
        found = [each["apiVersion"].split("/")[1] for each in self._all(kind)]
        return (found or kind.versions)[0]

    def discovered(self, group: str, name: str) -> Kind:
        return infrastructure_kind(name, group, self.served_version(infrastructure_kind(name, group, "v1beta2")))

    def get(self, kind: Kind, namespace: str, name: str) -> Object:
        for each in self._all(kind):
            if each["metadata"]["name"] == name:
                return each
        raise NotFound(f"{kind} {namespace}/{name} was not recorded")

    def list(self, kind: Kind, namespace: str, labels: str, read: Callable[[Object], Any]) -> "list[Any]":
        wanted = dict(term.split("=", 1) for term in labels.split(",") if term).items()
        return [read(each) for each in self._all(kind) if wanted <= each["metadata"].get("labels", {}).items()]

    def allowed(self, *_: str, **__: str) -> bool:
        return True

    def went_back(self) -> str:
        return ""

    def now(self) -> datetime:
        return self.at

    def server_ahead(self) -> timedelta:
        return timedelta(0)

    def boot(self) -> None:
        return None

    def wait(self, seconds: float) -> frozenset[Kind]:
        self.at += timedelta(seconds=seconds)
        return frozenset()

    def _all(self, kind: Kind) -> Iterable[Object]:
        meant = (kind.group, kind.name)
        return (each for each in self.items if (each["apiVersion"].split("/")[0], each["kind"]) == meant)


def sample(moment: str) -> Recorded:
    """For your own file: `Recorded(json.loads(Path("recorded.json").read_text())["items"], datetime.now(UTC))`."""
    recording = json.loads(Path("tests/guards/kube/recorded/talos.json").read_text())
    seen = recording["moments"][moment]
    paths = {path: keys for path, keys in seen["seen"].items() if "/v1beta1/" not in path}
    items = [recording["objects"][path][key] for path, keys in paths.items() for key in keys]
    return Recorded(items, datetime.fromisoformat(seen["at"]))


def preflight(cluster: Recorded, **parameters: str) -> Result:
    asked = Parameters.model_validate({"clusterName": "homelab", **parameters})
    return run_step("preflight", Environment(cluster, cluster), asked)


# %% While a control-plane machine is being deleted
preflight(sample("control-plane-deleting"))

# %% The same moment, for the workers only
preflight(sample("control-plane-deleting"), scope="workers")

# %% After the rollout
preflight(sample("control-plane-rolled"))
