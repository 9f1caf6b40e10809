"""`export` rejects a hook that is certain to fail, warns about a likely mistake, and is silent otherwise."""

import textwrap
from pathlib import Path
from typing import Any

import pytest

from guards.shared.argo.hooks import HOOK_INPUTS, Phase
from tests.support.export.fixtures import REPOSITORY
from tests.support.export.hooked import DRAIN, EXAMPLE, MINE, NOTIFY, by_name, written
from workflows import Site, SiteError, export
from workflows.exporter.hook_notes import collect_hook_warnings
from workflows.manifests.hooks.values import SAMPLE_VALUES_BY_PHASE

BEFORE, AFTER, END = "beforeMachine", "afterMachine", "afterRollout"
OTHER = {"name": "mine", "python": "mine.py:other"}


def code(body: str, options: str = "", signature: str = "()") -> str:
    return f"@script({options})\ndef hook{signature}:\n{textwrap.indent(body, '    ')}\n"


def said(folder: Path, source: str, hooks: Any = None) -> str:
    (folder / "sibling.py").touch()
    site = Site.load(written(folder, hooks or {BEFORE: [MINE]}, source))
    return "\n".join(collect_hook_warnings(site, by_name(site)))


@pytest.mark.parametrize(
    ("body", "module"),
    [
        ("import boto3", "boto3"),
        ("import json, hera.workflows as h", "hera.workflows"),
        ("from workflows import Site", "workflows"),
        ("from sibling import helper", "sibling"),
        ("from google.cloud import storage", "google.cloud"),
        ("from google import auth", "google.auth"),
        ("import tkinter", "tkinter"),
        ("import telnetlib", "telnetlib"),
        ("import importlib\nimportlib.import_module('boto3')", "boto3"),
        ("from importlib import import_module\nx = import_module(name='boto3')", "boto3"),
        ("__import__('boto3')", "boto3"),
        ("def inner():\n    import boto3\ninner()", "boto3"),
        ("try:\n    import boto3\nexcept KeyError:\n    pass", "boto3"),
    ],
)
def test_import_that_the_step_image_lacks_is_rejected(body: str, module: str, tmp_path: Path) -> None:
    with pytest.raises(SiteError, match=rf"imports {module}, which the step image lacks.*@script\(image=\.\.\.\)"):
        said(tmp_path, code(body))


@pytest.mark.parametrize(("name", "tag"), [("guards", "0.3.0-ssh"), ("guards-with-ssh", "0.3.0")])
def test_import_only_warns_if_the_step_image_may_be_extended(name: str, tag: str, tmp_path: Path) -> None:
    image = {"name": f"registry.example.org/{name}", "tag": tag}
    site = Site.load(written(tmp_path, {BEFORE: [MINE]}, code("import paramiko"), image=image))
    assert "imports paramiko" in "".join(collect_hook_warnings(site, by_name(site)))


@pytest.mark.parametrize(("body", "name"), [("return json.dumps(1)", "json"), ("node = 'a'\nprint(nod)", "nod")])
def test_name_that_is_neither_imported_nor_defined_is_rejected(body: str, name: str, tmp_path: Path) -> None:
    with pytest.raises(SiteError, match=f"uses {name} without importing"):
        said(tmp_path, code(body, "image='mine:1'"))


def test_imports_of_a_script_given_as_text_are_checked(tmp_path: Path) -> None:
    with pytest.raises(SiteError, match="imports boto3"):
        said(tmp_path, "hook = Script(name='a', command=['python3'], source='import boto3')")


@pytest.mark.parametrize("body", ["from . import sibling", "from .sibling import helper"])
def test_relative_import_is_rejected_in_any_image(body: str, tmp_path: Path) -> None:
    with pytest.raises(SiteError, match="relative import"):
        said(tmp_path, code(body, "image='mine:1'"))


