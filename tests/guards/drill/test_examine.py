"""The first step of a drill on the simulator: its rows, and the values with which it has the hooks tried."""

import base64
import io
import json
from types import SimpleNamespace
from typing import Any

import pytest

from guards.checks.outcome import CheckOutcome, CheckState
from guards.core import outcomes
from guards.core.notifications.message import NotificationEvent
from guards.drill.examine import Drill, build_evaluators
from guards.drill.rows import DrillRow, parse_rows
from guards.exits import Exit
from guards.kube.errors import Forbidden, Unreachable
from guards.output.journal import Journal
from guards.probes.context import ProbeTools
from guards.simulator import Simulation
from tests.support.status.world import parameters, poller
from tests.support.storage.cloudnativepg import World, serve

WORKERS = "homelab-workers"


class Outputs(Journal):
    def __init__(self) -> None:
        super().__init__(io.StringIO())
        self.values: dict[str, str] = {}

    def write_outputs(self, values: Any) -> None:
        self.values |= values


@pytest.fixture
def cluster() -> Simulation:
    return Simulation(seed=3, cluster="homelab", workers={WORKERS: 2})


def drill(cluster: Any, checks: Any = None, receiver: Any = None, **given: str) -> tuple[dict[str, DrillRow], Any]:
    """Return the rows by item, and the values of each trial."""
    journal, own = Outputs(), parameters(**{"enforce": "true"} | given)
    assert Drill(cluster, cluster, own, ProbeTools(), checks or {}, receiver).run(journal).exit is Exit.DONE
    calls = json.loads(base64.b64decode(journal.values.get("call") or "e30="))
    return {row.item: row for row in parse_rows(journal.values["rows"])}, calls


def test_cluster_without_a_pending_change_passes_and_a_missing_receiver_is_not_tried(cluster: Simulation) -> None:
    rows, calls = drill(cluster)
    assert ({item: row.result for item, row in rows.items()}, calls) == (
        {"cluster": "good", "notification": "unknown"},
        {},
    )
    assert rows["cluster"].seen == "read default/homelab with 5 machines; gated"


@pytest.mark.parametrize("enforce", ["false", "true"])
def test_drill_needs_no_talos_configs(cluster: Simulation, enforce: str) -> None:
    for verb in ("get", "list", "watch"):
        cluster.revoked_permissions.add((verb, "talosconfigs"))
    rows, _ = drill(cluster, enforce=enforce)
    assert rows["cluster"].result == "good"


@pytest.mark.parametrize("probe", ["references", "images"])
def test_no_precondition_of_a_drill_reads_a_talos_config(cluster: Simulation, probe: str) -> None:
    with_right, _ = drill(cluster, preconditions=probe)
    for verb in ("get", "list", "watch"):
        cluster.revoked_permissions.add((verb, "talosconfigs"))
    assert drill(cluster, preconditions=probe)[0] == with_right


def test_drill_leaves_the_etcd_of_a_pending_control_plane_to_plan(cluster: Simulation) -> None:
    cluster.change_pool_spec(cluster.control_plane.name, version="v1.35.1")
    row = drill(cluster, preconditions="references")[0]["etcd version"]
    assert (row.result, row.next.split()[:2]) == ("unknown", ["capi-rollout", "plan"])


@pytest.mark.parametrize(("error", "command"), [(Forbidden, "kubectl apply -k"), (Unreachable, "capi-rollout doctor")])
def test_unreadable_cluster_fails_and_the_checks_are_still_evaluated(
    cluster: Simulation, monkeypatch: pytest.MonkeyPatch, error: type[Exception], command: str
) -> None:
    def fail(*_: object) -> None:
        raise error("no answer")

    monkeypatch.setattr("guards.drill.examine.Observer.poll", fail)
    rows, _ = drill(cluster, {"check a": lambda: CheckOutcome(CheckState.PASSING, "")})
    assert rows["cluster"].result == "bad"
    assert rows["cluster"].next.startswith(command)
    assert rows["check a"] == DrillRow("check a", "good", "passes")


@pytest.mark.parametrize(
    ("state", "seen", "said", "verb"),
    [
        (CheckState.FAILING, "red", "red", "doctor"),
        (CheckState.UNKNOWN, "refused", "cannot be evaluated from a pod: refused", "doctor"),
        (CheckState.UNKNOWN, "run capi-rollout connect", "cannot be evaluated", "connect"),
    ],
)
def test_check_that_does_not_pass_fails(
    cluster: Simulation, state: CheckState, seen: str, said: str, verb: str
) -> None:
    outcome = CheckOutcome(state, seen, needs_connect=verb == "connect")
    row = drill(cluster, {"check a": lambda: outcome})[0]["check a"]
    assert row.result == "bad"
    assert row.seen.startswith(said)
    assert row.next.split()[1] == verb


