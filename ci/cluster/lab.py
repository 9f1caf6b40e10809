"""Create and delete test workload clusters ("labs") with 3 control-plane and 3 worker machines in memory and no spare.

Several can coexist.
"""

import subprocess
from string import Template

from ci.cluster import kube
from ci.cluster.processes import say
from ci.cluster.settings import BIN, HERE, ClusterError, environment

KINDS = ("talos", "kubeadm")


def manifest(kind: str, name: str, namespace: str = "default") -> str:
    """Return the YAML of a test workload cluster: Cluster NAME, control plane NAME-cp and MachineDeployment
    NAME-workers.
    """
    return Template((HERE / "labs" / f"{kind}.yaml").read_text()).substitute(name=name, namespace=namespace)


def create(kind: str, name: str, namespace: str = "default") -> None:
    prepare(kind, name, namespace)
    kube.apply(manifest(kind, name, namespace))
    say(f"{kind} lab {namespace}/{name} applied; watch it: kubectl -n {namespace} get machines -w")


def prepare(kind: str, name: str, namespace: str) -> None:
    """Create the Namespace, and for Talos the CAs, because the in-memory backend accepts only RSA."""
    if namespace != "default":
        kube.apply(f"{{apiVersion: v1, kind: Namespace, metadata: {{name: {namespace}}}}}")
    if kind == "talos":
        command = [str(BIN / "talos-lab"), "secrets", "--cluster", name, "--namespace", namespace]
        done = subprocess.run(command, env=environment(), capture_output=True, text=True, check=False)
        if done.returncode:
            raise ClusterError(f"{' '.join(command)}: {done.stderr.strip()}; next: scripts/cluster status")


def delete(name: str, namespace: str = "default") -> None:
    """Delete a test workload cluster's Cluster object and wait. Owner references remove the rest.

    Do not delete the whole manifest: the DevCluster would go first, and the machines' finalizers would never be
    removed.
    """
    kube.kubectl("-n", namespace, "delete", "cluster", name, "--timeout=180s")
