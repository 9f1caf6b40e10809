"""The import layers are respected, and the code that runs in pods imports few dependencies."""

import ast
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from workflows.site import Site

ROOT = Path(__file__).parents[2]


def python(*arguments: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, *arguments]
    environment = {**os.environ, "PYTHONPATH": str(ROOT)}
    return subprocess.run(command, capture_output=True, text=True, cwd=ROOT, env=environment, check=False)


@pytest.mark.deep
def test_import_linter_contracts_are_kept() -> None:
    done = python("-c", "from importlinter.cli import lint_imports_command as run; run()")
    assert done.returncode == 0, done.stdout
    assert " 0 broken" in done.stdout


@pytest.mark.thorough
def test_core_imports_only_allowlisted_modules_without_io() -> None:
    """The decision code in guards/core may import only listed modules. A denylist would miss new ways to do I/O."""
    pure = (
        "collections collections.abc contextlib dataclasses datetime enum "
        "functools hashlib http ipaddress itertools json math "
    )
    pure += "operator re shlex statistics typing urllib.parse zoneinfo"
    nodes = [node for file in (ROOT / "guards/core").rglob("*.py") for node in ast.walk(ast.parse(file.read_text()))]
    imported = {str(node.module) for node in nodes if isinstance(node, ast.ImportFrom)}
    imported |= {each.name for node in nodes if isinstance(node, ast.Import) for each in node.names}
    assert {name for name in imported if not name.startswith("guards.")} == set(pure.split())


@pytest.mark.thorough
def test_step_imports_no_cli_or_simulator_dependencies() -> None:
    step = "guards.__main__, guards.start, guards.runner.remediator, guards.talos.client, guards.kube.api.transport"
    loaded = set(python("-c", f"import sys, {step}; print(*sys.modules)").stdout.split())
    assert {"guards.steps", "guards.talos.client", "urllib3"} <= loaded
    assert not loaded & {"hera", "typer", "rich", "kubernetes", "pathspec", "workflows", "guards.simulator"}


@pytest.mark.thorough
def test_supervising_step_loads_none_of_the_libraries_that_the_image_has_for_hooks() -> None:
    """This imports every module that the step may load on demand. Only the storage steps run in other pods."""
    files = [file.relative_to(ROOT).with_suffix("") for file in (ROOT / "guards").rglob("[a-z]*.py")]
    parts = [file.parts for file in files if file.parts[1] != "simulator"]
    modules = [".".join(each) for each in parts if each[1] != "storage" or each[-1] in ("copies", "profile")]
    loaded = set(python("-c", f"import sys, {', '.join(modules)}; print(*sys.modules)").stdout.split())
    assert {"guards.steps", "guards.kube.api.kubeconfig", "guards.storage.copies"} <= loaded
    assert not loaded & {"kubernetes", "websocket", "aiohttp", "requests"}


@pytest.mark.thorough
def test_watch_only_step_does_not_import_remediation_code() -> None:
    loaded = set(python("-c", "import sys, guards.start; print(*sys.modules)").stdout.split())
    assert loaded & {"guards.steps", "guards.runner.remediator", "grpclib", "cryptography"} == {"guards.steps"}


@pytest.mark.thorough
def test_step_entry_point_imports_no_heavy_libraries_so_signal_handlers_are_installed_early() -> None:
    probe = "import sys, guards.__main__; print(*sys.modules)"
    assert set(python("-c", probe).stdout.split()) & {"guards", "urllib3", "pydantic"} == {"guards"}


def _loaded_by(code: str) -> set[str]:
    probe = f"import atexit, sys; atexit.register(lambda: print(*sys.modules)); {code}"
    return set(python("-c", probe).stdout.splitlines()[-1].split())


NOT_FOR_A_SIMULATION = {
    "guards.checks.linstor.controller",
    "guards.kube.api.transport",
    "guards.runner.backstop",
    "rich",
    "workflows.connect.connection",
    "workflows.live.run",
    "workflows.submission.workflow",
}


@pytest.mark.thorough
def test_rehearsal_loads_nothing_that_only_a_real_cluster_or_a_terminal_needs() -> None:
    loaded = _loaded_by("from workflows.__main__ import main; sys.argv[1:] = ['rehearse', 'converged']; main()")
    assert "guards.steps" in loaded
    assert not loaded & {*NOT_FOR_A_SIMULATION, "hera", "urllib3", "ssl"}


@pytest.mark.deep
def test_simulate_loads_nothing_that_only_a_real_cluster_or_a_terminal_needs() -> None:
    loaded = _loaded_by("from workflows import simulate; simulate('rollout.yaml', changed=[])")
    assert "workflows.exporter.files" in loaded
    assert not loaded & {*NOT_FOR_A_SIMULATION, "typer"}


@pytest.mark.thorough
def test_paths_in_architecture_page_exist() -> None:
    """Every path in docs/design/architecture.md that has a folder exists."""
    page = (ROOT / "docs/design/architecture.md").read_text()
    named = re.findall(r"`((?:guards|workflows|tests|docs|overlay|scripts)/[^` ]+)", page)
    assert len(named) > 20
    assert [path for path in named if not (ROOT / path).exists()] == []


@pytest.mark.thorough
def test_keys_of_the_optional_parts_in_architecture_page_exist() -> None:
    section = (ROOT / "docs/design/architecture.md").read_text().partition("## Optional parts")[2].partition("## ")[0]
    keys = re.findall(r"`([\w.]+)`", " ".join(re.findall(r"^\| [^|]+", section, re.MULTILINE)))
    schema = Site.model_json_schema()
    assert len(keys) > 10
    for key in keys:
        top, _, nested = key.partition(".")
        field = schema["properties"][top]
        if nested:
            assert nested in schema["$defs"][field["$ref"].rpartition("/")[2]]["properties"]


@pytest.mark.thorough
def test_only_the_parameters_derive_the_kind_of_a_run() -> None:
    """`model_copy` would leave the stored kind behind, and a rule that reads the flag could disagree with it."""
    use = re.compile(r'parameters\.repair\b|"(replace_machine|repair_machines)":|"repair": (True|False)')
    sources = [file for package in ("guards", "workflows") for file in (ROOT / package).rglob("*.py")]
    assert [file.name for file in sources if use.search(file.read_text())] == ["parameters.py"]
