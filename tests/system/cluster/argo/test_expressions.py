"""Argo evaluates the expressions that chain the rounds, pass on a decision and choose a Secret. No pod runs."""

import json
from collections.abc import Iterator
from itertools import product
from pathlib import Path

import pytest

from tests.support.export.hooked import EXAMPLE, written
from tests.system.cluster.support.management import Management, Object, wait_for
from tests.workflows.manifests.reading import part
from workflows.manifests.argo.rounds import ROUNDS_PER_BATCH
from workflows.template import build

pytestmark = pytest.mark.cluster("capi")

NAMESPACE = "expressions"
FAILS, LAST = "fails", "99;"
Case = tuple[str, int, int, str, str]
"""The first round, the levels, the number of the round that does not go on, its output, and that of `next`."""
CASES: list[Case] = [
    *(("", levels, 0, "none", found) for levels in (1, 2) for found in (LAST, "none", "", FAILS)),
    *(("0;", 1, stop, end, LAST) for stop in (0, ROUNDS_PER_BATCH - 1) for end in ("none", "", FAILS)),
    ("0;", 1, ROUNDS_PER_BATCH, "none", LAST),
    *(
        ("0;", 2, stop, end, LAST)
        for stop in (1, ROUNDS_PER_BATCH - 1, ROUNDS_PER_BATCH, 2 * ROUNDS_PER_BATCH)
        for end in ("none", FAILS)
    ),
    ("0;", 2, 1, FAILS, FAILS),
    ("0;", 2, 3 * ROUNDS_PER_BATCH, "none", LAST),
]


@pytest.fixture(scope="module")
def argo(management: Management) -> Iterator[Management]:
    management.apply(json.dumps({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}}))
    yield management
    management.kubectl("delete", "namespace", NAMESPACE, "--wait=false")


def stub(name: str, inputs: list[str], output: str, value: str) -> Object:
    """Return a template that outputs the expression `value`, or has an error and no outputs if that is FAILS."""
    step = {"name": "fail", "template": "error", "when": f"{{{{=({value}) == '{FAILS}'}}}}"}
    return {
        "name": name,
        "inputs": {"parameters": [{"name": each} for each in inputs]},
        "steps": [[step]],
        "outputs": {"parameters": [{"name": output, "valueFrom": {"expression": value, "default": ""}}]},
    }


def call(name: str, template: str, **arguments: object) -> Object:
    given = [{"name": key, "value": str(value)} for key, value in arguments.items()]
    step = {"name": name, "template": template, "arguments": {"parameters": given}}
    return step | {"continueOn": {"failed": True, "error": True}}


def nodes_of(argo: Management, name: str, steps: list[Object], *templates: Object) -> list[Object]:
    """Run the steps in parallel, and return the nodes that were not skipped."""
    error = {"name": "error", "suspend": {"duration": "no duration"}}
    spec = {"entrypoint": "cases", "templates": [{"name": "cases", "steps": [steps]}, error, *templates]}
    head = {"apiVersion": "argoproj.io/v1alpha1", "metadata": {"name": name, "namespace": NAMESPACE}}
    argo.apply(json.dumps(head | {"kind": "WorkflowTemplate", "spec": spec}))
    argo.apply(json.dumps(head | {"kind": "Workflow", "spec": {"workflowTemplateRef": {"name": name}}}))

    def ended() -> Object | None:
        status = argo.get("workflow", name, NAMESPACE).get("status", {})
        return status if status.get("finishedAt") else None

    status = wait_for(f"the end of {name}", ended, 180, 2)
    assert status["phase"] == "Succeeded", status.get("message")
    return [each for each in status["nodes"].values() if each["type"] != "Skipped"]


def output_of(nodes: list[Object], step: str) -> str:
    (node,) = (each for each in nodes if each["displayName"] == step)
    return str(node["outputs"]["parameters"][0].get("value", ""))


def expected(case: Case) -> tuple[list[str], str]:
    """Return the positions of the rounds that run, with `next` for each such pod, and the batch's output."""
    first, depth, stop, end, found = case
    ran: list[str] = []

    def batch(following: str, levels: int) -> str:
        if not following:
            ran.append("next")
            following = LAST if found == LAST else "none"
        for _ in range(ROUNDS_PER_BATCH):
            if following not in ("", "none"):
                ran.append(position := following.removesuffix(";"))
                following = "none" if following == LAST else f"{int(position) + 1};" if int(position) < stop else end
                following = following.replace(FAILS, "")
        for _ in ("more", "rest"):
            if following != "none" and levels > 1:
                following = batch(following, levels - 1)
        return following

    return ran, batch(first, depth)


