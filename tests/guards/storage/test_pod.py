"""The storage step's pod: its credentials, its result and its failure message, through the real client."""

import base64
import json
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from guards.exits import Exit
from guards.kube.access import WORKFLOW
from guards.kube.argo.hooks import parse_refusal
from guards.kube.errors import Forbidden, Unreachable
from guards.kube.lease.holder import HolderIdentity
from guards.shared.argo.hooks import SKIP_COMMAND_INPUT, STORAGE_ENTRY_INPUT, Phase
from guards.shared.messages.advised_runs import AdvisedRun
from guards.shared.messages.refusal import Refusal
from guards.shared.messages.remedies import Risk, new_run_remedy, safe_remedy
from guards.shared.messages.remedies import Step as Instruction
from guards.shared.messages.text import printable
from guards.shared.runs import RunKind
from guards.shared.storage import ACCESS_ARGUMENT, WORKFLOW_ENV_VAR, encode_storage
from guards.shared.workload_access import KUBECONFIGS_SECRET, AccessRule, storage_secret_name
from guards.storage import pod, step_runner
from guards.storage.profile import StepProfile, StorageProfile
from guards.storage.step_runner import WorkloadClientFactory
from guards.storage.steps import Refused, StepContext
from tests.guards.storage.test_sequence import MACHINE, WIPED, node
from tests.support.api.faulty import reply
from tests.support.checks.sources import KEY, TOKEN, Source

CHANGER = storage_secret_name(WIPED.kind)
PROFILE = StorageProfile(
    (),
    {Phase.BEFORE_MACHINE: StepProfile("record"), Phase.AFTER_MACHINE: StepProfile("purge", needs_write_access=True)},
    read_access_rules=(AccessRule("apps", ("deployments",), ("list",), "rook-ceph"),),
    write_access_rules=(AccessRule("apps", ("deployments",), ("delete",), "rook-ceph"),),
)


class Workload(Source):
    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.folder, self.may = folder, {("list", "deployments"), ("delete", "deployments")}
        self.system = SimpleNamespace(record=lambda call: {"osd": 1}, prepare=lambda *_: [], release=lambda *_: [])
        for secret in (KUBECONFIGS_SECRET, CHANGER):
            (folder / secret).mkdir()
            (folder / secret / KEY).write_bytes(self.kubeconfig())

    def _answer(self, request):
        if request.path == "/api/v1/nodes/host":
            return reply(200, node("old") | {"apiVersion": "v1", "kind": "Node"})
        return super()._answer(request)

    def run(self, verb: str, sleep=pytest.fail, **values: str) -> tuple[Exit, str]:
        encoded = base64.b64encode(
            json.dumps(MACHINE | {STORAGE_ENTRY_INPUT: encode_storage([WIPED])} | values).encode()
        ).decode()
        log = self.folder / "termination-log"
        code = pod.StepPod(self.folder, self.folder / "outputs", log, sleep).main(verb, encoded)
        return code, log.read_text() if log.exists() else ""


@pytest.fixture
def workload(tmp_path, monkeypatch):
    with closing(Workload(tmp_path)) as server:
        monkeypatch.setattr(step_runner, "load_storage_profile", lambda entry: PROFILE)
        monkeypatch.setattr(step_runner, "load_storage_system", lambda entry: server.system)
        yield server


@pytest.mark.thorough
def test_step_that_changes_nothing_writes_its_result_with_only_the_read_only_kubeconfig(workload, capsys):
    assert workload.run(ACCESS_ARGUMENT) == (Exit.DONE, "")
    (workload.folder / CHANGER / KEY).unlink()
    assert workload.run("beforeMachine") == (Exit.DONE, "")
    result = json.loads((workload.folder / "outputs/result").read_text())
    assert (result["machine"], result["node_uid"], result["record"]) == ("w-1", "old", {"osd": 1})
    assert TOKEN not in capsys.readouterr().out


@pytest.mark.thorough
def test_step_that_changes_nothing_cannot_get_the_other_client(workload):
    workload.system.record = lambda call: call.get_write_client()
    assert workload.run("beforeMachine") == (
        Exit.REFUSED,
        "the beforeMachine step of storage-rook may not change anything",
    )


