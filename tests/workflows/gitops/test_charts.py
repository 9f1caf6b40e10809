"""Rendering a tree's charts: the arguments passed to helm and the handling of its output.

A shell script stands in for helm.
"""

import os
from pathlib import Path

import pytest

from guards.shared.located import SourceLocation, YamlNode
from tests.support.verify.trees import written
from workflows.gitops import charts
from workflows.gitops.charts import ChartRelease, Charts
from workflows.gitops.findings import VerifyFinding
from workflows.gitops.kustomize.build import Build
from workflows.terminal.options import find_helm
from workflows.terminal.problem import CommandError

AT = YamlNode({}, SourceLocation("apps/lab.yaml", 7))
RELEASE = ChartRelease("lab", "", (), AT)


def build(folder: Path, does: str, release: ChartRelease | None = RELEASE) -> Build:
    """Build a chart with a fake helm that runs the shell commands in `does`."""
    helm = written(folder, {"helm": f"#!/bin/sh\n{does}\n", "chart/Chart.yaml": "name: x\n"}) / "helm"
    helm.chmod(0o755)
    return Charts(["chart/Chart.yaml"], str(helm), str(folder)).build(f"{folder}/chart", release)


def told(each: VerifyFinding) -> tuple[str, str, SourceLocation, str]:
    return each.rule, str(each.severity), each.place, each.next_command


SHOW = """
printf '%s\\n' "$PATH" "$HOME" "$HELM_PLUGINS" "$@" > "$0.given"
for each; do case "$each" in "$HOME"/*) cat "$each";; esac; done > "$0.values"
"""


def given(folder: Path, release: ChartRelease | None) -> tuple[list[str], str]:
    """Return helm's arguments, with its temporary home written as ~, and the contents of its values files."""
    build(folder, SHOW, release)
    path, home, plugins, *arguments = (folder / "helm.given").read_text().splitlines()
    assert path == os.environ["PATH"]
    assert plugins == ""
    assert not Path(home).exists()
    return [each.replace(home, "~") for each in arguments], (folder / "helm.values").read_text()


