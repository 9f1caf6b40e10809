"""Run talos-lab on the kind node, to simulate Talos machines as in the process-based test cluster."""

import json
from string import Template

from ci.cluster import kube, network
from ci.cluster.kind import docker
from ci.cluster.lifecycle import build
from ci.cluster.settings import BIN, HERE, TALOS_SUBNET


def up(flags: tuple[str, ...]) -> None:
    """Deploy talos-lab (the Talos API simulator) on the kind node, restarting it if its binary or flags changed.

    Also add the route to the simulated machines, which a node restart drops.
    """
    build("lab")
    image = f"localhost/talos-lab:{(BIN / '.stamps/lab').read_text()}"
    docker.load_program(image, BIN / "talos-lab")
    docker.shows("docker", "exec", docker.NODE, "ip", "route", "replace", *network.TALOS_ROUTE)
    arguments = json.dumps(["serve", "--subnet", TALOS_SUBNET, *flags])
    kube.apply(Template((HERE / "kind/talos-lab.yaml").read_text()).substitute(image=image, arguments=arguments))
    kube.kubectl("-n", "talos-lab", "rollout", "status", "deployment/talos-lab", "--timeout=120s")