@pytest.mark.thorough
def test_step_that_may_change_gets_the_other_client_and_repeats_a_refused_attempt(workload, monkeypatch):
    monkeypatch.setitem(PROFILE.steps, Phase.BEFORE_MACHINE, StepProfile("set a flag", needs_write_access=True))
    workload.system.record = lambda call: {"is_reader": call.get_write_client() is call.reader}
    workload.system.prepare = Mock(side_effect=[Refused("no manager"), []])
    assert workload.run("beforeMachine", sleep=lambda _: None) == (Exit.DONE, "")
    assert json.loads((workload.folder / "outputs/result").read_text())["record"] == {"is_reader": False}


@pytest.mark.parametrize(("verb", "secret"), [("beforeMachine", KUBECONFIGS_SECRET), (ACCESS_ARGUMENT, CHANGER)])
def test_missing_kubeconfig_fails_before_the_machine_goes_and_names_connect(workload, verb, secret):
    (workload.folder / secret / KEY).unlink()
    connect = "capi-rollout connect --cluster homelab --cluster-namespace default"
    assert workload.run(verb) == (Exit.REFUSED, f"key {KEY} of Secret {secret} is missing; next: {connect}")
    refusal = parse_refusal((workload.folder / "outputs/refusal").read_text())
    assert [remedy.command for remedy in refusal.remedies] == [connect]


@pytest.mark.parametrize(("verb", "right"), [("beforeMachine", "list"), (ACCESS_ARGUMENT, "delete")])
@pytest.mark.thorough
def test_missing_permission_fails_before_the_machine_goes(workload, verb, right):
    workload.may.remove((right, "deployments"))
    code, message = workload.run(verb)
    assert code == 3
    assert f"may not {right} deployments in rook-ceph; next: capi-rollout connect" in message


@pytest.mark.thorough
def test_admin_kubeconfig_is_refused_as_the_read_only_one(workload):
    workload.may.add(("list", "secrets"))
    code, message = workload.run("beforeMachine")
    assert code == 3
    assert "may list secrets" in message


@pytest.mark.thorough
def test_refusal_after_a_machine_reaches_argo_and_the_log_has_the_way_out(workload, capsys):
    code, message = workload.run("afterMachine", **{SKIP_COMMAND_INPUT: "kubectl patch it"})
    assert code == 3
    assert "the record of what rook kept on w-1 is missing" in message
    assert capsys.readouterr().out.endswith("skip the afterMachine hooks of w-1: kubectl patch it\n")


@pytest.mark.thorough
def test_remedies_of_a_refusal_reach_the_run_as_data_and_name_their_cluster(workload):
    def record(_call):
        raise Refused(
            "no disk", final=True, remedies=[safe_remedy("look", "ls"), safe_remedy("b", "", Instruction("a"))]
        )

    workload.system.record = record
    assert workload.run("beforeMachine")[1].startswith("no disk; next: look: ls")
    where = "in the workload cluster,"
    remedies = safe_remedy(f"{where} look", "ls"), safe_remedy("b", "", Instruction(f"{where} a"))
    assert parse_refusal((workload.folder / "outputs/refusal").read_text()) == Refusal("no disk", remedies)


def test_call_without_an_entry_names_the_fix(workload):
    code, message = workload.run("afterMachine", **{STORAGE_ENTRY_INPUT: ""})
    assert code == Exit.CONTRACT
    assert "capi-rollout install" in message


@pytest.mark.thorough
def test_trial_lists_what_each_node_would_lose_and_cannot_get_the_other_client(workload):
    workload.system.record = lambda call: (
        {"osd": call.hook_values["node"]} if call.hook_values["node"] != "empty" else {}
    )
    workload.system.describe = lambda record: f"osd-{record['osd']}"
    assert workload.run("trial afterMachine", nodes="a,empty,b") == (Exit.DONE, "")
    assert (workload.folder / "outputs/result").read_text().splitlines() == [
        "after a it would destroy osd-a",
        "after b it would destroy osd-b",
    ]
    workload.system.record = lambda call: call.get_write_client()
    assert workload.run("trial afterMachine", nodes="a") == (Exit.REFUSED, "a trial may not change anything")


