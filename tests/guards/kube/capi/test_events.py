"""The Kubernetes Events (events.k8s.io/v1) created for remediation actions, long waits and the end of a run."""

import io
from datetime import UTC, datetime
from typing import Any
from unittest.mock import Mock

import pytest

from guards.core.lease_state import Action, ActionState, RemediationRecord
from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.access import CLUSTER, EVENT
from guards.kube.capi.events import emit_end_event, emit_remediation_event
from guards.kube.capi.observe import Observer
from guards.kube.errors import Forbidden
from guards.output.journal import Journal
from guards.parameters import Parameters, Scope
from guards.runner.loop import supervise
from guards.runner.poller import Poller
from guards.runner.session import NoOpLeaseSession
from guards.simulator import Simulation
from guards.simulator.rehearsals.scenarios import SCENARIOS
from guards.simulator.stored import StoredObject

AT = datetime(2026, 1, 1, 12, 0, 0, 250_000, tzinfo=UTC)
PARAMETERS = Parameters(
    cluster_name="homelab", cluster_namespace="fleet", workflow_name="roll-1", workflow_namespace="argo"
)


def announced(act: RemediationRecord, parameters: Parameters = PARAMETERS, **more: Any) -> list[dict[str, Any]]:
    """Return the Events created for the remediation action, and assert that they are in the Cluster's namespace."""
    cluster = Mock(**{"served_version.return_value": "v1beta2", **more})
    snapshot = Mock(**{"cluster.uid": "uid-homelab"})
    snapshot.cluster.name = "homelab"
    emit_remediation_event(cluster, Mock(**{"now.return_value": AT}), parameters, snapshot, act)
    assert [call.args[:2] for call in cluster.create.call_args_list] == [(EVENT, "fleet")] * 2
    return [call.args[2] for call in cluster.create.call_args_list]


def regarding(kind: str, name: str) -> dict[str, str]:
    where = {"apiVersion": "cluster.x-k8s.io/v1beta2", "namespace": "fleet"}
    return {**where, "kind": kind, "name": name, "uid": f"uid-{name}"}


@pytest.mark.parametrize(("action", "verb"), [(Action.REBOOT, "Reboot"), (Action.DELETE, "Delete")])
def test_remediation_creates_events_on_machine_and_cluster(action: Action, verb: str) -> None:
    act = RemediationRecord(action, "w-1", "uid-w-1", AT, "run", "pool", 1, ActionState.SENT, evidence="silent")
    common = {
        "apiVersion": "events.k8s.io/v1",
        "kind": "Event",
        "eventTime": "2026-01-01T12:00:00.250000Z",
        "reportingController": "capi-rollout",
        "reportingInstance": "argo/roll-1",
        "action": verb,
        "reason": f"Remediation{verb}",
        "type": "Warning",
        "note": f"{action} of w-1 at 2026-01-01 12:00:00 UTC (sent): silent",
    }
    assert announced(act) == [
        {
            **common,
            "metadata": {"name": f"capi-rollout-{action}-uid-w-1-{about['kind'].lower()}", "namespace": "fleet"},
            "regarding": about,
        }
        for about in (regarding("Machine", "w-1"), regarding("Cluster", "homelab"))
    ]


def test_overlong_fields_of_a_kubernetes_event_are_truncated() -> None:
    act = RemediationRecord(
        Action.REBOOT, "w-1", "0123456789", AT, "run", "pool", 1, ActionState.SENT, evidence="é" * 2_000
    )
    long = PARAMETERS.model_copy(update={"workflow_name": "r" * 200})
    first, second = announced(act, long, **{"create.side_effect": Forbidden("no")})
    assert first["metadata"]["name"] == "capi-rollout-reboot-01234567-machine"
    assert 1_022 <= len(second["note"].encode()) <= 1_024
    assert second["reportingInstance"] == f"argo/{'r' * 123}", "128 characters"


@pytest.mark.parametrize(
    ("result", "reason", "kind", "note"),
    [
        (Result(Exit.DONE, "workers: all 3 are up to date"), "RolloutDone", "Normal", "workers: all 3 are up to date"),
        (
            Result(Exit.REFUSED, "w-1 and w-2 are down [G2]"),
            "RolloutEnded",
            "Warning",
            "exit 3: w-1 and w-2 are down [G2]",
        ),
    ],
)
def test_end_of_run_creates_one_event_with_status_message(result: Result, reason: str, kind: str, note: str) -> None:
    world = Simulation(cluster="homelab")
    own = Parameters(cluster_name="homelab", workflow_name="roll-1", workflow_namespace="argo", workflow_uid="uid-1")
    for _ in range(2):  # the pod was lost, and its replacement reports the end again
        emit_end_event(world, world, own, result)
    (record,) = world.records_of_kind("Event")
    assert isinstance(record, StoredObject)
    event = record.body
    assert (event["action"], event["reason"], event["type"], event["note"]) == ("Watch", reason, kind, note)
    assert event["regarding"]["uid"] == world.get(CLUSTER, "default", "homelab")["metadata"]["uid"]


def test_missing_cluster_gets_no_event_and_raises_no_error() -> None:
    world = Simulation(cluster="homelab")
    emit_end_event(world, world, Parameters(cluster_name="another"), Result(Exit.BUG, "gone"))
    assert world.records_of_kind("Event") == []


@pytest.mark.thorough
@pytest.mark.parametrize(("uid", "events"), [("uid-1", 1), ("", 0)], ids=["in a pod", "on a laptop"])
def test_stalled_run_in_an_argo_workflow_creates_one_kubernetes_event(uid: str, events: int) -> None:
    world, log = Simulation(cluster="homelab", workers={"homelab-workers": 3}), io.StringIO()
    SCENARIOS["stuck-drain"].prepare(world)
    own = Parameters(cluster_name="homelab", workflow_name="roll-1", workflow_namespace="argo", workflow_uid=uid)
    poller = Poller(Observer(world, world, own), world, Journal(log))
    assert supervise(poller, poller.poll(), NoOpLeaseSession(Scope.WORKERS)).exit is Exit.TIMED_OUT
    told = [record.body for record in world.records_of_kind("Event") if isinstance(record, StoredObject)]
    assert [(event["reason"], event["regarding"]["kind"]) for event in told] == [("RolloutWaits", "Cluster")] * events
    assert all(event["action"] == "Watch" for event in told)
    cause = "homelab-workers-1: DrainingNode: Drain not completed yet"
    assert cause in log.getvalue()
    assert all(cause in event["note"] for event in told)
