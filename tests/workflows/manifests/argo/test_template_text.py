"""The exported WorkflowTemplate can be reviewed, and every reader gets the manifest from it."""

import difflib
import json
import pkgutil
import re
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import yaml
from hypothesis import example, given
from hypothesis import strategies as st

from guards.shared.argo.hooks import Phase
from guards.shared.yaml_reading import parse_documents
from tests.support.export import kustomized
from tests.support.export.hooked import DRAIN, MINE, NOTIFY, written
from tests.workflows.manifests.reading import names, part, texts
from workflows import Site, export, template
from workflows.exporter.overlay import OVERLAY_ROOT, TEMPLATE_FILE
from workflows.manifests.argo.captions import header_comment_lines
from workflows.manifests.argo.template_text import format_workflow_template
from workflows.manifests.hooks.stripping import strip_python_hooks
from workflows.yamls import plain

CODE = """
    @script()
    def hook(machine):
        return f"Grüße an {machine}"
    @script()
    def other(node):
        import requests
        requests.post("http://tickets", json={"node": node}).raise_for_status()
    box = Container(name="box", image="box:1", args=["{{inputs.parameters.node}}"], inputs=[Parameter(name="node")])
"""
OTHER = {"name": "other", "python": "mine.py:other"}
HOOKS = {phase.value: [MINE, NOTIFY, DRAIN] for phase in Phase}
EVERYTHING: dict[str, Any] = {
    "tryHooks": True,
    "storage": [{"kind": "rook", "disks": "wiped"}],
    "windows": ["sat 22:00 6h"],
    "maxConcurrentClusters": 2,
    "preconditions": {"talosctl": {"tag": "v1.13.9"}},
}


def built(folder: Path, given: Any = None, **more: Any) -> Any:
    return template.build(written(folder, given, CODE, **more))


def lines(folder: Path, given: Any = None, **more: Any) -> list[str]:
    return format_workflow_template(built(folder, given, **more)).splitlines()


@pytest.fixture(scope="module")
def everything(tmp_path_factory: pytest.TempPathFactory) -> Any:
    return built(tmp_path_factory.mktemp("everything"), HOOKS, **EVERYTHING)


# --- it can be reviewed ---


def test_example_has_at_most_700_lines(repository: Path) -> None:
    assert (repository / OVERLAY_ROOT / "argo-workflows" / TEMPLATE_FILE).read_text().count("\n") <= 700


@pytest.mark.thorough
def test_template_of_the_defaults_has_at_most_600_lines(template: dict[str, Any]) -> None:
    assert format_workflow_template(template).count("\n") <= 600


@pytest.mark.deep
def test_only_two_expressions_have_more_than_200_characters(everything: Any) -> None:
    """Both are written on several lines: the output of a batch, and the entrypoint's list of conditions."""
    too_long = {
        (each["name"], path[-1])
        for each in everything["spec"]["templates"]
        for path, text in texts(each)
        if len(text) > 200 and (path[-1] in ("when", "expression") or "{{=" in text)
    }
    assert too_long == {("rounds", "expression"), ("rollout", "when")}
    assert len(part(everything, "rounds")["outputs"]["parameters"][0]["valueFrom"]["expression"]) <= 230


@pytest.mark.deep
def test_templates_are_in_the_order_of_a_run(tmp_path: Path) -> None:
    found = built(tmp_path, {phase.value: [NOTIFY] for phase in Phase}, tryHooks=True, windows=["sat 22:00 6h"])
    expected = """
        rollout preflight trials roll-control-plane supervise-control-plane control-plane rounds machine
        before-rollout before-machine hook-before-machine-notify stage after-machine waiting roll-workers workers
        not-terminated after-rollout cut-short report
    """.split()  # noqa: SIM905 - shorter than a list
    order = names(found["spec"]["templates"])
    assert [name for name in order if name in expected] == expected
    assert (order[0], order[-1]) == ("rollout", "report")


@pytest.mark.deep
def test_each_template_has_a_comment_of_its_own(everything: Any) -> None:
    commented = dict(re.findall(r"^  # (.+)\n  - name: (.+)$", format_workflow_template(everything), re.MULTILINE))
    assert list(commented.values()) == names(everything["spec"]["templates"])


@pytest.mark.deep
def test_legend_explains_an_oddity_only_if_the_template_has_it(everything: Any, tmp_path: Path) -> None:
    oddities = ("e30=", "parameter-is-required", "`nothing`", "machineconfig patch")
    full, small = ("\n".join(header_comment_lines(each)) for each in (everything, built(tmp_path)))
    assert [each for each in oddities if each not in full] == []
    assert [each for each in oddities if each in small] == ["parameter-is-required"]


def test_legend_does_not_explain_the_text_of_a_hook(tmp_path: Path) -> None:
    manifest = built(tmp_path)
    expected = header_comment_lines(manifest)
    manifest["spec"]["templates"][-1]["container"] = {"args": ["echo e30="]}
    assert header_comment_lines(manifest) == expected


@pytest.mark.deep
def test_steps_and_the_code_of_a_hook_can_be_read_in_place(everything: Any) -> None:
    text = format_workflow_template(everything)
    assert '\n            return f"Grüße an {machine}"\n' in text
    assert not re.search(r"(steps|arguments|when|continueOn): \*", text)


