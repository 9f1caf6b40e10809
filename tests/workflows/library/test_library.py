"""The public Python API: its names, its type hints, and an import that loads no dependencies."""

import ast
import inspect
import subprocess
import sys
from pathlib import Path

import pytest

import guards
import workflows
from guards.core.verdict import Decision
from guards.parameters import Parameters
from guards.simulator.rehearsals.scenarios import SCENARIOS
from guards.steps import Environment, run_step
from workflows.site import Site, SiteError

ROOT = Path(__file__).parents[3]


@pytest.fixture
def site() -> Site:
    return Site.load(ROOT / "tests/support/defaults/rollout.yaml")


def test_the_public_names_are_documented() -> None:
    assert set(workflows.__all__) == set(workflows._DEFINITIONS) >= {"Site", "export", "trigger", "workflow_template"}
    assert all(getattr(workflows, name).__doc__ for name in workflows.__all__)
    with pytest.raises(AttributeError, match="no attribute 'exprot'"):
        getattr(workflows, "exprot")  # noqa: B009 - mypy knows that it is not there


@pytest.mark.parametrize("package", [guards, workflows])
def test_signature_of_each_public_function_can_be_inspected(package) -> None:
    """That evaluates the annotations, and so fails for an unquoted name that only a type checker imports."""
    functions = list(filter(inspect.isfunction, (getattr(package, name) for name in package.__all__)))
    assert functions
    assert all("return" in inspect.get_annotations(function) for function in functions)


def test_no_submodule_of_workflows_has_the_same_name_as_a_public_function_or_class() -> None:
    """Importing a module `workflows.export` would replace the function of the same name."""
    assert [name for name in workflows.__all__ if (ROOT / f"workflows/{name}.py").exists()] == []


@pytest.mark.deep
def test_type_checkers_resolve_each_public_name_to_the_object_that_is_imported_lazily_at_runtime() -> None:
    """A type checker must resolve each public name to the same object as the lazy import."""
    tree = ast.parse((ROOT / "workflows/__init__.py").read_text())
    [block] = [node for node in tree.body if isinstance(node, ast.If) and isinstance(node.body[0], ast.ImportFrom)]
    told = {name.asname or name.name: (node.module, name.name) for node in block.body for name in node.names}
    assert told == workflows._DEFINITIONS
    assert all((ROOT / package / "py.typed").exists() for package in ("guards", "workflows"))


@pytest.mark.thorough
def test_importing_workflows_loads_no_third_party_package() -> None:
    code = "import sys, workflows; print(*{name.split('.')[0] for name in sys.modules} - sys.stdlib_module_names)"
    done = subprocess.run(
        [sys.executable, "-I", "-S", "-c", f"import sys; sys.path.append('.'); {code}"],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=True,
    )
    assert set(done.stdout.split()) - {"__main__"} == {"workflows"}


@pytest.mark.thorough
def test_export_template_and_trigger_functions_build_the_manifests(site: Site, tmp_path: Path) -> None:
    exported = workflows.export(site, tmp_path)
    assert len(exported.changes) == len(exported.files) > 10
    assert workflows.export(site, tmp_path, check=True).changes == ()
    assert workflows.workflow_template(site)["kind"] == "WorkflowTemplate"
    assert [document["kind"] for document in workflows.trigger(site)] == ["Sensor", "EventSource"]


def test_step_can_be_run_from_python_with_cluster_clock_and_parameters(capsys: pytest.CaptureFixture[str]) -> None:
    world = SCENARIOS["healthy"].simulation()
    result = run_step("preflight", Environment(world, world), Parameters(cluster_name="homelab"))
    assert (result.exit, result.decision) == (0, Decision.ROLL)
    assert result.sentence in capsys.readouterr().out


def test_export_raises_if_the_only_argument_names_an_unknown_pool(site: Site, tmp_path: Path) -> None:
    with pytest.raises(SiteError, match="no pool nope"):
        workflows.export(site, tmp_path, check=True, only="nope")


def test_submit_and_wait_functions_raise_a_usage_error_for_arguments_of_the_wrong_type(site: Site) -> None:
    for call in (
        lambda: workflows.submit(7),
        lambda: workflows.submit(site, parameters=["scope"]),
        lambda: workflows.wait("capi-homelab-x7k2p", timeout="3h"),
    ):
        with pytest.raises(workflows.RunError, match="expected") as caught:
            call()
        assert caught.value.exit_code == 2


@pytest.mark.deep
def test_config_file_path_is_accepted_in_place_of_a_site_object(site: Site) -> None:
    path = str(ROOT / "tests/support/defaults/rollout.yaml")
    assert workflows.workflow_template(path) == workflows.workflow_template(site)
    assert workflows.trigger(path) == workflows.trigger(site)
    with pytest.raises(SiteError, match=r"none\.yaml"):
        workflows.hera_backstop("none.yaml")


@pytest.mark.parametrize(
    ("arguments", "named"),
    [
        ({"parameters": {"workersTimeout": "soon"}}, "workersTimeout"),
        ({"parameters": {"repairAfter": "soon"}}, "repairAfter.*soon"),
        ({"kubeconfig": "none"}, "kubeconfig none"),
        ({"site": "none.yaml"}, "none.yaml"),
        ({"cluster": "a/homelab", "parameters": {"clusterNamespace": "b"}}, "a/homelab"),
    ],
)
def test_library_errors_name_python_arguments_not_cli_flags(site: Site, arguments: dict, named: str) -> None:
    with pytest.raises(workflows.RunError, match=named) as caught:
        workflows.submit(**{"site": site} | arguments)
    assert caught.value.exit_code == 2
    assert "--" not in str(caught.value)
