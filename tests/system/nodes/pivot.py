"""Make a test cluster of real nodes manage itself."""

from dataclasses import replace
from pathlib import Path

from ci.cluster.kind import pulled
from ci.cluster.kind.offline import releases
from ci.cluster.settings import pins
from tests.system.nodes.lab import Lab, execute


def move_into_itself(lab: Lab, folder: Path, *, leader_election: bool = False) -> None:
    """Install Argo and Cluster API in the cluster, and move its objects there. `folder` receives their releases."""
    target = lab.workload.kubeconfig
    config = str(releases.clusterctl_config(folder, leader_election=leader_election))
    providers = {name: pins()[pin] for name, pin in pulled.PROVIDERS.items() if "talos" not in name}
    talos = {name: pins()[pin] for name, pin in pulled.PROVIDERS.items() if "talos" in name}
    if not lab.workload("get", "namespace", "argo", "--ignore-not-found"):
        lab.workload("create", "namespace", "argo")
        replace(lab.workload, namespace="argo")("apply", "--server-side", "-f", str(releases.argo_manifest(folder)))
        execute(*pulled.init(providers, config), f"--kubeconfig={target}")
    # `move` requires the same providers on both sides, and the lab needs none for Talos.
    execute("clusterctl", "delete", f"--config={config}", "--bootstrap=talos", "--control-plane=talos")
    try:
        execute("clusterctl", "move", f"--config={config}", f"--namespace={lab.name}", f"--to-kubeconfig={target}")
    finally:
        execute(*pulled.init(talos, config))  # a later session would reject a management cluster without them
