"""Which clients a step gets."""

import threading
from unittest.mock import Mock

import pytest

from guards.output.journal import Journal
from guards.parameters import Parameters
from guards.services import build_environment


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("step", "machine", "asks_etcd"),
    [
        ("preflight", "cp-2", True),
        ("control-plane", "cp-2", True),
        ("workers", "w-2", False),
        ("control-plane", "", False),
    ],
)
def test_only_a_run_that_replaces_a_named_machine_can_ask_etcd(step, machine, asks_etcd):
    parameters = Parameters.model_validate({"clusterName": "homelab", "replaceMachine": machine})
    environment = build_environment(step, parameters, Mock(), Journal(), threading.Event())
    assert (environment.etcd is not None) is asks_etcd
    assert environment.talos is None