def test_helm_is_run_with_the_release_values_in_isolation_from_the_users_home_folder_and_plugins(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HELM_PLUGINS", "/home/somebody")
    chart = f"{tmp_path}/chart"
    release = ChartRelease("lab", "machines", ("a: 1\n", "b: ü\n"), AT, ("surge=0", "size=3"))
    values = ["--values", "~/0.yaml", "--values", "~/1.yaml", "--set", "surge=0", "--set", "size=3"]
    assert given(tmp_path, release) == (
        ["template", "--skip-schema-validation", "--namespace", "machines", *values, "--", "lab", chart],
        "a: 1\nb: ü\n",
    )
    assert given(tmp_path, RELEASE)[0][2:] == ["--namespace", "default", "--", "lab", chart]
    assert given(tmp_path, None)[0] == ["template", "--skip-schema-validation", "--", "release", chart]


MANIFESTS = """cat <<'END'
---
# Source: x/templates/a.yaml
apiVersion: v1
kind: ConfigMap
metadata: {name: a}
data: {list: [{deep: x}]}
---
# Source: x/charts/y/templates/b.yaml
apiVersion: v1
kind: Secret
metadata: {name: b}
---
apiVersion: v1
kind: Service
metadata: {name: c}
---
# Source: x/templates/bad.yaml
a: 1
a: 2
END"""


def test_objects_rendered_by_helm_are_reported_at_line_1_of_their_chart_template(tmp_path: Path) -> None:
    """Rendered objects are reported at line 1 of their template, because helm's output lines do not match its lines.

    An object without a `# Source:` comment is reported in the file that deploys the chart.
    """
    found = build(tmp_path, MANIFESTS)
    chart = f"{tmp_path}/chart"
    a, b = (SourceLocation(f"{chart}/{path}", 1) for path in ("templates/a.yaml", "charts/y/templates/b.yaml"))
    assert [(str(each), each.root.place) for each in found.objects] == [
        ("ConfigMap a", a),
        ("Secret b", b),
        ("Service c", SourceLocation(AT.place.path, 1)),
    ]
    assert found.objects[0].place("data", "list", 0, "deep") == a
    assert found.objects[0].plain_data["data"] == {"list": [{"deep": "x"}]}
    bad = f"{chart}/templates/bad.yaml"
    (problem,) = found.findings
    assert told(problem) == ("not-yaml", "error", SourceLocation(bad, 1), f"${{EDITOR:-vi}} +1 {bad}")
    assert problem.subject == bad
    assert "'a' is given twice" in problem.description
    assert found.file_paths == {f"{chart}/Chart.yaml", a.path, b.path, AT.place.path, bad}


OTHERS = "Error: found in Chart.yaml, but missing in charts/ directory: other"


@pytest.mark.parametrize(
    ("does", "release", "rule", "command", "said"),
    [
        (f"echo '{OTHERS}' >&2; exit 1", RELEASE, "unread", "helm dependency build", "needs charts that are not in"),
        ("echo 'Error: no name' >&2; exit 1", None, "unread", "helm template", "with its own values"),
        ("echo 'Error: no name' >&2; exit 1", RELEASE, "build", "helm template", "cannot be rendered: no name"),
        ("printf 'W\\nError: no name\\nUse x\\n' >&2; exit 1", RELEASE, "build", "helm template", ": no name"),
        ("printf 'panic\\nmain.go:1\\n' >&2; exit 2", RELEASE, "build", "helm template", "rendered: main.go:1"),
        ("exit 7", RELEASE, "build", "helm template", "rendered: exit code 7"),
    ],
    ids=["dependencies", "alone", "applied", "among-others", "no-error-line", "silent"],
)
def test_helm_render_failure_is_a_warning_if_the_chart_is_undeployed_or_lacks_a_dependency(
    does: str, release: ChartRelease | None, rule: str, command: str, said: str, tmp_path: Path
) -> None:
    """Missing chart dependencies, or missing values for an undeployed chart, give only a warning.

    A deployed chart must render.
    """
    found = build(tmp_path, does, release)
    place = AT.place if release else SourceLocation(f"{tmp_path}/chart/Chart.yaml", 1)
    (problem,) = found.findings
    level = "warning" if rule == "unread" else "error"
    assert told(problem) == (rule, level, place, f"{command} {tmp_path}/chart")
    assert problem.subject == place.path, problem.description
    assert said in problem.description, problem.description
    assert found.objects == [], problem.description


@pytest.mark.thorough
def test_helm_output_size_and_run_time_are_limited(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(charts, "MAX_OUTPUT_CHARS", 100)
    assert build(tmp_path, "printf %0100d").findings == []
    found = build(tmp_path, "printf %0101d").findings
    monkeypatch.setattr(charts, "HELM_TIMEOUT_SECONDS", 0.1)
    found += build(tmp_path, "exec tail -f /dev/null").findings
    assert [each.description.rpartition("cannot be rendered: ")[2] for each in found] == [
        "its output exceeds the size limit",
        "it takes longer than 0.1 s",
    ]


def test_helm_output_with_invalid_utf8_is_still_parsed(tmp_path: Path) -> None:
    """helm's output can be invalid UTF-8, because it prints template file names byte for byte."""
    found = build(tmp_path, r"printf '# Source: x/templates/\377.yaml\napiVersion: v1\nkind: Secret\n'")
    assert [each.kind for each in found.objects] == ["Secret"]


@pytest.mark.parametrize(
    ("release", "rendered", "place"),
    [
        (RELEASE, "helm template lab chart", AT.place),
        (None, "helm template chart", SourceLocation("chart/Chart.yaml", 1)),
    ],
)
def test_if_helm_is_not_available_a_chart_gets_a_warning_with_the_command_to_render_and_verify_it(
    release: ChartRelease | None, rendered: str, place: SourceLocation
) -> None:
    found = Charts(["chart/Chart.yaml"], None, ".").build("chart", release)
    verified = f'built=$(mktemp -d) && {rendered} > "$built/all.yaml" && capi-rollout verify "$built"'
    assert [told(each) for each in found.findings] == [("unread", "warning", place, verified)]
    assert [each.subject for each in found.findings] == [place.path]
    assert found.file_paths == {"chart/Chart.yaml"}


def test_one_warning_covers_all_unrendered_helm_charts_that_nothing_deploys(tmp_path: Path) -> None:
    known = Charts([], None, ".")
    (alone,) = known.build_unused(["a"])
    assert (alone.folder, alone.findings[0].place.path) == ("a", "a/Chart.yaml")
    (several,) = known.build_unused(["a", "b"])
    (said,) = several.findings
    assert (several.folder, said.subject) == ("a", "a/Chart.yaml")
    assert told(said) == ("unread", "warning", SourceLocation("a/Chart.yaml", 1), "capi-rollout verify . --helm")
    assert "2 charts are not rendered (a, b)" in said.description
    with_a_program = Charts([], "/nowhere/true", str(tmp_path)).build_unused
    assert with_a_program([]) == []


def test_helm_subchart_is_treated_as_part_of_its_parent_chart_and_not_as_a_separate_chart() -> None:
    known = Charts(["a/Chart.yaml", "a/charts/b/Chart.yaml", "ab/Chart.yaml", "c/values.yaml"], None, ".")
    assert known.folders == {"a", "ab"}
    assert [
        known.find_chart_folder(path) for path in ("a", "a/x.yaml", "ab/x.yaml", "abc/x.yaml", "c/values.yaml")
    ] == [
        *("a", "a", "ab"),
        *(None, None),
    ]
    templates = ["a/templates/x.yaml", "a/charts/b/templates/x.yaml", "a/templates", "a/x.yaml", "c/templates/x.yaml"]
    assert [known.is_template(path) for path in templates] == [True, True, False, False, False]
    assert Charts(["Chart.yaml"], None, ".").find_chart_folder("crds/y.yaml") == "."


def test_helm_is_required_on_path_only_if_rendering_is_requested(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    assert find_helm(False) is None
    with pytest.raises(CommandError, match="helm is not on PATH"):
        find_helm(True)
    written(tmp_path, {"helm": ""}).joinpath("helm").chmod(0o755)
    assert find_helm(True) == f"{tmp_path}/helm"
