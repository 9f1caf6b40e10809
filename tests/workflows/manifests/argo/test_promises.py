"""Properties of the exported WorkflowTemplate that runs depend on."""

import re
from collections.abc import Iterator
from typing import Any

import pytest

from guards.exits import RETRIED_IN_A_FAILED_POD
from guards.parameters import KNOBS, USER_PARAMETER_SPECS
from tests.workflows.manifests.reading import DECISION, STEPS, TAG, VERBS, Template, names, part, step, steps, texts


def test_workflow_template_has_one_mutex_per_cluster(template: Template) -> None:
    lock = "{{workflow.parameters.clusterNamespace}}/{{workflow.parameters.clusterName}}"
    assert template["spec"].get("synchronization") == {"mutexes": [{"namespace": "capi-rollout", "name": lock}]}


def test_control_plane_step_runs_before_workers_step(template: Template) -> None:
    assert [step["name"] for step in steps(template)] == [*STEPS, "not-terminated"]


def test_workflow_continues_after_a_failed_step_so_that_the_report_step_can_run(template: Template) -> None:
    assert all(step(template, name).get("continueOn") == {"failed": True, "error": True} for name in STEPS)


def test_report_is_the_exit_handler_of_every_run(template: Template) -> None:
    spec = template["spec"]
    assert (spec.get("onExit"), spec.get("hooks")) == ("report", {"exit": {"template": "report"}})


def test_report_step_is_never_retried(template: Template) -> None:
    assert part(template, "report")["retryStrategy"]["limit"] == "0"


@pytest.mark.thorough
def test_workflow_ends_with_a_suspend_step_that_makes_argo_report_a_terminated_run_as_failed(
    template: Template,
) -> None:
    gate = steps(template)[-1]
    duration = part(template, gate["template"]).get("suspend", {}).get("duration")
    assert duration == "1s"
    assert set(gate) == {"name", "template"}


def test_steps_are_retried_after_pod_error_or_retryable_exit_code(template: Template) -> None:
    again = ", ".join(str(int(code)) for code in RETRIED_IN_A_FAILED_POD)
    expected = {
        "limit": "50",
        "retryPolicy": "Always",
        "expression": f"lastRetry.status == 'Error' || asInt(lastRetry.exitCode) in [{again}]",
        "backoff": {"duration": "5s", "factor": "2", "cap": "2m", "maxDuration": "8760h"},
    }
    assert all(part(template, name).get("retryStrategy") == expected for name in STEPS)


def test_every_step_output_parameter_has_a_default(template: Template) -> None:
    wanted = {
        "preflight": ["decision", "enforced", "asksEtcd", "summary", "timeline", "events"],
        "control-plane": ["summary", "timeline", "events"],
        "workers": ["summary", "timeline", "events"],
        "report": ["summary", "timeline", "replaced", "down", "acts", "events"],
    }
    outputs = {name: part(template, name).get("outputs", {}).get("parameters", []) for name in wanted}
    assert {name: names(found) for name, found in outputs.items()} == wanted
    assert all(
        output["valueFrom"].get("default") and output["valueFrom"]["path"] == f"/tmp/outputs/{output['name']}"
        for found in outputs.values()
        for output in found
    )


def test_decision_output_of_the_preflight_step_has_the_default_value_unknown(template: Template) -> None:
    (decision, *_) = part(template, "preflight")["outputs"]["parameters"]
    assert decision["valueFrom"].get("default") == "unknown"


def test_argo_when_expressions_never_refer_directly_to_a_step_output(
    template: Template,
) -> None:
    """A `when` condition must not refer directly to a step output: if that is missing, Argo retries forever (observed
    on 3.7.18).
    """
    tags = [tag for name in STEPS for tag in TAG.findall(step(template, name).get("when", ""))]
    assert DECISION in tags
    assert not any(".outputs." in tag for tag in tags)


def test_every_step_receives_every_run_parameter(template: Template) -> None:
    """Each step's inputs follow the order of the parameter definitions and have values, so any step can be the
    entrypoint.

    `siteValues` holds the per-cluster and notification settings; see ./test_runs.py and ./test_notify.py.
    """
    own = {
        "siteValues": 'defaults:\n  deadline: "48h"\n'
        'default/homelab:\n  automaticRuns: trigger\n  enforce: "true"\n  workerOrder: homelab-workers\n',
        "contract": "4",  # an image of contract 3 knows neither a named machine nor a named pool
        "workflowName": "{{workflow.name}}",
        "workflowNamespace": "{{workflow.namespace}}",
        "workflowUid": "{{workflow.uid}}",
    }
    asked = {knob.name: f"{{{{workflow.parameters.{knob.name}}}}}" for knob in USER_PARAMETER_SPECS}
    wanted = [{"name": name, "value": value} for name, value in (asked | own).items()]
    in_site_values = ("windows", "notify", "notifySecret", "enforce", "controlPlaneProvider", "workerOrder")
    in_site_values += ("exempt", "canary", "checks", "hooks", "preconditions", "waive", "deadline", "syncPeriod")
    in_site_values += ("storage", "volumes", "allVolumes", "rebootFreed", "automaticRuns")
    assert [*asked, *own, "nodeName"] == names(
        [{"name": knob.name} for knob in KNOBS if knob.name not in in_site_values]
    )
    assert all(part(template, verb)["inputs"]["parameters"] == wanted for verb in VERBS)


def test_steps_get_node_name_from_downward_api(template: Template) -> None:
    node = {"name": "CAPI_ROLLOUT_NODE_NAME", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}
    assert all(part(template, verb)["script"].get("env") == [node] for verb in VERBS)


