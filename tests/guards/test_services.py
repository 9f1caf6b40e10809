"""Which clients a step gets."""

import threading
from unittest.mock import Mock, call

import pytest

from guards import services
from guards.core.heartbeats import HeartbeatStatus
from guards.kube.access import WORKFLOW
from guards.output.journal import Journal
from guards.parameters import Parameters
from guards.services import build_environment
from guards.shared.workload_access import KUBECONFIGS_SECRET
from tests.support.hooks.polls import hooks

RUN = {"workflowNamespace": "argo", "workflowName": "run", "workflowUid": "uid"}


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("step", "machine", "asks_etcd"),
    [
        ("preflight", "cp-2", True),
        ("control-plane", "cp-2", True),
        ("workers", "w-2", False),
        ("preflight", "", False),
        ("control-plane", "", True),
        ("workers", "", True),
        ("wait", "", True),
        ("report", "", False),
    ],
)
def test_only_the_steps_that_decide_on_a_control_plane_machine_can_ask_etcd(step, machine, asks_etcd):
    parameters = Parameters.model_validate({"clusterName": "homelab", "replaceMachine": machine})
    environment = build_environment(step, parameters, Mock(), Journal(), threading.Event())
    assert (environment.etcd is not None) is asks_etcd
    assert environment.talos is None


@pytest.mark.parametrize(
    ("step", "given", "watches"),
    [
        ("control-plane", RUN | hooks(), True),
        ("workers", RUN | hooks(), True),
        ("preflight", RUN | hooks(), False),
        ("workers", RUN, False),
        ("workers", hooks(), False),
    ],
)
def test_only_a_step_that_waits_for_hooks_watches_its_workflow(step, given, watches):
    client = Mock()
    build_environment(step, Parameters.model_validate({"clusterName": "homelab"} | given), client, Journal(), Mock())
    assert client.watch_object.call_args_list == ([call(WORKFLOW, "argo", "run")] if watches else [])


def test_inaccessible_secret_does_not_count_as_a_cluster_that_is_not_connected(tmp_path, monkeypatch):
    monkeypatch.setattr(services, "SECRETS_FOLDER", str(tmp_path))
    stop = threading.Event()
    stop.set()
    client = Mock()
    source = services._HeartbeatSource(Parameters.model_validate({"clusterName": "homelab"}), client, stop)
    assert source.read() is None
    (tmp_path / KUBECONFIGS_SECRET).symlink_to(KUBECONFIGS_SECRET)  # unlike a permission, a loop also stops root
    assert source.read().status_of("w-1") is HeartbeatStatus.AWAITED
