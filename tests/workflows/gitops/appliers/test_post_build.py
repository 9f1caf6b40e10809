"""Flux `postBuild` variable substitution in the text of every object."""

from pathlib import Path

import pytest

from guards.shared.located import YamlNode
from guards.shared.yaml_reading import parse_documents
from tests.support.verify.trees import (
    CLUSTER,
    flux,
    said,
    written,
)
from workflows.gitops.appliers.substitution import PostBuildVariables
from workflows.gitops.objects import Object


@pytest.mark.parametrize(
    ("post_build", "expected"),
    [
        ("{substitute: {SURGE: '0'}}", set()),
        ("{substitute: {SURGE: '1'}}", {("max-surge", "error")}),
        ("{substitute: {OTHER: '1'}}", {("max-surge", "error"), ("build", "error")}),  # unset, or empty: not 0
        ("{substituteFrom: [{kind: ConfigMap, name: vars}]}", set()),
        ("{substituteFrom: [{kind: ConfigMap, name: vars}], substitute: {SURGE: '2'}}", {("max-surge", "error")}),
        ("{substituteFrom: [{kind: Secret, name: vars}]}", {("max-surge", "error"), ("unread", "warning")}),
    ],
)
def test_objects_are_validated_after_variable_substitution(
    post_build: str, expected: set[tuple[str, str]], tmp_path: Path
) -> None:
    text = CLUSTER.replace("maxSurge: 0\n", "maxSurge: ${SURGE}\n", 1).replace('maxSurge: "0%"', "maxSurge: 0")
    variables = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: vars, namespace: flux-system}\ndata: {SURGE: '0'}\n"
    files = {"lab/all.yaml": text, "vars.yaml": variables}
    assert said(written(tmp_path, files | {"flux.yaml": flux("x", "lab", f", postBuild: {post_build}")})) == expected


def test_flux_post_build_variables_are_parsed_as_literal_strings() -> None:
    (node,) = parse_documents(flux("x", "lab", ", postBuild: {substitute: {A: MiXed, B: true, C: null, D: ''}}"), "f")
    assert PostBuildVariables(node).values == {"A": "MiXed", "B": "true", "C": "", "D": ""}


SUBSTITUTED = {
    **{"${A}-${A^^}-${A,,}-${A,}": "MiXed-MIXED-mixed-miXed", "$A $(A) $$ $${A}": "$A $(A) $ ${A}"},
    **{"${D:=d}": "d", "${D=d}": "d", "${D:?d}": "d", "${A:+d}": "MiXed", "${E:-5}": 5, "${D}": None, "${E}": None},
    **{"${E:-${A}}": "MiXed", "${E:-${F:-z}}": "z", "${A:-{x}}": "MiXed}", "${E:-a$b}": "a$b"},
    **{"${V#v}": "1.36.1", "${V##*.}": 1, "${V#*.}": 36.1, "${V%.*}": "v1.36", "${V%%.*}": "v1"},
    **{
        "${L^}": "Mixed",
        "${L^^}": "MIXED",
        "${B}": True,
        "${N}": "ab",
        "${V#*}": "1.36.1",
        "${V##*}": None,
        "${V%%*}": None,
    },
    **{
        "${V##v}": "1.36.1",
        "${V%1}": "v1.36.",
        "${V%%1}": "v1.36.",
        "${V#x}": "v1.36.1",
        "${V:0:2}": "v1",
        "${V:1:x}": "v1.36.1",
    },
    **{
        "${V:x:1}": "v1.36.1",
        "${V:2:0}": None,
        "a\n${V}": "a\nv1.36.1",
        "a\n${E}": "a\n",
        "5\n$$": "5\n$",
        "${V/1/2/3}": "v2/3.36.1",
    },
    **{"${V/1/2}": "v2.36.1", "${V//1/2}": "v2.36.2", "${V/v/}": "1.36.1"},
    **{"${V:1}": "1.36.1", "${V:1:4}": 1.36, "${V: -3}": "v1.36.1", "${V:-3}": "v1.36.1"},
}
"""The result of each expression in fluxcd/pkg/envsubst 1.4.0, parsed as YAML."""


GIVEN = """spec: {postBuild: {substitute: {A: MiXed, L: mixed, B: true, N: "a\\nb", D: '', V: v1.36.1}}}"""


@pytest.mark.parametrize("text", SUBSTITUTED)
def test_variable_expression_gives_the_same_result_as_flux_envsubst(text: str) -> None:
    (node,) = parse_documents(GIVEN, "f")
    variables = PostBuildVariables(node)
    item = Object(YamlNode({"a": YamlNode(text, node.place)}, node.place))
    assert (variables.substitute(item).plain_data, variables.invalid_nodes) == ({"a": SUBSTITUTED[text]}, [])