@pytest.mark.thorough
def test_trial_in_a_run_needs_the_kubeconfig_but_only_a_drill_uses_it(workload):
    workload.may = set()
    assert workload.run("trial afterMachine") == (Exit.DONE, "")
    assert "may not list deployments" in workload.run("trial afterMachine", nodes="a")[1]
    (workload.folder / KUBECONFIGS_SECRET / KEY).unlink()
    assert "is missing" in workload.run("trial afterMachine")[1]
    assert (workload.folder / "outputs" / "result").read_text().startswith("capi-rollout connect ")


def test_permission_is_reviewed_for_its_namespace_and_each_name(tmp_path):
    client = Mock()
    grants = [AccessRule("apps", ("deployments",), ("get",), "ceph", names) for names in ((), ("a", "b"))]
    WorkloadClientFactory(MACHINE, Mock(), tmp_path, pytest.fail).require_permissions(client, CHANGER, grants)
    reviews = [review.args for review in client.allowed.call_args_list]
    assert reviews == [("get", "apps", "deployments", "ceph", name) for name in ("", "a", "b")]


@pytest.mark.parametrize(("count", "more"), [(30, []), (31, ["1 more Nodes were not read"])])
def test_trial_reads_thirty_nodes(count, more):
    call = StepContext(WIPED, MACHINE, Mock(), Mock(), pytest.fail, print)
    lines = step_runner.describe_data_at_stake(
        call, Mock(record=lambda _: {}), [f"node-{number}" for number in range(count)]
    )
    assert list(lines) == ["rook keeps nothing on the 30 Nodes that were read", *more]


@pytest.fixture
def offline(tmp_path, monkeypatch):
    """A pod whose clients and sequence are mocks, and whose clock stands at 1000."""
    parts = SimpleNamespace(
        require_permissions=Mock(), sequence=Mock(), outputs=tmp_path / "argo/outputs", log=tmp_path / "log"
    )
    parts.sequence.return_value.run.return_value = "receipt"
    monkeypatch.setattr(WorkloadClientFactory, "open_client", Mock())
    monkeypatch.setattr(WorkloadClientFactory, "require_permissions", parts.require_permissions)
    monkeypatch.setattr(step_runner, "StepSequence", parts.sequence)
    monkeypatch.setattr(step_runner, "load_storage_profile", lambda entry: PROFILE)
    monkeypatch.setattr(step_runner, "require_read_only", Mock())
    encoded = base64.b64encode(
        json.dumps(MACHINE | {STORAGE_ENTRY_INPUT: encode_storage([WIPED]), "nodes": "a"}).encode()
    ).decode()
    parts.run = lambda verb: pod.StepPod(tmp_path, parts.outputs, parts.log, pytest.fail, lambda: 1000).main(
        verb, encoded
    )
    return parts


@pytest.mark.parametrize(
    ("verb", "secrets", "deadlines"),
    [
        (ACCESS_ARGUMENT, [CHANGER], []),
        ("beforeMachine", [KUBECONFIGS_SECRET], [1300]),
        ("afterMachine", [], [1900]),
        ("trial beforeMachine", [KUBECONFIGS_SECRET], []),
    ],
)
def test_permissions_are_reviewed_only_before_the_machine_goes(offline, verb, secrets, deadlines):
    assert offline.run(verb) is Exit.DONE
    assert [review.args[1] for review in offline.require_permissions.call_args_list] == secrets
    assert [run.args[0] for run in offline.sequence.return_value.run.call_args_list] == deadlines
    assert (offline.outputs / "result").exists() is bool(deadlines)


def test_step_that_changes_something_before_the_machine_goes_reviews_both_accounts(offline, monkeypatch):
    monkeypatch.setitem(PROFILE.steps, Phase.BEFORE_MACHINE, StepProfile("set a flag", needs_write_access=True))
    assert offline.run("beforeMachine") is Exit.DONE
    assert [review.args[1] for review in offline.require_permissions.call_args_list] == [CHANGER, KUBECONFIGS_SECRET]