@pytest.mark.parametrize(
    ("status", "waive", "result", "said"),
    [
        ("FAILED", "", "bad", "and 2 more"),
        ("UNKNOWN", "", "bad", "cause 0"),
        ("SKIPPED", "", "unknown", "not checked: cause 0"),
        ("FAILED", "missing-template", "good", "waived"),
    ],
)
def test_precondition_is_evaluated_for_pools_that_are_up_to_date(
    cluster: Simulation, monkeypatch: pytest.MonkeyPatch, status: str, waive: str, result: str, said: str
) -> None:
    def probe(_: object, pool: Any) -> Any:
        own = range(7 if pool.name == WORKERS else 0)
        return [
            outcomes.PreconditionOutcome("missing-template", outcomes.Status[status], "p", "t", f"cause {n}")
            for n in own
        ]

    monkeypatch.setattr("guards.probes.references.check_references", probe)
    monkeypatch.setattr("guards.probes.successors.check_templates", lambda *_: ())
    row = drill(cluster, preconditions="references", waive=waive)[0]["precondition references"]
    assert row.result == result, row
    assert said in row.seen, row
    assert bool(row.next) == (result != "good"), row


@pytest.mark.parametrize(("why", "result"), [(None, "good"), ("ntfy answered 403", "bad")])
def test_one_test_notification_is_sent(cluster: Simulation, why: str | None, result: str) -> None:
    sent: list[Any] = []
    receiver = SimpleNamespace(form="ntfy", send=lambda message: sent.append(message.event) or why)
    row = drill(cluster, receiver=receiver)[0]["notification"]
    assert (row.result, row.seen, sent) == (result, why or "ntfy accepted a test message", [NotificationEvent.DRILL])


def test_each_hook_gets_a_machine_of_its_own_pool_which_is_its_own_successor(cluster: Simulation) -> None:
    own = {"beforeMachine": ["drain"], "afterMachine": ["confirm"]}
    _, calls = drill(cluster, hooks=json.dumps({"": {"afterRollout": ["tell"]}, f"workers/{WORKERS}": own}))
    before, after, last = (
        calls.pop(n) for n in ("before-machine-drain", "after-machine-confirm", "after-rollout-tell")
    )
    machine = next(each for each in poller(cluster).poll().machines if each.name == before["machine"])
    assert calls == {}
    assert WORKERS in machine.name
    assert before["pool"] == WORKERS
    assert before["node"] == machine.node_name
    assert (before["successor"], after["successor"], after["successor_node"]) == ("", machine.name, machine.node_name)
    assert (last["machine"], last["outcome"], before["outcome"]) == ("", "succeeded", "")
    assert {each["dry_run"] for each in (before, after, last)} == {"true"}
    assert "before-machine-drain" in after.values()


def test_hook_outside_the_scope_is_not_tried(cluster: Simulation) -> None:
    hooks = json.dumps({"control-plane": {"afterMachine": ["etcd"]}, "": {"afterMachine": ["all"]}})
    assert list(drill(cluster, hooks=hooks, scope="workers")[1]) == ["after-machine-all"]


@pytest.mark.parametrize(("stored", "items"), [(None, []), (b"not a kubeconfig", ["heartbeats"])])
def test_heartbeats_are_tried_only_if_the_cluster_is_connected(stored: Any, items: list[str]) -> None:
    assert list(build_evaluators(parameters(enforce="true"), None, lambda *_: stored)) == items  # type: ignore[arg-type]


@pytest.mark.parametrize(("all_volumes", "result"), [("true", "bad"), ("false", "good")])
def test_a_question_about_volumes_is_listed_once_and_fails_only_if_it_holds(cluster, monkeypatch, all_volumes, result):
    serve(World(), monkeypatch).claim("data", {"nfs": {"server": "nas.example.org"}})
    rows, _ = drill(cluster, preconditions="localVolumes", allVolumes=all_volumes)
    assert rows["precondition localVolumes"].result == result
    assert rows["precondition localVolumes"].seen.count('- {driver: "nfs", data: external}') == 1
