"""The first commands in an empty repository, and the config files that newcomers write."""

import json
import sys
from collections.abc import Iterator
from pathlib import Path

import jsonschema
import pytest
import yaml
from typer.testing import CliRunner, Result

import workflows
from guards.checks.expression import CelMissing, find_compile_error
from workflows.cli import app
from workflows.site import load
from workflows.site.migrations import EARLIER_HEADER
from workflows.yamls.header import GENERATED_HEADER

SITE = Path("rollout.yaml")
INIT = "init --cluster lab --machines v1alpha3/MetalMachine --image registry.test/guards:1"


@pytest.fixture(autouse=True)
def _empty_repository(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.chdir(tmp_path)
    find_compile_error.cache_clear()
    yield
    find_compile_error.cache_clear()


def cli(command: str) -> Result:
    return CliRunner().invoke(app, command.split())


def configure(**keys: object) -> None:
    assert cli(INIT).exit_code == 0
    SITE.write_text(SITE.read_text(encoding="utf-8") + yaml.safe_dump(keys), encoding="utf-8")


def check(expression: str) -> dict[str, object]:
    return {"name": "nodes", "objects": {"apiVersion": "v1", "kind": "Node", "expression": expression}}


@pytest.mark.parametrize("command", ["export", "doctor", "plan", "status", "submit"])
def test_a_command_without_a_config_file_suggests_init(command: str) -> None:
    result = cli(command)
    assert result.exit_code == 2
    assert ":\n      capi-rollout init" in result.stderr


@pytest.mark.thorough
def test_init_without_a_kubeconfig_suggests_an_offline_command_that_works(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "missing"))
    result = cli("init")
    assert result.exit_code == 2
    assert "set KUBECONFIG" in result.stderr
    assert cli(result.stderr.rpartition("capi-rollout ")[2]).exit_code == 0
    assert SITE.exists()


@pytest.mark.deep
def test_init_writes_the_json_schema_file_that_the_generated_config_refers_to() -> None:
    Path("site").mkdir()
    assert cli(f"{INIT} --site site/lab.yaml").exit_code == 0
    text = Path("site/lab.yaml").read_text(encoding="utf-8")
    named = Path("site", text.splitlines()[0].removeprefix("# yaml-language-server: $schema="))
    assert named.read_text(encoding="utf-8") == cli("schema").stdout
    jsonschema.validate(yaml.safe_load(text), json.loads(named.read_text(encoding="utf-8")))


@pytest.mark.thorough
def test_time_zone_of_a_maintenance_window_is_normalized_to_its_official_capitalization() -> None:
    configure(windows=["Mon-Fri  2:00-4:00 europe/berlin", "sat,sun 22:00 90m UTC"])
    assert load(SITE).windows == ("Mon-Fri 2:00-4:00 Europe/Berlin", "sat,sun 22:00 90m UTC")


@pytest.mark.parametrize("field", ["status.phase", "spec.unschedulable", "metadata.name"])
def test_cel_expression_missing_the_object_prefix_fails_export_with_a_hint(field: str) -> None:
    configure(checks=[check(f"{field} == 'x'")])
    result = cli("export")
    assert result.exit_code == 2
    assert f"write object.{field}" in result.stderr


def test_cel_expression_that_starts_with_a_dot_fails_export_with_a_hint() -> None:
    configure(checks=[check(".status.phase == 'Running'")])
    assert "write object.status" in cli("export").stderr


def configure_check(*lines: str) -> None:
    assert cli(INIT).exit_code == 0
    head = "checks:\n  - name: nodes\n    objects:\n      apiVersion: v1\n      kind: Node\n"
    SITE.write_text(SITE.read_text(encoding="utf-8") + head + "".join(f"      {each}\n" for each in lines))