@pytest.mark.parametrize("source", ["import absent", "import rich\n" + code("rich.print()")])
def test_advice_to_move_an_import_mentions_the_image(source: str, tmp_path: Path) -> None:
    with pytest.raises(SiteError, match=r"Next: .*@script\(image="):
        said(tmp_path, source)


@pytest.mark.parametrize(
    ("source", "warning"),
    [
        (code("if node:\n    import boto3", signature="(node)"), "imports boto3"),
        (code("def unused():\n    import boto3"), "imports boto3"),
        (code("try:\n    import boto3\nexcept ImportError:\n    raise SystemExit(1)"), "imports boto3"),
        (code("try:\n    import ujson\nexcept ImportError:\n    import simplejson"), "imports simplejson"),
        (code("import sys\nsys.path.append('/mounted')\nimport boto3"), "imports boto3"),
        (code("import os\nos.system('python -m pip install --user boto3')\nimport boto3"), "imports boto3"),
        (code("import boto3", "env=[Env(name='PYTHONPATH', value='/mounted')]"), "imports boto3"),
        (code("import boto3", f"image={Site.load(EXAMPLE).image.reference!r}"), "imports boto3"),
        (code("if node:\n    print(json.dumps(node))", signature="(node)"), "uses json, which is not defined"),
        (code("import pip"), "only some builds"),
        (code("import sibling", "image='mine:1'"), "no file beside the hook"),
        (code("import requests", "image='python:3.13-slim'"), "python:3.13-slim may lack"),
        (code("import subprocess\ncommand = ['kubectl', 'version']\nsubprocess.run(command)"), "runs kubectl"),
        (code("return check()", signature="(check=print) -> bool"), "returns bool"),
        (code("return False"), "returns `False`"),
        (code("safe = node != 'a'\nreturn safe", signature="(node)"), "returns `node != 'a'`"),
        (code("return 1 if node else 'fine'", signature="(node)"), "returns `1`"),
        (code("import subprocess\nreturn subprocess.run(['true']).returncode"), "returncode"),
        (code("return ValueError('no')"), "returns `ValueError"),
        (code("return False, 'why'"), "raise an exception"),
        (code("return {'ok': node}", signature="(node)"), "raise an exception"),
        (code("return f'ERROR: {node}'", signature="(node) -> str"), "raise an exception"),
        (code("import os\nreturn os.path.exists('/ok')"), "raise an exception"),
        (code("import sys\nsys.exit(False)"), "exit code 0"),
    ],
)
def test_likely_mistake_is_a_warning(source: str, warning: str, tmp_path: Path) -> None:
    (line,) = said(tmp_path, source).splitlines()
    assert line.startswith("warning: beforeMachine hook mine (mine.py:hook): ")
    assert warning in line


@pytest.mark.parametrize(
    "source",
    [
        code("import requests, yaml, os.path, csv, guards\nfrom kubernetes import client\nfrom google import protobuf"),
        code("try:\n    import boto3\nexcept (ImportError, OSError):\n    boto3 = None"),
        code("import contextlib\nwith contextlib.suppress(ImportError):\n    import boto3"),
        code("import typing\nif typing.TYPE_CHECKING:\n    import boto3"),
        code("import boto3, subprocess\nsubprocess.run(['kubectl'])", "image='mine:1'"),
        code("global seen\nseen = [each for each in range(2)]\nprint(seen, __name__)"),
        code("local: Absent = node\nclass A:\n    b = 1\n    c = b\nprint(A, local)", signature="(node) -> 'Absent'"),
        code("try:\n    print(unicode)\nexcept NameError:\n    pass"),
        code("def ready():\n    return False\nassert ready()"),
        code("return f'ticket for {node}'", signature="(node)"),
        code("return node", signature="(node)"),
        "hook = Script(name='a', command=['sh'], source='import boto3')",
    ],
)
def test_working_hook_gets_no_warning(source: str, tmp_path: Path) -> None:
    assert said(tmp_path, source) == ""


