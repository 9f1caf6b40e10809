"""The objects that a kustomization builds, and the order of its transformations.

Each case matches kustomize's output.
"""

import json
from pathlib import Path
from typing import Any

import pytest

from guards.shared.yaml_reading import parse_documents
from tests.support.verify.trees import built, written
from workflows.gitops.findings import Severity
from workflows.gitops.kustomize.builder import KustomizeBuilder
from workflows.gitops.repository.documents import DocumentCache
from workflows.gitops.repository.files import Worktree


def pool(name: str = "x", **metadata: Any) -> dict[str, Any]:
    return {"apiVersion": "g.io/v1", "kind": "Pool", "metadata": {"name": name, **metadata}}


def deployment(name: str = "d", **more: Any) -> dict[str, Any]:
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, **more}


POOL = "apiVersion: g.io/v1\nkind: Pool\nmetadata: {name: x}\n"
DEPLOYMENT = "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: d}\n"
LABEL = "{{target: {{kind: Pool, name: {0}}}, patch: '- {{op: add, path: /metadata/labels, value: {{a: patch}}}}'}}"
FILES = {
    "x.yaml": POOL,
    "d.yaml": DEPLOYMENT,
    "base/kustomization.yaml": "resources: [x.yaml]\n",
    "base/x.yaml": POOL.replace("name: x", "name: of-base"),
    "all.json": f'{{\n\t"kind": "List",\t"apiVersion": "v1",\n\t"items": [{json.dumps(pool("j"))}]\n}}\n',
    "two/kustomization.yaml": "resources: [../base]\nnamePrefix: a-\ncomponents: [../component]\n",
    "three/kustomization.yaml": "resources: [../base]\nnamePrefix: b-\ncomponents: [../component]\n",
    "empty.yaml": "# nothing\n",
    "operations.yaml": "\n[{op: add, path: /spec, value: {a: 1}}]",
    "patches.yaml": f"{POOL}spec: {{a: 1}}\n---\n{POOL.replace('name: x', 'name: of-base')}spec: {{b: 1}}\n",
    "text.yaml": "kind: AllowList\napiVersion: g.io/v1\nmetadata: {annotations: {n: 5}, labels: {n: 5}}\n",
    "component/kustomization.yaml": f"kind: Component\npatches: [{LABEL.format('.*')}]\n",
}