def test_value_that_the_run_did_not_pass_is_empty(offline):
    offline.outputs.mkdir(parents=True)
    offline.run("afterMachine")
    assert offline.sequence.call_args.args[1].hook_values["successor"] == ""


def test_long_refusal_is_cut_for_the_message_and_for_the_log(offline, capsys):
    offline.sequence.side_effect = Refused("x" * 9000)
    assert offline.run("afterMachine") is Exit.REFUSED
    assert offline.log.read_text() == printable("x" * 9000, 1200)
    assert capsys.readouterr().out.split()[-1] == printable("x" * 9000, 8000)


@pytest.mark.parametrize("error", [Forbidden, Unreachable])
def test_trial_reports_a_failed_request(offline, error):
    offline.require_permissions.side_effect = error("list nodes")
    assert offline.run("trial afterMachine") is Exit.REFUSED
    assert offline.log.read_text() == "list nodes"


def test_log_is_not_buffered_and_a_pause_ends(monkeypatch):
    monkeypatch.setattr("sys.stdout", stdout := Mock())
    monkeypatch.setattr(pod, "threading", threading := Mock())
    pod._log("purge osd.0")
    pod.StepPod().sleep(5)
    stdout.flush.assert_called_once()
    threading.Event().wait.assert_called_once_with(5)


def test_trial_without_nodes_has_no_result():
    assert step_runner.run_storage_trial(WIPED, Phase.AFTER_MACHINE, Mock(hook_inputs={}), print) == ""


RUN = HolderIdentity("argo", "run", "uid")


def workflow(phase: str, uid: str = "uid") -> dict:
    return {"metadata": {"uid": uid}, "status": {"phase": phase}}


@pytest.mark.thorough
def test_waiting_step_ends_once_argo_has_failed_its_workflow(workload):
    workload.system.record = Mock(side_effect=Refused("a placement group is degraded"))
    management, pause = Mock(), Mock()
    management.get.side_effect = [workflow("Running"), Forbidden("no"), workflow("Error", "other"), workflow("Error")]
    code, message = workload.run("beforeMachine", pod.WorkflowWatcher(management, RUN, pause).sleep)
    assert (code, "Error" in message) == (Exit.BUG, True)
    assert sum(call.args[0] for call in pause.call_args_list) == 5 + 3 * 60


def test_step_watches_the_workflow_that_its_template_names(monkeypatch):
    monkeypatch.setattr(pod, "connect", Mock())
    monkeypatch.setattr(pod, "Client", client := Mock())
    client().get.return_value = workflow("Error")
    pod.build_sleep({})(0)
    with pytest.raises(pod.WorkflowFinished):
        pod.build_sleep({WORKFLOW_ENV_VAR: str(RUN)})(0)
    client().get.assert_called_once_with(WORKFLOW, "argo", "run")


def test_workflow_is_read_again_only_after_a_whole_minute():
    management = Mock(**{"get.return_value": workflow("Running")})
    watcher = pod.WorkflowWatcher(management, RUN, Mock())
    reads = []
    for seconds in (0, 59, 1):
        watcher.sleep(seconds)
        reads.append(management.get.call_count)
    assert reads == [1, 1, 2]


def test_silent_management_cluster_delays_a_step_by_seconds_only(monkeypatch):
    monkeypatch.setattr(pod, "connect", Mock())
    monkeypatch.setattr(pod, "Client", client := Mock())
    pod.build_sleep({WORKFLOW_ENV_VAR: str(RUN)})
    _, limits = client.call_args.args
    assert limits.total_seconds * limits.max_attempts <= 5


@pytest.mark.thorough
def test_advised_run_reaches_the_run_as_data_and_is_not_for_the_workload_cluster(workload):
    run = AdvisedRun("homelab", kind=RunKind.REPLACE, replaced_machine="w-1", data_exists_elsewhere=True)
    remedy = new_run_remedy(run, text="discard its copies", loss=Risk.DATA)
    workload.system.record = Mock(side_effect=Refused("not back", final=True, remedies=[remedy]))
    workload.run("beforeMachine")
    assert parse_refusal((workload.folder / "outputs/refusal").read_text()) == Refusal("not back", (remedy,))