@pytest.mark.deep
@pytest.mark.parametrize(
    "further",
    [
        NOTIFY | {"name": "other", "with": {"a": "b"}},
        DRAIN,
        {"name": "other", "python": "mine.py:box"},
        OTHER,
    ],
    ids=["container", "templateRef", "Container", "script"],
)
def test_further_hook_adds_at_most_80_lines_with_its_trial(further: Any, tmp_path: Path) -> None:
    before, after = (
        lines(tmp_path, {"beforeMachine": [MINE, NOTIFY, *more]}, tryHooks=True) for more in ([], [further])
    )
    assert 0 < len(after) - len(before) <= 80


@pytest.mark.parametrize(
    "change",
    [
        {"image": {"name": "registry.example.org/capi-rollout/guards", "tag": "0.3.1"}},
        {"podTemplate": {"resources": {"limits": {"memory": "1Gi"}}}},
        {"windows": ["sun 22:00 6h"]},
        {"parameters": {"workersTimeout": "90m"}},
        {"preconditions": {"talosctl": {"tag": "v1.13.10"}}},
    ],
    ids=lambda change: next(iter(change)),
)
@pytest.mark.deep
def test_changing_one_value_changes_one_line(change: Any, everything: Any, tmp_path: Path) -> None:
    changed = difflib.unified_diff(
        format_workflow_template(everything).splitlines(), lines(tmp_path, HOOKS, **EVERYTHING | change), n=0
    )
    assert [line[0] for line in changed if re.match("[-+] ", line)] == ["-", "+"]


@pytest.mark.deep
def test_functions_that_the_source_of_the_template_names_exist() -> None:
    named = re.findall(r"# .*: (guards\.[\w.]+)$", Path(template.__file__).read_text(), re.MULTILINE)
    assert {"guards.steps.run_preflight", "guards.steps.run_report"} <= set(named)
    for name in named:
        pkgutil.resolve_name(name)


# --- it means the same ---

TEXTS = st.text() | st.text(alphabet="ay0.,:#-'\"{}[]&*?|> \n\tü") | st.sampled_from(["a && b " * 20 + "c", "x" * 70])
KEYS = st.sampled_from(["name", "value", "image", "when", "steps", "<<", "a: b", "1"])
VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | TEXTS, lambda inner: st.lists(inner) | st.dictionaries(KEYS, inner)
)


@pytest.mark.thorough
@given(st.lists(VALUES, min_size=1, max_size=3))
@example([{"image": 1}, {"image": True}, {"image": "1"}])
@example([[{"name": "a", "image": "b"}, {"name": "a", "image": "c"}]])
@example([["a\n\n", " a\nb", "a \nb", "a\n\tb", ["a\n# b\n"]], {"when": "a  && b " * 20 + "c"}])
def test_any_template_parses_to_what_was_written(values: list[Any]) -> None:
    templates = [{"name": name, "data": value} for name in ("wait", "report") for value in values]
    manifest = {"spec": {"entrypoint": "wait", "templates": templates}}
    assert json.dumps(plain.load(format_workflow_template(manifest)), sort_keys=True) == json.dumps(
        manifest, sort_keys=True
    )


@pytest.mark.thorough
def test_verify_reads_the_manifest_from_the_text(everything: Any) -> None:
    assert next(parse_documents(format_workflow_template(everything), TEMPLATE_FILE)).to_python() == everything


@pytest.mark.thorough
def test_kubectl_and_argo_read_the_text(everything: Any, tool: Callable[[str], str], tmp_path: Path) -> None:
    (file := tmp_path / TEMPLATE_FILE).write_text(format_workflow_template(everything))
    command = [tool("kubectl"), "patch", "--local", "--type=merge", "--patch={}", "-o=json", "-f", str(file)]
    assert json.loads(subprocess.run(command, capture_output=True, check=True).stdout) == everything

    file.write_text(format_workflow_template(built(tmp_path, {"afterMachine": [MINE, NOTIFY]}, **EVERYTHING)))
    done = subprocess.run([tool("argo"), "lint", "--offline", "--strict", file], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.thorough
def test_kustomize_replaces_each_aliased_image_and_patches_only_the_named_template(
    everything: Any, kustomize: str, tmp_path: Path
) -> None:
    site = Site.load(written(tmp_path, HOOKS, CODE, **EVERYTHING))
    export(site, tmp_path)
    file = tmp_path / OVERLAY_ROOT / "argo-workflows/kustomization.yaml"
    place = names(everything["spec"]["templates"]).index("preflight")
    patch = [{"op": "add", "path": f"/spec/templates/{place}/priorityClassName", "value": "urgent"}]
    patches = [{"target": {"name": everything["metadata"]["name"]}, "patch": json.dumps(patch)}]
    mine = yaml.safe_load(file.read_text()) | {"patches": patches}
    mine["images"][0]["newName"] = "mirror/guards"
    target = {"select": {"name": everything["metadata"]["name"]}}
    target["fieldPaths"] = ["spec.templates.[name=preflight].retryStrategy.limit"]
    mine["replacements"] = [{"sourceValue": "7", "targets": [target]}]
    file.write_text(yaml.safe_dump(mine))

    expected = json.loads(json.dumps(everything).replace(site.image.name, "mirror/guards"))
    part(expected, "preflight")["priorityClassName"] = "urgent"
    part(expected, "preflight")["retryStrategy"]["limit"] = "7"
    assert expected in kustomized.build(kustomize, file.parent)


def test_doctor_compares_templates_in_any_order(site: Site) -> None:
    exported = template.build(site)
    earlier = exported | {"spec": exported["spec"] | {"templates": exported["spec"]["templates"][::-1]}}
    assert strip_python_hooks(site, earlier) == strip_python_hooks(site, exported)