CASES: dict[str, tuple[str, list[dict[str, Any]]]] = {
    "bases": ("bases: [base]\nresources: [x.yaml]", [pool(), pool("of-base")]),
    "patches, then labels": (
        f"resources: [x.yaml]\npatches: [{LABEL.format('x')}]\ncommonLabels: {{a: common}}",
        [pool(labels={"a": "common"})],
    ),
    "labels, then operations": (
        f"resources: [x.yaml]\npatchesJson6902: [{LABEL.format('x')}]\ncommonLabels: {{a: common}}",
        [pool(labels={"a": "patch"})],
    ),
    "a patch knows the name that was written": (
        f"resources: [x.yaml]\npatchesJson6902: [{LABEL.format('x')}]\nnamePrefix: a-",
        [pool("a-x", labels={"a": "patch"})],
    ),
    "a suffix alone": ("resources: [x.yaml]\nnameSuffix: -b", [pool("x-b")]),
    "annotations": ("resources: [x.yaml]\ncommonAnnotations: {a: b}", [pool(annotations={"a": "b"})]),
    "replicas": ("resources: [d.yaml]\nreplicas: [{name: d, count: 3}]", [deployment(spec={"replicas": 3})]),
    "a component changes what is there": (
        "resources: [x.yaml, base]\ncomponents: [component]",
        [pool(labels={"a": "patch"}), pool("of-base", labels={"a": "patch"})],
    ),
    "an older patch has labels as text": (
        "resources: [x.yaml]\npatchesStrategicMerge:\n- |\n  apiVersion: g.io/v1\n  kind: Pool\n"
        "  metadata: {name: x, labels: {a: 1}}\n",
        [pool(labels={"a": "1"})],
    ),
    "two folders with one base and one component": (
        "resources: [two, three]",
        [pool("a-of-base", labels={"a": "patch"}), pool("b-of-base", labels={"a": "patch"})],
    ),
    "a list in JSON": ("resources: [all.json]", [pool("j")]),
    "annotations are text, and a list needs no name": (
        "resources: [text.yaml]",
        [{"apiVersion": "g.io/v1", "kind": "AllowList", "metadata": {"annotations": {"n": "5"}, "labels": {"n": 5}}}],
    ),
    "options of all generators": (
        "configMapGenerator: [{name: c, literals: [a=b]}]\ngeneratorOptions: {disableNameSuffixHash: true}",
        [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c"}, "data": {"a": "b"}}],
    ),
    "several patches in a file, and none": (
        "resources: [x.yaml, base]\npatches: [{path: patches.yaml}, {path: empty.yaml}]",
        [pool() | {"spec": {"a": 1}}, pool("of-base") | {"spec": {"b": 1}}],
    ),
    "operations behind an empty line": (
        "resources: [x.yaml]\npatches: [{path: operations.yaml, target: {kind: Pool}}]",
        [pool() | {"spec": {"a": 1}}],
    ),
    "a patch that may rename": (
        "resources: [x.yaml]\n"
        f"patches: [{{target: {{name: x}}, options: {{allowNameChange: true}}, patch: '{json.dumps(pool('z'))}'}}]",
        [pool("z")],
    ),
    "files that change nothing here": (
        "resources: [x.yaml]\ncrds: [empty.yaml]\nopenapi: {path: empty.yaml}",
        [pool()],
    ),
}


@pytest.mark.parametrize("case", CASES)
def test_kustomization_builds_the_same_objects_as_kustomize(case: str, tmp_path: Path) -> None:
    text, objects = CASES[case]
    build = built(tmp_path, FILES | {"kustomization.yaml": text})
    assert build.findings == []
    assert [item.plain_data for item in build.objects] == objects


def test_application_overrides_are_merged_into_the_kustomization(tmp_path: Path) -> None:
    """When an Application overrides a kustomization, lists are appended, mappings merged, and other values replaced."""
    own = f"patches: [{LABEL.format('x')}]\ncommonAnnotations: {{a: own, b: own}}\nnamespace: own\n"
    (more,) = parse_documents(
        "patches: [{target: {kind: Pool}, patch: '- {op: add, path: /metadata/labels/b, value: more}'}]\n"
        "commonAnnotations: {a: more}\nnamespace: more\nnameSuffix: -more\n",
        "app.yaml",
    )
    written(tmp_path, FILES | {"kustomization.yaml": f"resources: [x.yaml]\n{own}"})
    builder = KustomizeBuilder(DocumentCache(Worktree()))
    alone = pool(namespace="own", labels={"a": "patch"}, annotations={"a": "own", "b": "own"})
    assert [item.plain_data for item in builder.build(str(tmp_path)).objects] == [alone]
    build = builder.build(str(tmp_path), more.value, command="argocd app manifests lab")
    metadata = {"labels": {"a": "patch", "b": "more"}, "annotations": {"a": "more", "b": "own"}}
    assert [item.plain_data for item in build.objects] == [pool("x-more", namespace="more", **metadata)]
    assert build.build_command == "argocd app manifests lab"
    assert [item.plain_data for item in builder.build(str(tmp_path)).objects] == [alone]


def test_transforming_a_build_leaves_the_original_objects_unchanged(tmp_path: Path) -> None:
    build = built(tmp_path, {"kustomization.yaml": "resources: [x.yaml]", "x.yaml": POOL})
    (content,) = parse_documents("namePrefix: a-\nreplicas: [{name: x}]", "app.yaml")
    made = KustomizeBuilder(DocumentCache(Worktree())).apply_transformers(build, content)
    assert [[item.name for item in each.objects] for each in (build, made)] == [["x"], ["a-x"]]
    assert [len(each.findings) for each in (build, made)] == [0, 1]


KSOPS = "apiVersion: viaduct.ai/v1\nkind: ksops\nmetadata: {name: s}\nfiles: [secret.yaml]\n"


@pytest.mark.parametrize("inline", [True, False])
def test_ksops_generator_is_recognized_and_unknown_generator_gives_a_warning(inline: bool, tmp_path: Path) -> None:
    other = KSOPS.replace("viaduct.ai", "example.org")
    block = "".join(f"- |\n  {text.strip().replace(chr(10), chr(10) + '  ')}\n" for text in (KSOPS, other))
    entries = block if inline else "- ksops.yaml\n- other.yaml\n"
    build = built(tmp_path, {"kustomization.yaml": f"generators:\n{entries}", "ksops.yaml": KSOPS, "other.yaml": other})
    assert [(item.group, item.kind) for item in build.ksops_generators] == [("viaduct.ai", "ksops")]
    assert [(each.rule, each.severity, each.description) for each in build.findings] == [
        ("unread", Severity.WARNING, "generator ksops s: what it makes is not verified")
    ]
    read = {"kustomization.yaml", "secret.yaml", *(() if inline else ("ksops.yaml", "other.yaml"))}
    assert build.file_paths == {f"{tmp_path}/{name}" for name in read}


def test_generated_config_map_holds_file_contents_but_generated_secret_does_not(tmp_path: Path) -> None:
    entry = "[{name: x, files: [values.yaml], envs: [a.env]}]"
    files = {"values.yaml": "a: 1\n", "a.env": "# C=3\n A=1\r\nB=x=y"}
    made = built(tmp_path, files | {"kustomization.yaml": f"configMapGenerator: {entry}\nsecretGenerator: {entry}\n"})
    expected = [{"values.yaml": "a: 1\n", "A": "1", "B": "x=y"}, {"values.yaml": ""}]
    assert [each.plain_data["data"] for each in made.objects] == expected