def test_batch_runs_each_round_once_resumes_after_a_failed_one_and_ends(argo: Management) -> None:
    stop, end = (f"split(inputs.parameters.id, ' ')[{place}]" for place in (0, 1))
    position = "asInt(inputs.parameters.position)"
    following = f"{position} == 99 ? 'none' : {position} < asInt({stop}) ? string({position} + 1) + ';' : {end}"
    steps = [
        call(f"case-{number}", "rounds", round=first, levels=levels, id=f"{stop} {end}", scope=found)
        for number, (first, levels, stop, end, found) in enumerate(CASES)
    ]
    nodes = nodes_of(
        argo,
        "rounds",
        steps,
        part(build(EXAMPLE), "rounds"),
        stub("next", ["round", "sequence", "scope"], "round", "inputs.parameters.scope"),
        stub("round", ["position", "round", "id", "scope"], "round", following),
    )
    for number, case in enumerate(CASES):
        own = [each for each in nodes if f".case-{number}[" in each["name"] and each["type"] == "Steps"]
        ran = [each["inputs"]["parameters"][0]["value"] for each in own if each["templateName"] == "round"]
        ran += ["next" for each in own if each["templateName"] == "next"]
        positions, output = expected(case)
        assert (sorted(ran), output_of(nodes, f"case-{number}")) == (sorted(positions), output), case


def test_decision_of_a_scope_is_that_of_its_last_step_that_succeeded(argo: Management, tmp_path: Path) -> None:
    scope = part(build(written(tmp_path, windows=["sat 22:00 6h"])), "roll-workers")
    names = [step["name"] for (step,) in scope["steps"]]
    cases = list(product(("decides", "skipped", FAILS), repeat=len(names)))
    value = "inputs.parameters.{0} == 'decides' ? '{0}' : inputs.parameters.{0}"
    steps = [
        call(name, "decide", value=f"{{{{={value.format(name)}}}}}")
        | {"when": f"{{{{=inputs.parameters.{name} != 'skipped'}}}}"}
        for name in names
    ]
    nodes = nodes_of(
        argo,
        "decisions",
        [
            call(f"case-{number}", "roll-workers", **dict(zip(names, each, strict=True)))
            for number, each in enumerate(cases)
        ],
        scope | {"inputs": {"parameters": [{"name": name} for name in names]}, "steps": [[step] for step in steps]},
        stub("decide", ["value"], "decision", "inputs.parameters.value"),
    )
    for number, case in enumerate(cases):
        decided = [name for name, outcome in zip(names, case, strict=True) if outcome == "decides"]
        assert output_of(nodes, f"case-{number}") == (decided or ["roll"])[-1], case


@pytest.mark.parametrize(
    ("asks_etcd", "machine", "is_mounted"),
    [("1", "", True), ("0", "", False), (None, "", False), ("0", "cp-2", True)],
    ids=["health-check", "rollout", "no-preflight", "replace"],
)
@pytest.mark.deep
def test_a_step_mounts_the_talos_credential_only_to_ask_etcd(argo: Management, asks_etcd, machine, is_mounted) -> None:
    template, name = build(EXAMPLE), f"credential-{asks_etcd}-{machine or 'none'}".lower()
    (volume,) = (each for each in part(template, "control-plane")["volumes"] if each["name"] == "hosts")
    (output,) = (each for each in part(template, "preflight")["outputs"]["parameters"] if "globalName" in each)
    preflight = stub("preflight", [], output["name"], f"'{asks_etcd}'")
    preflight["outputs"]["parameters"][0]["globalName"] = output["globalName"]
    pod = {
        "name": "pod",
        "inputs": {"parameters": [{"name": "replaceMachine", "value": machine}]},
        "nodeSelector": {"no": "node"},
        "volumes": [volume],
        "container": {"image": "none", "command": ["true"], "volumeMounts": [{"name": "hosts", "mountPath": "/hosts"}]},
    }
    steps = [[call(each, each)] for each in (("preflight", "pod") if asks_etcd else ("pod",))]
    error = {"name": "error", "suspend": {"duration": "no duration"}}
    spec = {"entrypoint": "run", "templates": [{"name": "run", "steps": steps}, preflight, pod, error]}
    head = {"apiVersion": "argoproj.io/v1alpha1", "metadata": {"name": name, "namespace": NAMESPACE}}
    argo.apply(json.dumps(head | {"kind": "Workflow", "spec": spec}))

    query = "jsonpath={.items[*].spec.volumes[*].secret.secretName}"
    find = ("get", "pods", "-n", NAMESPACE, "-l", f"workflows.argoproj.io/workflow={name}", "-o", query)
    secret = wait_for(f"the pod of {name}", lambda: argo.kubectl(*find), 60, 1)
    assert secret == ("capi-rollout-talos" if is_mounted else "capi-rollout-no-secret")
