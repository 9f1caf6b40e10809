"""The library and the calling program's use of Hera do not affect each other."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import fields
from pathlib import Path
from typing import Any

import pytest
import yaml
from hera import workflows as hera
from hera.shared import BaseMixin, global_config

import workflows
from workflows import RunError, Site
from workflows.exporter.overlay import render_overlay
from workflows.yamls.header import PROGRAM_EXPORT_NOTICE

ROOT = Path(__file__).parents[3]
EXAMPLE = Site.load(str(ROOT / "tests/support/defaults/rollout.yaml"))
SITE = Site.model_validate(
    EXAMPLE.model_dump(by_alias=True)
    | {"backstop": True, "remediation": {"enabled": True}, "argo": {"artifacts": True, "instanceID": "blue"}}
)
FILES = render_overlay(SITE)


def objects() -> list[hera.Workflow]:
    return [workflows.hera_workflow_template(SITE), *workflows.hera_backstop(SITE), workflows.hera_workflow(SITE)]


def contents() -> list[Any]:
    return [each.to_dict() for each in objects()]


@pytest.fixture(scope="module")
def expected() -> list[Any]:
    return contents()


@pytest.fixture(autouse=True)
def _reset() -> Iterator[None]:
    yield
    global_config.reset()


@pytest.mark.thorough
def test_public_hera_objects_have_the_same_content_as_the_exported_manifests(expected: list[Any]) -> None:
    kinds = [hera.WorkflowTemplate, hera.WorkflowTemplate, hera.CronWorkflow, hera.Workflow]
    assert [type(each) for each in objects()] == kinds
    exported = [document for text in FILES.values() for document in yaml.load_all(text, yaml.CSafeLoader)]
    assert [content in exported for content in expected] == [True, True, True, False]
    assert yaml.safe_load(workflows.hera_workflow_template(SITE).to_yaml()) == workflows.workflow_template(SITE)
    assert set(expected[3]["spec"]) == {"workflowTemplateRef", "arguments"}


@pytest.mark.deep
@pytest.mark.parametrize("inner", [hera.Steps, None, hera.DAG])
def test_library_can_be_used_inside_callers_hera_context_without_side_effects(
    inner: Any, expected: list[Any], tmp_path: Path
) -> None:
    def mine(between: Any) -> Any:
        with hera.Workflow(name="mine", entrypoint="main") as workflow, ExitStack() as blocks:
            echo = hera.Container(name="echo", image="busybox")
            if inner:
                blocks.enter_context(inner(name="main"))
            between()
            echo(name="after") if inner else hera.Container(name="after", image="busybox")
        return workflow.to_dict()

    def use_the_library() -> None:
        assert contents() == expected
        assert workflows.workflow_template(SITE) == expected[0]
        workflows.export(SITE, str(tmp_path))
        assert {path: (tmp_path / path).read_text().replace(PROGRAM_EXPORT_NOTICE, "") for path in FILES} == FILES

    assert mine(use_the_library) == mine(lambda: None)


@pytest.mark.thorough
def test_hera_global_defaults_do_not_change_the_exported_objects(expected: list[Any]) -> None:
    global_config.namespace = global_config.image = global_config.service_account_name = "theirs"
    global_config.api_version, global_config.script_command = "theirs/v1", ["theirs"]
    defaults = {"scheduler_name": "theirs", "parallelism": 7, "when": "theirs", "timezone": "theirs"}
    for kind in (each for each in vars(hera).values() if isinstance(each, type) and issubclass(each, BaseMixin)):
        global_config.set_class_defaults(kind, **{f.name: defaults[f.name] for f in fields(kind) if f.name in defaults})
    assert render_overlay(SITE) == FILES
    assert contents() == expected
    assert hera.Workflow(name="mine").parallelism == 7


@pytest.mark.thorough
def test_export_calls_neither_pre_build_hooks_nor_the_token_callback_set_in_heras_global_config() -> None:
    for kind in (hera.Script, hera.Steps, hera.Suspend, hera.WorkflowTemplate, hera.CronWorkflow, hera.Workflow):

        def hook(built: Any) -> kind:
            pytest.fail(f"a hook ran for {built.name}")

        global_config.register_pre_build_hook(hook)
    global_config.token = lambda: pytest.fail("the token was fetched")
    assert render_overlay(SITE) == FILES


@pytest.mark.deep
def test_library_builds_identical_hera_objects_in_concurrent_threads(expected: list[Any]) -> None:
    with ThreadPoolExecutor(3) as pool:
        assert list(pool.map(lambda _: contents(), range(3))) == [expected] * 3


@pytest.mark.deep
def test_caller_can_add_a_container_to_the_hera_workflow_template_that_the_library_returns(expected: list[Any]) -> None:
    global_config.host = "https://argo.example"
    with workflows.hera_workflow_template(SITE) as template:
        hera.Container(name="mine", image="busybox")
    assert template.to_dict()["spec"]["templates"][-1]["name"] == "mine"
    assert template.workflows_service.host == "https://argo.example"
    assert contents() == expected


@pytest.mark.parametrize(
    ("parameters", "named"),
    [
        ({"scop": "workers"}, "scope"),
        ({"scope": "wokers"}, "wokers"),
        ({"workflowUid": "x"}, "workflowUid"),
        ({"workersTimeout": None}, "workersTimeout"),
        ({"clusterName": "other"}, "other"),
    ],
)
def test_invalid_workflow_parameters_raise_usage_error(parameters: Any, named: str) -> None:
    with pytest.raises(RunError, match=named) as caught:
        workflows.hera_workflow(SITE, "homelab", parameters)
    assert caught.value.exit_code == 2
