"""The templates of hooks, and the programs that are generated from `@script` functions."""

import base64
import json
import re
import subprocess
import sys
from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest
import yaml
from hera.shared import global_config
from hera.workflows import Container, Steps, Workflow, script

from guards.shared.argo.hooks import HOOK_INPUTS, Phase
from tests.support.export.hooked import DRAIN, MINE, NOTIFY, by_name, named, written
from workflows import Hook, Site, SiteError, hera_workflow_template
from workflows.manifests.hooks import templates
from workflows.template import build

BEFORE = "beforeMachine"
LEAF = "hook-before-machine-mine"
PLAIN = "@script()\ndef hook(machine): pass\n"
AWKWARD = ["1.10", "", "null", "'''\"\"\"; raise SystemExit(9) #", "{{workflow.name}} $$ $(HOME)", "a\nb\\", "ü☃"]


def mine(folder: Path, code: str, **more: Any) -> Any:
    return by_name(written(folder, {BEFORE: [MINE | more]}, code))[LEAF]


def run(template: Any, **values: str) -> subprocess.CompletedProcess[str]:
    """Run the template's script without site-packages, and therefore without Hera."""
    source = template["script"]["source"]
    assert not re.search(r"\{\{|\$\$", source)
    encoded = base64.b64encode(json.dumps(dict.fromkeys(HOOK_INPUTS, "") | values).encode()).decode()
    command = [sys.executable, "-S", "-c", source]
    return subprocess.run(command, env={"ROLLOUT_VALUES": encoded}, capture_output=True, encoding="utf-8")


@pytest.mark.thorough
@pytest.mark.parametrize("text", AWKWARD)
def test_script_hook_receives_values_and_constants_as_unmodified_strings(text: str, tmp_path: Path) -> None:
    code = """
        from typing import Annotated
        @script(
            image="mine:1",
        )
        def hook(new_version: Annotated[str, Parameter()], constant: str, other: int = 3) -> list[str]:
            print("only for the log")
            return [new_version, constant, other]
    """
    done = run(mine(tmp_path, code, **{"with": {"constant": text}}), new_version=text)
    assert (json.loads(done.stdout), done.stderr) == ([text, text, 3], "only for the log\n")


@pytest.mark.thorough
@pytest.mark.parametrize("doubled", ["{{", "$$"])
def test_field_of_an_f_string_gets_no_backslash_which_older_pythons_reject(doubled: str, tmp_path: Path) -> None:
    template = mine(tmp_path, f"""@script()\ndef hook(node):\n    return f"{{node + '{doubled}'}}"\n""")
    assert "\\" not in template["script"]["source"]
    assert run(template, node="n").stdout == f"n{doubled}\n"


@pytest.mark.thorough
def test_annotation_may_name_what_is_not_imported_unless_the_parameter_gets_a_value(tmp_path: Path) -> None:
    template = mine(tmp_path, "@script()\ndef hook(node: str, limit: Decimal = 0) -> Decimal:\n    return node\n")
    assert run(template, node="n").stdout == "n\n"
    with pytest.raises(SiteError, match="parameter node has an undefined name"):
        mine(tmp_path, "@script()\ndef hook(node: Optional[str]): pass\n")


@pytest.mark.thorough
def test_doubled_braces_and_dollar_signs_in_hook_source_are_preserved(tmp_path: Path) -> None:
    expression = r"""[f"{{{node}}}", "{{{a}}", r"{{\d$$", rf"{{\d{node}", rb'{{'.decode(), len({{1: 2}[1]}), "$$$"]"""
    template = mine(tmp_path, f"@script()\ndef hook(node):\n    # {{{{ comment\n    return {expression}\n")
    assert json.loads(run(template, node="n").stdout) == eval(expression, {"node": "n"})


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("body", "code", "result"),
    [("print(values['pool'])", 0, "p\n"), ("return values['a-b']", 0, "1.10\n"), ("raise OSError", 1, "")],
)
def test_python_hook_can_give_its_result_by_returning_it_or_by_printing_it(
    body: str, code: int, result: str, tmp_path: Path
) -> None:
    done = run(mine(tmp_path, f"@script()\ndef hook(**values): {body}", **{"with": {"a-b": "1.10"}}), pool="p")
    assert (done.returncode, done.stdout) == (code, result)


@pytest.mark.thorough
def test_multiline_strings_in_nested_hook_function_keep_their_indentation(site: Site) -> None:
    @script()
    def take_notes(machine):
        return f"""{machine}
        indented"""

    with Workflow(name="other") as other, Steps(name="steps"):
        template = by_name(site.with_hooks(after_machine=[take_notes]))["hook-after-machine-take-notes"]
    assert run(template, machine="m").stdout == take_notes("m") + "\n"
    assert (template["script"]["image"], len(other.templates)) == (site.image.reference, 1)


