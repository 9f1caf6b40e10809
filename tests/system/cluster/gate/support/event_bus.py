"""A private EventBus per test cluster: all exports use the same Sensor name, so a shared NATS would mix events."""

import json
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from ci.cluster import lifecycle
from ci.cluster.events import Nats
from ci.cluster.settings import KUBECONFIG
from tests.system.cluster.support.management import TALOS_LAB, Management, wait_for, wait_for_lab
from tests.system.cluster.support.trigger import bus


def start_argo_events(management: Management) -> None:
    """Install the Argo Events CRDs and start its controller, unless they are there already."""
    if management.kubeconfig != KUBECONFIG:
        pytest.skip("needs the Argo Events controller that `scripts/cluster up events` starts")
    lifecycle.up("events", TALOS_LAB)


@contextmanager
def event_bus(management: Management, namespace: str, folder: Path) -> Iterator[None]:
    """Connect the namespace's exported EventSource and Sensor to a new NATS server, which triggers a first run."""
    with private_bus(management, namespace, folder) as nats:
        connect_trigger(management, namespace, nats)
        yield


@contextmanager
def private_bus(management: Management, namespace: str, folder: Path) -> Iterator[Nats]:
    """Run a new NATS server as the EventBus `default` of the namespace."""
    nats = Nats(namespace, *_free_ports())
    program = nats.program()
    # Not started as a process of the cluster: if a killed test left its record behind, `up` would recreate the cluster.
    with subprocess.Popen([*program.argv, "--store_dir", folder, "--log", folder / "nats.log"]) as server:
        try:
            wait_for_lab("the NATS server", program.ready)
            management.apply(json.dumps(nats.event_bus(namespace)))
            yield nats
        finally:
            server.terminate()
            management.kubectl("-n", namespace, "delete", "sensors,eventsources", "--all", "--wait=false")


def connect_trigger(management: Management, namespace: str, nats: Nats) -> None:
    """Wait until the Sensor listens, and have the EventSource trigger a run for each control plane that had none."""
    wait_for("the Sensor's subscription", lambda: bus(nats.monitor)[1] >= 1)
    # Events from before the subscription are lost. A restarted EventSource publishes them again.
    management.kubectl("-n", namespace, "delete", "pods", "-l", "eventsource-name=capi-rollout")


def _free_ports() -> tuple[int, int]:
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as other:
        return one.getsockname()[1], other.getsockname()[1]