@pytest.mark.parametrize(
    "lines",
    [
        ["expression: ! (object.status.phase == 'Lost')"],
        ["expression: !(object.status.phase == 'Lost')"],
        ["expression: !has(object.spec.taints)"],
        ["expression: !!! has(object.spec.taints)"],
        ["expression: !object.spec.a && object.spec.b"],
        ["selector: ! canary", "expression: has(object.spec)"],
        ["expression: has(object.spec.taints) ? false : true"],
    ],
)
def test_export_asks_for_quotes_around_a_check_value_that_yaml_would_change(lines: list[str]) -> None:
    configure_check(*lines)
    result = cli("export")
    assert result.exit_code == 2
    assert "; quote " in result.stderr
    assert not Path("overlay").exists()


@pytest.mark.parametrize("given", [Path, load, lambda path: load(path).with_hooks()], ids=["path", "site", "copy"])
@pytest.mark.parametrize(
    "build",
    [lambda site: workflows.export(site, "."), workflows.workflow_template, workflows.hera_workflow_template],
    ids=["export", "dict", "hera"],
)
def test_python_api_builds_no_manifest_from_a_check_with_an_unquoted_negation(build, given) -> None:
    configure_check("expression: ! has(object.spec.taints)")
    site = given(SITE)
    with pytest.raises(workflows.SiteError, match=r"rollout.yaml:\d+: expression: YAML drops the leading '!'"):
        build(site)
    assert not Path("overlay").exists()


@pytest.mark.thorough
def test_quoted_negation_is_exported_with_its_exclamation_mark() -> None:
    configure_check('expression: "! has(object.spec.taints)"')
    assert cli("export").exit_code == 0
    assert any("! has(object.spec.taints)" in each.read_text() for each in Path("overlay").rglob("*.yaml"))


@pytest.mark.thorough
def test_config_file_with_an_unquoted_negation_still_loads_for_commands_other_than_export() -> None:
    configure_check("expression: ! has(object.spec.taints)")
    assert [each.name for each in load(SITE).checks] == ["nodes"]
    assert workflows.workflow_template(load(SITE).without_imports())["kind"] == "WorkflowTemplate"  # for `doctor`


@pytest.mark.parametrize("settings", [{"soak": 10}, {"checks": [check("has(object.spec)") | {"stableFor": 10}]}])
def test_duration_given_as_a_number_fails_export_with_the_units_to_choose_from(settings: dict[str, object]) -> None:
    configure(**settings)
    result = cli("export")
    assert result.exit_code == 2
    assert "write 10s, 10m or 10h" in result.stderr


@pytest.mark.parametrize(
    ("window", "hint"), [("Sat 22:00 6 hours", "or 6h"), ("Sat 10pm-4am", "HH:MM"), ("sat", "contains a comma")]
)
def test_window_written_in_words_fails_export_with_the_accepted_form(window: str, hint: str) -> None:
    configure(windows=[window])
    result = cli("export")
    assert result.exit_code == 2
    assert hint in result.stderr


@pytest.mark.deep
def test_export_without_cel_library_warns_but_writes_the_same_files_as_with_it(monkeypatch: pytest.MonkeyPatch) -> None:
    configure(checks=[check("object.status.phase == 'Running'")])
    with monkeypatch.context() as patched:
        patched.setitem(sys.modules, "cel_expr_python", None)
        result = cli("export")
    assert result.exit_code == 0
    assert CelMissing.COMMAND in result.stderr
    result = cli("export --check")
    assert result.exit_code == 0
    assert CelMissing.COMMAND not in result.stderr


@pytest.mark.thorough
def test_export_treats_file_with_an_earlier_releases_header_as_generated_and_updates_it() -> None:
    configure(windows=["sat 22:00 6h"])
    cli("export")
    (file,) = Path("overlay").rglob("rbac.yaml")
    current = file.read_text(encoding="utf-8")
    file.write_text(current.replace(GENERATED_HEADER, EARLIER_HEADER), encoding="utf-8")
    assert cli("export --check").exit_code == 0
    file.write_text(EARLIER_HEADER + "stale: true\n", encoding="utf-8")
    assert (cli("export").exit_code, file.read_text(encoding="utf-8")) == (0, current)