def test_steps_receive_parameters_through_the_argo_script_source_and_never_on_the_command_line(
    template: Template,
) -> None:
    assert all(
        part(template, verb)["script"]["source"] == "{{inputs.parameters}}"
        and part(template, verb)["script"]["command"] == ["python", "-m", "guards", verb]
        and "args" not in part(template, verb)["script"]
        for verb in VERBS
    )


def test_argo_template_tags_appear_only_in_a_fixed_set_of_fields_such_as_value_and_when(template: Template) -> None:
    allowed = {"value", "when", "source", "annotations", "labels", "mutexes"}
    others = {path[-2:] for path, text in texts(template) if "{{" in text and not allowed & set(path)}
    assert others == {("secret", "secretName")}  # a choice between two fixed names


def test_template_tags_refer_only_to_declared_workflow_parameters(template: Template) -> None:
    """`argo lint` accepts undeclared parameters in a WorkflowTemplate, since a submission could supply them.

    This project's submissions never do, so the test checks that all are declared.
    """
    known = {f"workflow.parameters.{name}" for name in names(template["spec"]["arguments"]["parameters"])}
    tags = {tag for _, text in texts(template) for tag in TAG.findall(text)}
    assert {tag for tag in tags if tag.startswith("workflow.parameters")} <= known


def test_workflow_arguments_match_the_parameter_specs(template: Template) -> None:
    arguments = template["spec"]["arguments"]["parameters"]
    required = {"valueFrom": {"configMapKeyRef": {"name": "capi-rollout-parameter-is-required", "key": "clusterName"}}}
    assert arguments == [
        {"name": knob.name, "description": knob.help}
        | (required if knob.default is None else {"value": knob.default})
        | ({"enum": list(knob.choices)} if knob.choices else {})
        for knob in USER_PARAMETER_SPECS
    ]


def test_pods_have_restricted_security_context(template: Template) -> None:
    pod = template["spec"]["securityContext"]
    container = {
        "allowPrivilegeEscalation": False,
        "readOnlyRootFilesystem": True,
        "capabilities": {"drop": ["ALL"]},
    }
    assert pod.get("runAsNonRoot") is True
    assert pod.get("runAsUser") == 65532
    assert pod.get("seccompProfile") == {"type": "RuntimeDefault"}
    assert all(part(template, verb)["script"].get("securityContext") == container for verb in VERBS)


def test_steps_have_memory_limit_and_no_cpu_limit(template: Template) -> None:
    resources = [part(template, verb)["script"]["resources"] for verb in VERBS]
    assert all(found["limits"] == {"memory": "256Mi"} and "cpu" in found["requests"] for found in resources)


def test_tmp_is_a_writable_in_memory_volume(template: Template) -> None:
    """/tmp must be in memory, because a step may write a private key there."""
    memory = {"name": "tmp", "emptyDir": {"medium": "Memory", "sizeLimit": "16Mi"}}
    assert all(
        {"name": "tmp", "mountPath": "/tmp"} in part(template, verb)["script"]["volumeMounts"]
        and [volume for volume in part(template, verb)["volumes"] if "secret" not in volume] == [memory]
        for verb in VERBS
    )


def test_pods_tolerate_unready_or_unreachable_node_for_only_30_seconds(template: Template) -> None:
    tolerations = template["spec"].get("tolerations", [])
    assert {toleration["key"]: toleration.get("tolerationSeconds") for toleration in tolerations} == {
        "node.kubernetes.io/not-ready": 30,
        "node.kubernetes.io/unreachable": 30,
    }


def test_workflow_has_no_pod_disruption_budget_that_could_block_a_drain(template: Template) -> None:
    assert "podDisruptionBudget" not in template["spec"]


def test_runs_have_one_week_ttl_and_no_early_pod_gc(template: Template) -> None:
    spec = template["spec"]
    assert "strategy" not in spec.get("podGC", {})
    assert set(spec.get("ttlStrategy", {}).values()) == {604_800}


def test_runs_are_labelled_with_cluster_namespace_and_scope(template: Template) -> None:
    spec = template["spec"].get("workflowMetadata", {})
    assert spec.get("labels") == {
        "capi-rollout/cluster": "{{workflow.parameters.clusterName}}",
        "capi-rollout/namespace": "{{workflow.parameters.clusterNamespace}}",
        "capi-rollout/scope": "{{workflow.parameters.scope}}",
    }
    assert {"workflows.argoproj.io/title", "workflows.argoproj.io/description"} == set(spec.get("annotations", {}))


def test_step_display_names_are_short_and_contain_only_letters_digits_dots_and_hyphens(template: Template) -> None:
    key = "workflows.argoproj.io/display-name"
    shown = [part(template, verb).get("annotations", {}).get(key, "") for verb in VERBS]
    assert all(re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9.-]{0,61}[A-Za-z0-9]", name) for name in shown)


def test_all_steps_use_the_runner_service_account(template: Template) -> None:
    mine = [part(template, verb).get("serviceAccountName") for verb in VERBS]
    assert {template["spec"].get("serviceAccountName"), *mine} == {"capi-rollout-runner"}


def test_workflow_template_contains_no_null_values(template: Template) -> None:
    def nodes(node: Any) -> Iterator[Any]:
        yield node
        for value in node.values() if isinstance(node, dict) else node if isinstance(node, list) else ():
            yield from nodes(value)

    assert not any(node is None or node == "null" for node in nodes(template))
