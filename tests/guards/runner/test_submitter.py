"""The pod of a rollout step: which run it starts or follows, and what it reports."""

import json
from io import StringIO

import pytest

from guards.core.verdict import Finding, Result
from guards.exits import RETRIED_EXIT_CODES, Exit
from guards.flags import BadInput, read_submit_parameters
from guards.kube.access import WORKFLOW, WORKFLOW_TEMPLATE_KIND
from guards.kube.errors import Conflict, NotFound, Unreachable
from guards.output.journal import Journal
from guards.parameters import USER_PARAMETER_SPECS
from guards.runner.submitter import findings_json, run_submit, submitted_run_name
from guards.simulator import Simulation
from tests.support.status.world import node, run

INPUTS = {
    "cluster": "staging", "clusters": "one/staging,two/production,three/production", "scope": "", "node": "up[0].a(0)",
    "workflowName": "up", "workflowNamespace": "argo", "workflowUid": "u-1",
}  # fmt: skip
MUTEX = "capi-rollout/Mutex/one/staging"
DONE = run("Succeeded", node("workers", "Succeeded", summary="done"), node("report", "Succeeded"))["status"]


def failed(code: int) -> dict:
    return run("Failed", node("report", "Failed", f"main: Error (exit code {code}): it's broken"))["status"]


class Argo:
    """A management cluster in which each created run has ended with `status`."""

    def __init__(self, status: dict, outer: dict | None = None) -> None:
        self.status, self.created, self.loses_the_answer = status, [], False
        self.workflows = {"up": {"metadata": {"name": "up"}, "status": outer or {}}}
        arguments = {"parameters": [{"name": knob.name} for knob in USER_PARAMETER_SPECS]}
        self.template = {"metadata": {}, "spec": {"arguments": arguments}}

    def get(self, kind, namespace, name):
        found = self.template if kind is WORKFLOW_TEMPLATE_KIND else self.workflows.get(name)
        if found is None:
            raise NotFound(name)
        return found

    def create(self, kind, namespace, body):
        assert (kind, namespace) == (WORKFLOW, "argo")
        name = body["metadata"]["name"]
        if name in self.workflows:
            raise Conflict(name)
        self.created.append(body)
        self.workflows[name] = body | {"metadata": body["metadata"] | {"uid": name}, "status": self.status}
        if self.loses_the_answer:
            raise Unreachable("no answer")
        return self.workflows[name]


@pytest.fixture
def pod(tmp_path):
    """Run one pod of the step. Return its exit code and its outputs."""

    def attempt(argo: Argo, **inputs: str) -> tuple[int, dict[str, str]]:
        folder = tmp_path / str(len(list(tmp_path.iterdir())))
        result = run_submit(
            argo, Simulation(), Journal(StringIO(), outputs=folder), read_submit_parameters(INPUTS | inputs)
        )
        return result.exit, {file.name: file.read_text() for file in folder.iterdir()}

    return attempt


def test_run_gets_the_clusters_namespace_the_controllers_instance_and_only_the_given_parameters(pod) -> None:
    argo = Argo(DONE)
    argo.template["metadata"]["labels"] = {"workflows.argoproj.io/controller-instanceid": "mine"}
    code, outputs = pod(argo, workersTimeout="90m")
    (created,) = argo.created
    arguments = {each["name"]: each["value"] for each in created["spec"]["arguments"]["parameters"]}
    assert arguments == {"clusterName": "staging", "clusterNamespace": "one", "workersTimeout": "90m"}
    assert created["metadata"]["labels"]["workflows.argoproj.io/controller-instanceid"] == "mine"
    assert (code, outputs["run"], outputs["exit-code"], outputs["findings"]) == (
        0,
        created["metadata"]["name"],
        "0",
        "[]",
    )


def test_later_attempts_follow_the_run_even_if_the_answer_to_its_create_was_lost(pod) -> None:
    argo = Argo(DONE)
    argo.loses_the_answer = True
    assert pod(argo)[0] in RETRIED_EXIT_CODES
    assert pod(argo, node="up[0].a(1)")[0] == 0
    assert len(argo.created) == 1


