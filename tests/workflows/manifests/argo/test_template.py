"""Tests of which WorkflowTemplate steps run, and of what changes when remediation is enabled."""

import pytest

from guards.exits import RETRIED_EXIT_CODES, Exit
from guards.parameters import Scope
from tests.workflows.manifests.reading import DECISION, TAG, VERBS, Template, part, step
from workflows.site import Argo, Site
from workflows.template import build

# --- which steps run ---


def runs(template: Template, name: str, decision: str, scope: str, control_plane: str) -> bool:
    """Return whether a step would run: substitute the tags in its `when` as Argo does, then evaluate it."""
    values = {
        DECISION: decision,
        "workflow.parameters.scope": scope,
        "steps.control-plane.status": control_plane,
    }
    condition = TAG.sub(lambda tag: values[tag[1]], step(template, name)["when"])
    return bool(eval(condition.replace("&&", "and"), {"__builtins__": {}}))


@pytest.mark.parametrize("decision", ["converged", "superseded", "bootstrapping", "unhealthy", "unknown", ""])
@pytest.mark.parametrize("scope", Scope)
def test_control_plane_and_workers_steps_are_skipped_unless_preflight_decides_to_roll_out(
    template: Template, decision: str, scope: Scope
) -> None:
    assert not runs(template, "control-plane", decision, scope, "Skipped")
    assert not runs(template, "workers", decision, scope, "Skipped")


@pytest.mark.parametrize(
    ("scope", "status", "control_plane_runs", "workers_run"),
    [
        ("all", "Succeeded", True, True),
        ("all", "Failed", True, False),
        ("all", "Error", True, False),
        ("all", "Omitted", True, False),
        ("control-plane", "Succeeded", True, False),
        ("control-plane", "Failed", True, False),
        ("workers", "Skipped", False, True),
    ],
)
def test_steps_run_according_to_the_scope_and_workers_are_skipped_if_the_control_plane_step_fails(
    template: Template, scope: str, status: str, control_plane_runs: bool, workers_run: bool
) -> None:
    assert runs(template, "control-plane", "roll", scope, status) is control_plane_runs
    assert runs(template, "workers", "roll", scope, status) is workers_run


def test_step_is_not_retried_after_exit_code_for_success_or_permanent_failure() -> None:
    said_no = {Exit.DONE, Exit.BUG, Exit.USAGE, Exit.REFUSED, Exit.TIMED_OUT, Exit.FORBIDDEN, Exit.CONTRACT}

    assert not said_no & set(RETRIED_EXIT_CODES)
    assert not {64, 65} & set(RETRIED_EXIT_CODES), "Argo's executor uses these itself"


def test_lost_killed_interrupted_and_unreachable_steps_are_retried() -> None:
    deleted, not_started, killed, terminated, lost = -1, 128, 137, 143, 255

    assert {deleted, not_started, killed, terminated, lost, Exit.INTERRUPTED, Exit.UNREACHABLE} == set(
        RETRIED_EXIT_CODES
    )


# --- outputs of a run ---


def test_report_summary_is_a_global_workflow_output(template: Template) -> None:
    assert part(template, "report")["outputs"]["parameters"][0]["globalName"] == "summary"


@pytest.mark.thorough
def test_report_artifact_is_exported_only_if_artifacts_are_enabled(site: Site, template: Template) -> None:
    """The artifact is off by default, because without an artifact repository Argo would end every run with Error."""
    assert "artifacts" not in part(template, "report")["outputs"]
    stored = build(site.model_copy(update={"argo": Argo(artifacts=True)}))
    assert part(stored, "report")["outputs"]["artifacts"] == [
        {"name": "report", "path": "/tmp/outputs/timeline", "archive": {"none": {}}, "optional": True}
    ]


# --- with remediation enabled ---


@pytest.fixture
def acting(rich_files: dict[str, list[Template]]) -> Template:
    return rich_files["argo-workflows/capi-rollout-workflowtemplate.yaml"][0]


def test_only_control_plane_and_workers_steps_get_remediator_account_and_talos_credentials(acting: Template) -> None:
    accounts = {verb: part(acting, verb).get("serviceAccountName") for verb in VERBS}
    secrets = {verb: [v["secret"] for v in part(acting, verb)["volumes"] if "secret" in v] for verb in VERBS}

    secret = {"secretName": "capi-rollout-talos", "optional": True, "defaultMode": 0o440}
    assert accounts == {
        "preflight": "capi-rollout-runner",
        "control-plane": "capi-rollout-remediator",
        "workers": "capi-rollout-remediator",
        "report": "capi-rollout-runner",
    }
    both = [secret, secret | {"secretName": "capi-rollout-kubeconfigs"}]
    replaces, remediates = "inputs.parameters.replaceMachine != ''", "workflow.outputs?.parameters?.asksEtcd == '1'"

    def only_if(condition: str) -> dict[str, object]:
        return secret | {"secretName": f"{{{{={condition} ? 'capi-rollout-talos' : 'capi-rollout-no-secret'}}}}"}

    assert secrets == {
        "preflight": [both[1], only_if(replaces)],
        "control-plane": [*both, only_if(f"{replaces} || {remediates}")],
        "workers": [*both, only_if(remediates)],
        "report": [],
    }


def test_max_remediations_is_zero_unless_remediation_is_enabled(template: Template, acting: Template) -> None:
    def budget(of: Template) -> str:
        arguments = of["spec"]["arguments"]["parameters"]
        return next(a["value"] for a in arguments if a["name"] == "maxRemediations")

    assert (budget(template), budget(acting)) == ("0", "2")
