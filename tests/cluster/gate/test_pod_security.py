"""The trigger's pods in a namespace that enforces the `restricted` Pod Security Standard."""

import json

import pytest

from tests.cluster.gate.lab import CP, NewLab
from tests.cluster.management import Management, wait_for
from workflows import sensor
from workflows.site import JetStream, load

pytestmark = pytest.mark.cluster("capi")

RESTRICTED = "pod-security.kubernetes.io/enforce=restricted"


@pytest.mark.deep
def test_pods_of_the_trigger_are_admitted(management: Management, new_lab: NewLab) -> None:
    """The NATS images are not available, so the generated EventBus gets a pod that never starts."""
    lab = new_lab({CP: 1}, triggered=True)
    lab.kubectl("label", "namespace", lab.namespace, RESTRICTED)
    lab.kubectl("delete", "pods", "-l", "controller in (sensor-controller,eventsource-controller)")
    bus = sensor.event_bus(load(lab.site), JetStream(version="2.10.29", replicas=1))
    management.apply(json.dumps(bus | {"metadata": bus["metadata"] | {"name": "generated"}}))
    for label in ("sensor-name", "eventsource-name", "eventbus-name=generated"):
        assert wait_for(f"a pod with {label}", lambda label=label: management.list("pods", lab.namespace, label), 60)
    lab.kubectl("delete", "eventbus", "generated")