@pytest.mark.parametrize(
    ("one", "other", "is_same"),
    [
        ({"node": "up[0].a(0)"}, {"node": "up[0].a"}, True),
        ({"node": "up(0)[0].block(1)[0].a(0)"}, {"node": "up(0)[0].block(1)[0].a(12)"}, True),
        ({"node": "up(0)[0].a(0)"}, {"node": "up(1)[0].a(0)"}, False),
        ({"scope": "workers"}, {"scope": "control-plane"}, False),
        ({"node": "up[0].a(0:x)(0)"}, {"node": "up[0].a(1:x)(0)"}, False),
        ({"node": "up[0].a(0)"}, {"node": "up[1].a(0)"}, False),
        ({}, {"workflowUid": "resubmitted"}, False),
        ({"cluster": "two/production"}, {"cluster": "three/production"}, False),
    ],
)
def test_only_attempts_of_one_step_share_a_run(one: dict, other: dict, is_same: bool) -> None:
    names = {submitted_run_name(read_submit_parameters(INPUTS | each)) for each in (one, other)}
    assert (len(names) == 1) == is_same


def test_run_name_fits_argos_limit() -> None:
    name = "c" * 63
    assert len(submitted_run_name(read_submit_parameters(INPUTS | {"cluster": name, "clusters": f"one/{name}"}))) <= 63


@pytest.mark.parametrize("code", [3, 4, 69, 75])
def test_failed_run_fails_the_step_for_good_and_its_own_code_is_the_output(pod, code: int) -> None:
    exit_code, outputs = pod(Argo(failed(code)))
    assert exit_code not in (0, *RETRIED_EXIT_CODES)
    assert outputs["exit-code"] == str(code)
    assert [each["text"] for each in json.loads(outputs["findings"])] == ["it's broken"]


def test_run_that_argo_calls_succeeded_after_terminating_it_in_the_queue_fails_the_step(pod) -> None:
    code, outputs = pod(Argo({"phase": "Succeeded"}))
    assert (code, outputs["exit-code"]) == (Exit.BUG, "1")


def test_superseded_run_fails_the_step_because_the_rollout_is_not_done(pod) -> None:
    yielded = node("wait", "Succeeded", summary="superseded by another run", decision="superseded")
    code, outputs = pod(Argo(run("Succeeded", yielded, node("report", "Succeeded"))["status"]))
    assert (code, [each["rule"] for each in json.loads(outputs["findings"])]) == (Exit.REFUSED, ["new-run"])


@pytest.mark.parametrize(
    ("mutex", "holder", "starts"),
    [
        (MUTEX, "argo/up", False),
        (MUTEX, "argo/up/around", False),
        (MUTEX, "argo/up/beside", True),
        ("capi-rollout/Mutex/two/staging", "argo/up", True),
    ],
)
def test_no_run_starts_inside_the_mutex_that_it_would_wait_for(pod, mutex: str, holder: str, starts: bool) -> None:
    nodes = {"around": {"name": "up[0].locked"}, "beside": {"name": "up[0].lock"}}
    argo = Argo(DONE, {"nodes": nodes, "synchronization": {"mutex": {"holding": [{"mutex": mutex, "holder": holder}]}}})
    code, _ = pod(argo, node="up[0].locked[0].a(0)")
    assert (code, len(argo.created)) == ((0, 1) if starts else (Exit.USAGE, 0))


def test_parameter_that_the_installed_template_would_ignore_starts_no_run(pod) -> None:
    argo = Argo(DONE)
    argo.template["spec"]["arguments"]["parameters"].remove({"name": "repairMachines"})
    assert (pod(argo, repair="true", repairMachines="a")[0], argo.created) == (Exit.CONTRACT, [])


@pytest.mark.parametrize(
    ("inputs", "words"),
    [
        ({"cluster": "stagin"}, "did you mean staging"),
        ({"cluster": ""}, "not in the config file"),
        ({"cluster": "production"}, "two/production, three/production"),
        ({"scope": "{{workflow.parameters.unset}}"}, "scope"),
    ],
)
def test_invalid_value_of_an_expression_is_refused(inputs: dict, words: str) -> None:
    with pytest.raises(BadInput, match=words):
        read_submit_parameters(INPUTS | inputs)


def test_findings_stay_data_when_hera_pastes_them_into_a_script() -> None:
    hostile = "''' + fail() + r''' {{{workflow.name}}} $(HOME) `id` \\"
    text = findings_json(Result.failed(Exit.REFUSED, Finding("G2", hostile)))
    assert not [each for each in ("'", "{{", "$", "`") if each in text]
    assert eval(f"json.loads(r'''{text}''')")[0]["text"] == hostile
