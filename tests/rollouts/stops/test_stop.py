"""A stop is recorded, ends the queued runs, and is called a stop by every command."""

import json
from datetime import timedelta
from types import SimpleNamespace

import pytest

from guards.core.notifications.message import result_message
from guards.core.replacements import Cause, Departure, Replacement
from guards.core.request_record import Ending
from guards.core.undone import describe_unfinished_steps
from guards.kube.access import LEASE
from guards.kube.errors import Forbidden
from guards.shared.naming import BACKSTOP_SUBMITTER
from guards.shared.storage import Disks, StorageEntry, StorageKind, encode_storage
from tests.rollouts.stops.scenes import AFTER_MACHINE, WithHooks, in_the_first_machine
from tests.support.gate.builders import NOON
from tests.support.hooks.argo import AFTER
from tests.support.status.world import node, parameters
from workflows.status.stop import wait_until_stop_is_past

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]
SUPERSEDED = ("Succeeded", node("preflight", "Succeeded", decision="superseded"), node("report", "Succeeded"))


def end_with(lab: WithHooks, message: str, shutdown: str = "") -> None:
    """Fail the running nodes. Argo gives them no exit code after a shutdown, or if their pod is gone."""
    run = lab.last
    run.stopped = True
    lab.find("Workflow", run.name).body["spec"]["shutdown"] = shutdown
    for step in run.nodes.values():
        if step["phase"] == "Running":
            step |= {"phase": "Failed" if shutdown else "Error", "message": message}
    if shutdown != "Terminate":
        run.path = f"{run.name}.onExit"
        run.report = run.step("report")
    run.publish("Failed")


def shut_down(lab: WithHooks, strategy: str) -> None:
    if strategy == "Delete":
        lab.last.stopped = True
        lab.drop_workflow(lab.last.name)
    else:
        end_with(lab, f"workflow shutdown with strategy:  {strategy}", strategy)


@pytest.mark.parametrize("command", ["stop", AFTER_MACHINE])
def test_record_comes_first_then_the_queued_runs_then_the_active_one(command):
    lab = in_the_first_machine()
    lab.add_run("triggered", tcpGeneration="1")
    lab.add_run("continued", by=BACKSTOP_SUBMITTER)
    lab.add_run("manual", by="alice", tcpGeneration="1")
    client, written = lab.client, []
    update = client.update
    client.update = lambda *request: written.append(request[2]["metadata"]["name"]) or update(*request)
    text = lab.cli(command, client).text
    assert (written[0], set(written[1:-1]), written[-1]) == (
        "capi-rollout-homelab",
        {"triggered", "continued", "manual"},
        "run-1",
    )
    assert [lab.shutdown_of(name) for name in ("triggered", "continued", "manual")] == ["Terminate"] * 3
    assert "manual was removed from the queue" in text
    assert lab.request_record.run_ending is Ending.STOPPED
    rows = {line.split()[0]: line for line in lab.cli("runs").stdout.splitlines()}
    for name, starter in {"triggered": "a change", "continued": "the backstop", "manual": "alice"}.items():
        assert starter in rows[name]


def test_run_that_was_stopped_in_the_queue_is_no_success_and_does_not_hide_the_active_one():
    lab = in_the_first_machine()
    shut_down(lab, "Stop")
    # As Argo 3.7.18 leaves it: Succeeded, with a failed node for a pod that it has never created.
    lab.add_run("queued", "Succeeded", node("preflight", "Failed", "workflow shutdown with strategy: Terminate"))
    lab.find("Workflow", "queued").body["spec"]["shutdown"] = "Terminate"
    for verb in ("status", "report"):
        text = lab.cli(verb).text
        assert ("run run-1" in text, "run queued" in text) == (True, False), text
    assert "stopped with exit code 1" in (text := lab.cli("report queued").text)
    assert "the run was stopped in the queue, before it began" in text


def test_run_is_stopped_even_if_the_lease_may_not_be_written():
    lab = in_the_first_machine()
    client = lab.client
    update = client.update

    def all_but_the_lease(kind, *rest):
        if kind == LEASE:
            raise Forbidden("leases is forbidden")
        return update(kind, *rest)

    client.update = all_but_the_lease
    output = lab.cli("stop", client)
    assert (output.exit, lab.shutdown_of("run-1"), "leases is forbidden" in output.text) == (0, "Stop", True)


def test_stop_and_explain_offer_the_same_run():
    lab = in_the_first_machine()
    command = "capi-rollout submit --cluster homelab --scope workers --watch"
    assert command in lab.cli("stop").text
    lab.stop_run()
    assert command in lab.cli("explain").text