def test_with_hooks_accepts_script_functions_containers_and_hook_objects(site: Site) -> None:
    @script(image="python:3.10")
    def explicit():
        pass

    given = [explicit, Container(name="box", image="box:1"), Hook(name="again", python=explicit, retries=0)]
    found = by_name(site.with_hooks(before_rollout=given))
    assert [step["name"] for (step,) in found["before-rollout"]["steps"]] == ["explicit", "box", "again"]
    assert found["hook-before-rollout-again"]["script"]["image"] == "python:3.10"


def test_script_decorator_options_and_hook_config_both_appear_in_the_argo_template(tmp_path: Path) -> None:
    code = """
        @script(image="python:3.10", env=[Env(name="A", value="b")], volumes=EmptyDirVolume(name="v", mount_path="/v"))
        def hook(): pass
    """
    template = mine(tmp_path, code, serviceAccountName="rook", timeout="90s", retries=1)
    assert (template["script"]["image"], template["script"]["env"][-1]) == ("python:3.10", {"name": "A", "value": "b"})
    assert (template["volumes"][0]["name"], template["script"]["volumeMounts"][0]["name"]) == ("v", "v")
    assert (template["serviceAccountName"], template["retryStrategy"]["limit"]) == ("rook", "1")
    assert (template["activeDeadlineSeconds"], template["timeout"]) == (90, "90s")
    assert template["inputs"]["parameters"][0] == {"name": "machine"}


@pytest.mark.thorough
def test_deadline_and_retries_from_script_decorator_are_kept_unless_hook_config_overrides_them(tmp_path: Path) -> None:
    code = "@script(active_deadline_seconds=77, retry_strategy=RetryStrategy(limit=7))\ndef hook(): pass"
    own, overridden = mine(tmp_path, code), mine(tmp_path, code, timeout="10m", retries=2)
    assert (int(own["activeDeadlineSeconds"]), int(own["retryStrategy"]["limit"])) == (77, 7)
    assert (overridden["activeDeadlineSeconds"], overridden["retryStrategy"]["limit"]) == (600, "2")


