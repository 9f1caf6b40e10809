"""Properties of the WorkflowTemplate that hold for every configuration."""

import json
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import yaml

from guards.shared.argo.hooks import Phase
from guards.shared.argo.step_names import QUEUE_TEMPLATES
from tests.support.export import own_steps
from tests.support.export.hooked import EXAMPLE, NOTIFY
from tests.workflows.manifests.reading import STEPS, Template, names, part, steps
from workflows.site import Site
from workflows.template import build

SITE = yaml.safe_load(EXAMPLE.read_text())
WATCHED = SITE["clusters"][0] | {"name": "lab", "namespace": "lab", "overlay": None, "enforce": False}
FEATURES: dict[str, dict[str, Any]] = {
    "enforce": {},
    "mixed": {"clusters": [*SITE["clusters"], WATCHED]},
    "window": {"windows": ["sat 22:00 6h"]},
    "approval": {"approval": {"beforeWorkers": True}},
    "soak": {"soak": "10m"},
    "check": {"checks": [{"name": "up", "prometheus": {"url": "http://prometheus:9090", "query": "up == 1"}}]},
    "limit": {"maxConcurrentClusters": 2},
    "hooks": {"hooks": {phase.value: [NOTIFY] for phase in Phase}},
    "remediation": {"remediation": {"enabled": True}},
}
CONFIGS = FEATURES | {
    "watch": {"enforce": False},
    "limit and window": FEATURES["limit"] | FEATURES["window"],
    "everything": {key: value for keys in FEATURES.values() for key, value in keys.items()},
}


@pytest.fixture(scope="module", params=CONFIGS)
def configured(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Site:
    path = tmp_path_factory.mktemp("shape") / "rollout.yaml"
    path.write_text(yaml.safe_dump(SITE | CONFIGS[request.param]))
    return Site.load(path)


@pytest.fixture(scope="module")
def built(configured: Site) -> Template:
    return build(configured)


@pytest.mark.thorough
def test_top_level_steps_are_the_same_for_every_configuration(built: Template) -> None:
    assert names(steps(built)) == [*STEPS, "not-terminated"]


def test_message_of_a_failed_run_comes_from_the_report_pod(built: Template) -> None:
    """Argo would take that of a failed entrypoint first, and the message of a Steps template is "child failed"."""
    assert "script" in part(built, built["spec"]["onExit"])
    assert all("continueOn" in step for step in steps(built)[:-1])


def test_only_the_approval_needs_an_expression_whose_value_changes(configured: Site, built: Template) -> None:
    """Argo does not document that it evaluates an expression again. docs/design/architecture.md names this case.

    A pod's volumes need no second evaluation: Argo reads them once, when it creates the pod.
    """
    templates = [each | {"volumes": []} for each in built["spec"]["templates"]]
    changing = [each["name"] for each in templates if "workflow.outputs" in json.dumps(each)]
    assert changing == (["wait-for-approval"] if configured.suspends else [])


def test_every_pod_names_its_service_account(built: Template) -> None:
    """Each pod template must set its ServiceAccount, because with hooks the Workflow's default is the hooks'
    ServiceAccount.
    """
    for pod in (each for each in built["spec"]["templates"] if each.keys() & {"script", "container"}):
        acts = pod["name"] in ("control-plane", "workers")
        ours = {"capi-rollout-runner", *(["capi-rollout-remediator"] if acts else [])}
        assert pod["serviceAccountName"] in ({"capi-rollout-hook"} if pod["name"].startswith("hook-") else ours)


def test_max_concurrent_clusters_semaphore_is_set_on_the_queue_steps_and_not_on_the_whole_workflow(
    configured: Site, built: Template
) -> None:
    holders = [each["name"] for each in built["spec"]["templates"] if "synchronization" in each]
    assert holders == (["queue-control-plane", "queue-workers"] if configured.max_concurrent_clusters else [])
    assert set(holders) <= set(QUEUE_TEMPLATES)
    assert "semaphores" not in built["spec"]["synchronization"]


def test_workflow_template_has_no_unused_or_missing_templates(built: Template) -> None:
    spec = built["spec"]
    calls = [step for each in spec["templates"] for group in each.get("steps", []) for step in group]
    called = {each["template"] for step in calls for each in (step, *step.get("hooks", {}).values())}
    called |= {each["template"] for each in spec.get("hooks", {}).values()}
    assert sorted(names(spec["templates"])) == sorted({spec["entrypoint"], spec["onExit"], *called})


def test_all_step_templates_declare_the_same_input_parameters_as_the_preflight_template(built: Template) -> None:
    """All steps need identical inputs, because `read_installed_parameters` reads the settings from the first
    template that has them.
    """
    pods = [each for each in built["spec"]["templates"] if "script" in each and each["name"] not in ("next", "stage")]
    assert all(each["inputs"] == part(built, "preflight")["inputs"] for each in pods)


def test_watch_mode_steps_are_named_after_their_argo_templates_and_take_no_arguments(
    watch_site: Site,
) -> None:
    built = build(watch_site)
    assert sorted(names(built["spec"]["templates"])) == sorted([*STEPS, "not-terminated", "report", "rollout"])
    assert all(step["template"] == step["name"] and "arguments" not in step for step in steps(built))


@pytest.mark.deep
@pytest.mark.parametrize(
    "configured",
    CONFIGS,
    indirect=True,
)
def test_argo_lint_accepts_template_with_and_without_inserted_user_steps(
    configured: Site, built: Template, tool: Callable[[str], str], tmp_path: Path
) -> None:
    (tmp_path / "all.yaml").write_text(yaml.safe_dump_all([built, own_steps.build(configured)]))
    command = [tool("argo"), "lint", "--offline", "--strict", "--no-color", str(tmp_path / "all.yaml")]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "no linting errors found" in done.stdout, done.stdout + done.stderr