def test_lost_pod_is_no_stop_until_a_person_says_so():
    lab = in_the_first_machine()
    end_with(lab, "pod deleted")
    assert [verb for verb in ("status", "explain", "runs", "report") if "stopped" in lab.cli(verb).text] == []
    lab.commit("cp")
    assert lab.cli("stop").exit == 0
    assert (lab.request_record.run_ending, lab.request_record.handled_generation) == (
        Ending.STOPPED,
        lab.control_plane.generation,
    )


@pytest.mark.parametrize("strategy", ["Stop", "Terminate", "Delete"])
def test_every_command_calls_it_a_stop(strategy):
    lab = in_the_first_machine()
    shut_down(lab, strategy)
    for verb in ("status", "explain", "runs", "report"):
        text = lab.cli(verb).text
        assert ("was stopped" in text, "failed" in text.lower()) == (True, False), text
    if strategy != "Delete":
        assert json.loads(lab.cli("runs -o json").stdout)[0]["exit"] == 1
        assert "hook purge" in lab.cli("report").text
        lab.drop_workflow("run-1")
    lab.add_run("repeated", *SUPERSEDED, tcpGeneration="1")
    text = lab.cli("explain").text
    assert text.startswith("The rollout of MachineDeployment w was stopped")
    assert all(part in text for part in ("hook purge", "--after-machine", "capi-rollout submit"))


@pytest.mark.parametrize("strategy", ["Stop", "Terminate", "Delete"])
def test_watch_ends_with_what_is_undone(strategy):
    lab = in_the_first_machine()
    client, pending = lab.client, [strategy]

    def wait(seconds):
        if pending:
            shut_down(lab, pending.pop())
        lab.advance(seconds)
        return frozenset()

    client.wait = wait
    output = lab.cli("watch", client)
    assert output.exit == 1
    assert all(part in output.text for part in ("exit 1: the run was stopped", "hook purge", "--after-machine"))


def test_notification_and_event_say_what_is_undone():
    lab = in_the_first_machine()
    shut_down(lab, "Stop")
    message = lab.urgent[-1]
    (note,) = (event.body["note"] for event in lab.records_of_kind("Event") if event.body["reason"] == "RolloutEnded")
    for text in (message.text, note, lab.last.report.sentence):
        assert all(part in text for part in ("[stopped]", "hook purge", "--after-machine")), text
    last = result_message(lab.last.parameters, lab.last.report, lab.now())
    assert (last.event, last.title) == ("failed", "default/homelab: the run was stopped")


@pytest.mark.parametrize("has_expired", [True, False])
def test_superseded_run_hides_no_failure(has_expired):
    lab = WithHooks("w")
    lab.fail(AFTER)
    lab.run().refused("hook")
    if has_expired:
        lab.drop_workflow("run-1")
    lab.add_run("repeated", *SUPERSEDED, tcpGeneration="1")
    assert lab.cli("explain").text.startswith("Run run-1 failed: ")


def test_storage_step_is_told_from_a_hook():
    rook = StorageEntry(StorageKind.ROOK, Disks.WIPED)
    settings = {"storage": encode_storage([rook]), "hooks": json.dumps({"": {AFTER: [rook.name]}})}
    record = Replacement(
        name="w-1",
        pool_key="workers/w",
        cause=Cause.PERMIT,
        opened_at=NOON,
        removal_started_at=NOON,
        departures_awaiting_hooks=(Departure("w-1"),),
    )
    assert (
        "storage step storage-rook"
        in describe_unfinished_steps(parameters(enforce="true", **settings), [record], [])[-1]
    )


def test_command_that_continues_keeps_the_scope_of_the_stopped_run():
    lab = WithHooks("cp", "w")
    lab.on_removal("cp-1", lab.after, 1, lab.lose_pod)
    lab.run(scope="control-plane")
    assert "--scope control-plane --watch" in lab.cli("stop").text


@pytest.mark.parametrize("server_ahead", [-3600, 3600])
def test_stop_is_dated_by_the_api_server_after_the_cluster_was_read(server_ahead):
    lab = in_the_first_machine()
    client = lab.client
    client.now = lambda: lab.wall_clock() - timedelta(seconds=server_ahead)
    client.server_ahead = lambda: timedelta(seconds=server_ahead)
    get = client.get

    def get_slowly(kind, *rest):
        lab.advance(3 * (kind == LEASE and lab.request_record.stopped_at is None))
        return get(kind, *rest)

    client.get = get_slowly
    lab.cli("stop", client)
    assert lab.request_record.stopped_at == lab.wall_clock().replace(microsecond=0)


def test_stop_returns_only_when_a_new_run_would_be_later_even_if_a_watch_wakes_it():
    waits = []
    clock = SimpleNamespace(now=lambda: NOON + timedelta(seconds=len(waits) / 2), wait=waits.append)
    wait_until_stop_is_past(clock)
    assert waits == [2, 1.5, 1, 0.5]