@pytest.mark.parametrize("name", ["pool", "machine", "node", "addresses", "old_version", "new_version"])
@pytest.mark.thorough
def test_after_rollout_hook_may_not_require_a_value_of_a_machine(name: str, tmp_path: Path) -> None:
    source = code("pass", signature=f"({name})")
    for hook in (MINE, DRAIN | {"inputs": [name]}):
        with pytest.raises(SiteError, match=f"requires {name}, which is always empty in afterRollout"):
            said(tmp_path, source, {END: [hook]})
    assert said(tmp_path, source, {"beforeRollout": [MINE]}) == ""


@pytest.mark.parametrize(
    ("hook", "source"),
    [
        (MINE, code("print(node)", signature="(node='')")),
        (MINE, code("print(values['node'])", signature="(**values)")),
        (NOTIFY | {"container": {"image": "a", "args": ["$(ROLLOUT_NODE)"]}}, ""),
    ],
)
@pytest.mark.thorough
def test_use_of_an_empty_value_warns_unless_the_hook_also_runs_where_it_is_set(
    hook: Any, source: str, tmp_path: Path
) -> None:
    assert "uses node, which is always empty in afterRollout" in said(tmp_path, source, {END: [hook]})
    assert said(tmp_path, source, {BEFORE: [hook], END: [hook]}) == ""


@pytest.mark.parametrize(("body", "warns"), [("pass", True), ("print(1)", False), ("return ['a']", False)])
@pytest.mark.thorough
def test_use_of_prepared_warns_if_the_before_hook_has_no_result(body: str, warns: bool, tmp_path: Path) -> None:
    source = code(body) + "@script()\ndef other(prepared=''): print(prepared)"
    assert bool(said(tmp_path, source, {BEFORE: [MINE], AFTER: [OTHER]})) is warns
    assert "prepared, which is always empty in pool" in said(tmp_path, source, {AFTER: [OTHER]})


def test_every_value_is_set_in_some_phase() -> None:
    assert {name for phase in Phase for name in SAMPLE_VALUES_BY_PHASE[phase]} == HOOK_INPUTS.keys()


@pytest.mark.thorough
def test_export_reports_the_warnings(tmp_path: Path) -> None:
    exported = export(written(tmp_path, {BEFORE: [MINE]}, code("return False")), tmp_path, check=True)
    assert any("even with False" in note for note in exported.notes)


@pytest.mark.thorough
def test_ready_made_hooks_get_no_warning(tmp_path: Path) -> None:
    source = (REPOSITORY / "examples/hooks/silence.py").read_text()
    hooks = {BEFORE: [MINE | {"python": "mine.py:create"}], AFTER: [MINE | {"python": "mine.py:expire"}]}
    assert said(tmp_path, source, hooks) == ""


def test_hook_may_name_the_python_command_of_its_image(tmp_path: Path) -> None:
    found = by_name(written(tmp_path, {BEFORE: [MINE]}, code("pass", "image='mine:1', command=['python3']")))
    assert found["hook-before-machine-mine"]["script"]["command"] == ["python3"]


@pytest.mark.parametrize("hook", [MINE, DRAIN])
def test_hook_that_serves_several_phases_only_gets_a_warning_about_after_rollout(hook: Any, tmp_path: Path) -> None:
    found = said(tmp_path, code("pass", signature="(node)"), {BEFORE: [hook], END: [hook]})
    assert "uses node, which is always empty in afterRollout" in found
    assert "warning: beforeMachine" not in found


def box(*command: str, **constants: str) -> Any:
    return NOTIFY | {"container": {"image": "a:1", "command": list(command)}, "with": constants}