@pytest.mark.thorough
def test_hera_global_config_is_isolated_between_caller_and_hook_file(
    site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    expected = mine(tmp_path, PLAIN)
    monkeypatch.setattr(global_config, "_image", "callers:1")
    monkeypatch.setattr(global_config, "script_command", ["ruby"])
    assert mine(tmp_path, PLAIN + "global_config.image = 'files:1'") == expected
    assert (global_config.image, expected["script"]["image"]) == ("callers:1", site.image.reference)


def test_hook_file_can_import_sibling_modules_without_side_effects(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "sibling.py").write_text("IMAGE = 'shared:1'\nprint('noise')")
    template = mine(tmp_path, "from sibling import IMAGE\n@script(image=IMAGE)\ndef hook(): pass")
    assert (template["script"]["image"], capsys.readouterr().out) == ("shared:1", "")
    assert "sibling" not in sys.modules
    assert not (tmp_path / "__pycache__").exists()


@pytest.mark.parametrize(
    ("code", "more", "error"),
    [
        ("", {"python": "absent.py:hook"}, "absent.py cannot be read"),
        ("hooks = 1", {}, "mine.py defines no hook"),
        ("1 / 0", {}, "mine.py:3 raised ZeroDivisionError"),
        ("raise SystemExit(0)", {}, "raised SystemExit"),
        ("def (", {}, "raised SyntaxError"),
        ("def hook(): pass", {}, "not a Hera template"),
        ("hook = Container", {}, "not a Hera template"),
        ("@script()\ndef hook(mashine): pass", {}, "parameter mashine is not a value"),
        ("hook = Container(name='a', inputs=[Parameter(name='b')])", {}, "parameter b is not a value"),
        (PLAIN, {"with": {"extra": "a"}}, "has no parameter extra"),
        ("@script()\ndef hook(url): pass", {"with": {"ulr": "a"}}, "no parameter ulr, did you mean url"),
        ("@script()\ndef hook(url=''): pass", {"with": {"ulr": "a"}}, "no parameter ulr, did you mean url"),
        ("@script()\ndef hook(prepard=''): pass", {}, "keep its default, did you mean prepared"),
        ("@script()\ndef hook(dry_run: bool = True): pass", {"with": {"dry_run": "false"}}, "annotated as bool"),
        ("@script()\ndef hook(addresses: 'list[str]'): pass", {}, "addresses is annotated as"),
        ("@script\ndef hook(): pass", {}, "mine.py:3 has @script without parentheses"),
        ("import json\n@script()\ndef hook(): return [json for _ in 'a']", {}, "uses json from outside"),
        ("N = 1\n@script()\ndef hook(n=N): pass", {}, "uses N from outside"),
        ("@script()\nasync def hook(): pass", {}, "coroutine"),
        ("import functools\n@script()\n@functools.cache\ndef hook(): pass", {}, "decorator besides"),
        ("hook = Steps(name='a', sub_steps=[Step(name='b', template='c')])", {}, "cannot be included"),
        ("hook = Suspend(name='a')", {}, "runs no pod"),
        ("@script(volumes=[Volume(size='1Gi', mount_path='/v')])\ndef hook(): pass", {}, "PersistentVolumeClaim"),
        ("@script(service_account_name='capi-rollout-runner')\ndef hook(): pass", {}, "belongs to the orchestrator"),
        ("hook = Container(name='a', pod_spec_patch='serviceAccountName: capi-rollout-sensor')", {}, "belongs to"),
        ("@script(service_account_name='rook')\ndef hook(): pass", {}, "serviceAccountName to rook"),
    ],
)
def test_error_for_invalid_python_hook_names_the_hook_the_cause_and_the_fix(
    code: str, more: Any, error: str, tmp_path: Path
) -> None:
    with pytest.raises(SiteError, match=rf"(?s)^beforeMachine hook mine \(\w+.py:hook\): (?=.*{error}).*Next: "):
        mine(tmp_path, code, **more)


@pytest.mark.parametrize(
    ("phase", "hook", "code", "value"),
    [
        (BEFORE, MINE, "@script()\ndef hook(successor): pass", "successor"),
        ("afterRollout", MINE, "@script()\ndef hook(*, prepared): pass", "prepared"),
        ("afterMachine", MINE, "hook = Container(name='a', inputs=[Parameter(name='outcome')])", "outcome"),
        ("beforeRollout", DRAIN | {"inputs": ["successor_node"]}, "", "successor_node"),
    ],
)
def test_config_is_invalid_if_a_hook_requires_an_input_that_is_always_empty_in_its_phase(
    phase: str, hook: Any, code: str, value: str, tmp_path: Path
) -> None:
    with pytest.raises(SiteError, match=f"{phase} hook .* requires {value}, which is always empty in {phase}.*Next: "):
        by_name(written(tmp_path, {phase: [hook]}, code))


def test_hook_function_may_have_parameters_that_are_annotated_as_str_or_have_default_values(tmp_path: Path) -> None:
    code = "@script()\ndef hook(node: 'str', pool: str | None = None, rook_namespace='', mode: int = 1): pass"
    assert mine(tmp_path, code)


@pytest.mark.thorough
def test_hook_function_may_declare_a_parameter_in_any_hook_phase_if_it_has_a_default(tmp_path: Path) -> None:
    code = "@script()\ndef hook(prepared='', outcome=None, **values): pass"
    assert by_name(written(tmp_path, {phase.value: [MINE] for phase in Phase}, code))


@pytest.mark.parametrize(
    ("top", "pool", "error"),
    [
        ([], [], "pool homelab-control-plane of cluster homelab has no beforeMachine hook"),
        ([], ["mine"], "pool homelab-control-plane of cluster homelab has no beforeMachine hook"),
        (["a"], ["b"], r"pool homelab-workers of cluster homelab has several beforeMachine hooks \(a, b\)"),
        (["a"], [], ""),
        (["a"], ["mine"], ""),
    ],
)
def test_config_is_rejected_if_it_is_unclear_which_before_hook_supplies_the_input_of_an_after_hook(
    top: list[str], pool: list[str], error: str, tmp_path: Path
) -> None:
    given = {BEFORE: named(*top), "afterMachine": [MINE]}
    path = written(tmp_path, given, "@script()\ndef hook(prepared): pass", pool={BEFORE: named(*pool)})
    with pytest.raises(SiteError, match=f"requires prepared, but {error}.*Next: ") if error else nullcontext():
        by_name(path)


def test_template_of_each_hook_phase_calls_its_hooks_in_configured_order(tmp_path: Path) -> None:
    found = by_name(written(tmp_path, {phase.value: [NOTIFY, DRAIN] for phase in Phase}))
    for phase in Phase:
        template = found[phase.template]
        assert template["inputs"] == {"parameters": [{"name": "call"}]}
        assert template["failFast"] is False
        assert [step["name"] for (step,) in template["steps"]] == ["notify", "drain"]
        assert {"continueOn" in step for (step,) in template["steps"]} == {phase is Phase.AFTER_ROLLOUT}
        assert ("outputs" in template) == (phase is Phase.BEFORE_MACHINE)
    assert "steps['notify'].outputs.result" in json.dumps(found["before-machine"])  # or Argo captures no stdout


def test_container_hook_gets_every_value_as_environment_variable(tmp_path: Path) -> None:
    found = by_name(written(tmp_path, {BEFORE: [NOTIFY | {"with": {"channel": "ops"}}]}))
    env = {each["name"] for each in found["hook-before-machine-notify"]["container"]["env"]}
    assert env == {f"ROLLOUT_{name.upper()}" for name in (*HOOK_INPUTS, "channel", "values")}
    assert {"name": "channel", "value": "ops"} in found["before-machine"]["steps"][0][0]["arguments"]["parameters"]


@pytest.mark.thorough
def test_workflow_defaults_use_the_hook_service_account_and_the_longest_template_ref_hook_timeout(
    tmp_path: Path,
) -> None:
    given = {BEFORE: [DRAIN, NOTIFY | {"timeout": "2h"}], "afterMachine": [DRAIN | {"timeout": "1h"}]}
    site = Site.load(written(tmp_path, given))
    fields = {"serviceAccountName": "capi-rollout-hook", "templateDefaults": {"activeDeadlineSeconds": 3600}}
    assert templates.workflow_fields(site) == fields
    ours = [each for each in build(site)["spec"]["templates"] if "script" in each]
    assert {(each["serviceAccountName"], each["activeDeadlineSeconds"]) for each in ours} == {
        ("capi-rollout-runner", "31536000")
    }


@pytest.mark.deep
def test_argo_lint_accepts_every_kind_of_hook(tool: Callable[[str], str], tmp_path: Path) -> None:
    code = """
        @script()
        def hook(machine, prepared=""):
            return f"{{{machine}}} {{inputs.parameters.absent}}"
        box = Container(name="box", command=["echo", "{{inputs.parameters.node}}"], inputs=[Parameter(name="node")])
        shell = Script(name="shell", command=["sh"], source="echo 1")
        resource = Resource(name="resource", action="get", manifest="{apiVersion: v1, kind: Pod, metadata: {name: a}}")
    """
    objects = [{"name": name, "python": f"mine.py:{name}"} for name in ("box", "shell", "resource")]
    given = {phase.value: [MINE, NOTIFY, DRAIN, *objects] for phase in Phase}
    site = Site.load(written(tmp_path, given, code, windows=["sat 22:00 6h"]))
    drain = {"name": "drain", "inputs": {"parameters": [{"name": "machine"}, {"name": "node"}]}}
    ops = {
        "apiVersion": "argoproj.io/v1alpha1",
        "kind": "WorkflowTemplate",
        "metadata": {"name": "ops", "namespace": site.argo.namespace},
        "spec": {"templates": [drain | {"container": {"image": "ops:1"}}]},
    }
    (tmp_path / "lint").mkdir()
    for name, document in {"ops": ops, "rollout": build(site)}.items():
        (tmp_path / "lint" / f"{name}.yaml").write_text(yaml.safe_dump(document))
    command = [tool("argo"), "lint", "--offline", "--strict", "--no-color", str(tmp_path / "lint")]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "no linting errors found" in done.stdout, done.stdout + done.stderr


@pytest.mark.thorough
def test_hera_workflow_template_with_hooks_equals_built_manifest(tmp_path: Path) -> None:
    site = Site.load(written(tmp_path, {BEFORE: [MINE, NOTIFY, DRAIN]}, PLAIN))
    assert hera_workflow_template(site).to_dict() == build(site)


@pytest.mark.thorough
def test_only_log_in_message_lets_the_log_of_a_hook_into_the_message_of_its_argo_node(tmp_path: Path) -> None:
    assert "terminationMessagePolicy" not in mine(tmp_path, PLAIN)["script"]
    assert mine(tmp_path, PLAIN, logInMessage=True)["script"]["terminationMessagePolicy"] == "FallbackToLogsOnError"
    with pytest.raises(ValueError, match="set terminationMessagePolicy"):
        Hook(name="own", template_ref={"name": "ops", "template": "echo"}, log_in_message=True)


@pytest.mark.thorough
def test_after_rollout_hooks_also_run_if_the_run_is_stopped_or_fails(tmp_path: Path) -> None:
    spec = build(written(tmp_path, {"afterRollout": [NOTIFY]}))["spec"]
    hook = spec["hooks"]["cut-short"]
    assert hook["expression"] == "workflow.status in ['Failed', 'Error']"
    (cut_short,) = (each for each in spec["templates"] if each["name"] == hook["template"])
    assert [step["hooks"]["exit"]["template"] for (step,) in cut_short["steps"]] == ["finish"]