@pytest.mark.parametrize("text", ["${A-x}", "${A.b}", "${{ x }}", "${ A}", "${A", "${}", "${A[0]}", "${!A}", "${A:}"])
def test_invalid_variable_syntax_is_a_build_error_only_with_substitution_enabled(text: str, tmp_path: Path) -> None:
    script = f"---\napiVersion: v1\nkind: ConfigMap\nmetadata: {{name: script}}\ndata:\n  run: |\n    echo {text}\n"
    files = {"lab/all.yaml": CLUSTER + script, "flux.yaml": flux("x", "lab", ", postBuild: {substitute: {A: b}}")}
    assert said(written(tmp_path, files)) == {("build", "error")}
    assert said(written(tmp_path, {"flux.yaml": flux("x", "lab")})) - {("health-override", "warning")} == set()
    off = script.replace("{name: script}", "{name: s, annotations: {kustomize.toolkit.fluxcd.io/substitute: disabled}}")
    assert said(written(tmp_path, files | {"lab/all.yaml": CLUSTER + off})) == set()


def test_variables_from_an_unreadable_secret_are_left_unsubstituted_and_marked_as_unknown() -> None:
    (entry,) = parse_documents("{kind: Secret, name: s}", "f")
    (known,) = parse_documents("spec: {postBuild: {substitute: {A: x}}}", "f")
    (pool, other) = parse_documents(
        "{apiVersion: cluster.x-k8s.io/v1beta2, kind: Cluster, a: '${A}${B}', b: '${C:=5}', c: '${D/x/y}'}\n---\n"
        "{apiVersion: v1, kind: Secret, a: '${E}'}\n",
        "f",
    )
    variables = PostBuildVariables(known, [(entry, Object(entry))])
    plain = variables.substitute(Object(pool)).plain_data
    assert (plain["a"], plain["b"], plain["c"]) == ("x${B}", 5, "${D/x/y}")
    assert variables.substitute(Object(other)).plain_data["a"] == "${E}"
    assert (variables.unreadable_source_names, variables.uncertain_names, variables.invalid_nodes) == (
        ["Secret s"],
        {"B", "C", "D"},
        [],
    )


@pytest.mark.parametrize(
    ("metadata", "variables", "expected"),
    [
        ("{name: x}", "{A: b}", "b"),
        ("{name: x}", "{}", "${A}"),
        ("{name: x, labels: {kustomize.toolkit.fluxcd.io/substitute: disabled}}", "{A: b}", "${A}"),
        ("{name: x, annotations: {kustomize.toolkit.fluxcd.io/substitute: disabled}}", "{A: b}", "${A}"),
        ("{name: x, annotations: {kustomize.toolkit.fluxcd.io/substitute: enabled}}", "{A: b}", "b"),
    ],
)
def test_substitution_can_be_disabled_by_label_or_annotation(metadata: str, variables: str, expected: str) -> None:
    (by, item) = parse_documents(
        f"spec: {{postBuild: {{substitute: {variables}}}}}\n---\n{{kind: X, metadata: {metadata}, a: '${{A}}', b: 1}}\n",
        "f",
    )
    found = PostBuildVariables(by).substitute(Object(item, (("n", "old"),)))
    assert (found.plain_data["a"], found.plain_data["b"], found.former_names) == (expected, 1, (("n", "old"),))


def test_block_scalar_keeps_its_style_and_line_after_substitution() -> None:
    """Block scalars keep their line numbers because Talos patches are written that way, and findings in them need a
    line.
    """
    by, item = parse_documents("spec: {postBuild: {substitute: {A: b}}}\n---\nkind: X\na: |\n  x: ${A}\n", "f")
    node = PostBuildVariables(by).substitute(Object(item)).root.at("a")
    assert node
    assert node.value == "x: b\n"
    assert node.is_block is True
    assert node.place.line == 4


def test_inline_substitute_overrides_substitute_from() -> None:
    (by,) = parse_documents("spec: {postBuild: {substitute: {A: own}}}", "f")
    sources = [
        *parse_documents(
            "{kind: ConfigMap, data: {A: first, B: first}}\n---\n{kind: ConfigMap, data: {B: second}}", "f"
        )
    ]
    assert PostBuildVariables(by, [(each, Object(each)) for each in sources]).values == {"A": "own", "B": "second"}
    assert PostBuildVariables(by, [(sources[0], None)]).unreadable_source_names == ["ConfigMap "]


@pytest.mark.parametrize(
    ("value", "source", "unset"),
    [
        ("${source}", "", True),
        ("${source^^}", "", True),
        ("${source:=}", "", False),
        ("$${source} $source ${A}", "", False),
        ("${source}", ", substituteFrom: [{kind: Secret, name: vars}]", False),
    ],
)
@pytest.mark.parametrize(("path", "level"), [("lab", "error"), ("boards", "warning")])
def test_verify_reports_a_flux_variable_that_is_unset_and_has_no_default(
    value: str, source: str, unset: bool, path: str, level: str, tmp_path: Path
) -> None:
    """An unset variable is an error only if it blocks applying Cluster API or orchestrator objects, else a warning."""
    board = f"apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: board}}\ndata: {{a: '{value}'}}\n"
    by = flux("x", path, f", postBuild: {{substitute: {{A: b}}{source}}}") + flux("y", "lab") * (path != "lab")
    files = {"lab/all.yaml": CLUSTER, f"{path}/board.yaml": board, "flux.yaml": by}
    assert said(written(tmp_path, files)) == ({("build", level)} if unset else set())