@pytest.mark.parametrize(
    ("hook", "source", "error"),
    [
        (MINE, "hook = Container(name='a', args=['{{inputs.parameters.node}}'])", r'no input node.*name="node"'),
        (MINE, "hook = Script(name='a', command=['sh'], source='{{ inputs.parameters.url }}')", "no input url"),
        (MINE, code("pass", "env=[Env(name='A', value='{{inputs.parameters.pool}}')]"), "no input pool"),
        (box("{{inputs.parameters.nod}}"), "", "no input nod, did you mean node"),
        (box("a", text="{{inputs.parameters.node}}"), "", "`with.text` uses .* cannot refer to an input"),
        (DRAIN | {"with": {"text": "{{inputs.parameters.node}}"}}, "", "cannot refer to an input"),
    ],
)
def test_tag_that_names_no_input_of_the_hook_is_rejected(hook: Any, source: str, error: str, tmp_path: Path) -> None:
    with pytest.raises(SiteError, match=f"{BEFORE} hook {hook['name']}.*{error}"):
        said(tmp_path, source, {BEFORE: [hook]})


@pytest.mark.parametrize(
    ("hook", "source", "warning"),
    [
        (box("a", text="run {{workflow.name}}"), "", "Argo may replace {{workflow.name}}"),
        (box("a", text="in $(ROLLOUT_POOL)"), "", "Kubernetes may replace $(ROLLOUT_POOL)"),
        (DRAIN | {"with": {"text": "{{workflow.name}}"}}, "", "Argo may replace {{workflow.name}}"),
        (box("{{=upper(inputs.parameters.nod)}}"), "", "uses inputs.parameters.nod, but"),
        (box("{{inputs.parameters.node}}", "{{=inputs.parameters.text}}", text="$5 {a}"), "", ""),
        (box("{{=inputs.parameters.absent ?? 'a'}}"), "", ""),
        (MINE | {"with": {"text": "{{inputs.parameters.node}}"}}, code("print(text)", signature="(text)"), ""),
    ],
)
def test_export_warns_only_about_tags_that_may_surprise(hook: Any, source: str, warning: str, tmp_path: Path) -> None:
    printed = said(tmp_path, source, {BEFORE: [hook]})
    assert warning in printed if warning else printed == ""


CONNECTS = "import guards\nguards.Cluster.connect('lab')"
AS_GUARDS = {"serviceAccountName": "capi-rollout-guards"}
READS_NODES = {"workloadRules": [{"apiGroups": [""], "resources": ["nodes"], "verbs": ["get"]}]}


@pytest.mark.parametrize(
    ("body", "keys", "warning"),
    [
        (CONNECTS, {}, "may not read Machines"),
        ("import guards as g\ng.Cluster.connect('lab')", {}, "may not read Machines"),
        ("from guards import Cluster\nCluster.connect('lab')", {}, "may not read Machines"),
        ("from guards import Cluster as C\nC.connect('lab')", {}, "may not read Machines"),
        (CONNECTS, AS_GUARDS, "capi-rollout-guards, which is not exported"),
        (CONNECTS, {"serviceAccountName": "mine"} | READS_NODES, "KUBECONFIG at the workload cluster"),
    ],
)
def test_guards_that_cannot_read_the_cluster_get_a_warning(body, keys, warning, tmp_path):
    assert warning in said(tmp_path, code(body), {AFTER: [MINE | keys]})


@pytest.mark.parametrize(
    ("source", "keys"),
    [
        (code(CONNECTS), AS_GUARDS),
        (code(CONNECTS), {"serviceAccountName": "mine"}),
        (code(CONNECTS, "env={'KUBECONFIG': '/mounted'}"), {}),
        (code("import guards\nguards.Cluster.connect('lab', kubeconfig='/mounted')"), {}),
        (code("import guards, sqlite3\nsqlite3.connect('a')\nguards.Cluster.from_objects([])"), {}),
    ],
)
def test_guards_that_have_or_need_no_access_get_no_warning(source, keys, tmp_path):
    site = Site.load(written(tmp_path, {AFTER: [MINE | keys]}, source, serviceAccounts=["guards"]))
    assert list(collect_hook_warnings(site, by_name(site))) == []
