"""The real kustomize takes over a build that fails or lacks a feature, and sees nothing but a rewritten copy."""

import os
import select
import shutil
import socket
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.plan.removals import compare
from tests.support.verify.trees import CLUSTER, flux, line_at, written
from workflows.gitops.kustomize import fallback, private_copy
from workflows.gitops.kustomize.build import Build
from workflows.gitops.kustomize.builder import KustomizeBuilder
from workflows.gitops.kustomize.private_copy import CopyError, KustomizationCopy
from workflows.gitops.repository.documents import DocumentCache
from workflows.gitops.repository.files import Worktree
from workflows.plan.document import of_files

POOL = "apiVersion: cluster.x-k8s.io/v1beta2\nkind: MachineDeployment\nmetadata: {name: w}\nspec:\n  replicas: 3\n  version: old\n"
REPLACE = "{source: {kind: ConfigMap, fieldPath: data.v}, targets: [{select: {kind: MachineDeployment}, fieldPaths: [spec.version]}]}"
VALUES = "configMapGenerator: [{name: values, literals: [v=new]}]\n"
REPLACING = f"resources: [w.yaml]\n{VALUES}replacements: [{REPLACE}]\n"
PATCH = '[{"op": "replace", "path": "/spec/version", "value": "new"}]'
KSOPS = "apiVersion: viaduct.ai/v1\nkind: ksops\nmetadata:\n  name: s\n  annotations: {config.kubernetes.io/function: 'exec: {path: ./run}'}\n"
BUILTIN = "apiVersion: builtin, metadata: {name: t}"
PLACES = [
    *(f"{key}: ['PATH']" for key in ("crds", "configurations", "transformers", "generators", "patchesStrategicMerge")),
    *(f"{key}: [{{path: 'PATH'}}]" for key in ("patches", "patchesJson6902", "replacements")),
    *(f"{key}: [{{name: a, {field}}}]" for key in ("configMapGenerator", "secretGenerator") for field in ("files: ['PATH']", "files: ['k=PATH']", "envs: ['PATH']", "env: 'PATH'")),
    "openapi: {path: 'PATH'}",
    "patches: [{Path: 'PATH'}]",
    "replacements: [{pAth: 'PATH'}]",
    *(
        f"transformers:\n- |\n  {{{BUILTIN}, kind: {rest}}}"
        for rest in (
            "PatchTransformer, path: 'PATH'",
            "PatchStrategicMergeTransformer, paths: ['PATH']",
            "PatchStrategicMergeTransformer, pathſ: ['PATH']",
            "ReplacementTransformer, replacements: [{path: 'PATH'}]",
            "ValueAddTransformer, targetFilePath: 'PATH'",
            "ConfigMapGenerator, files: ['PATH']",
        )
    ),
]  # fmt: skip
"""Each way in which a kustomization can name a file."""


def copied(folder: Path, files: dict[str, str], *, restricted: bool = False) -> KustomizationCopy:
    copy = KustomizationCopy(DocumentCache(Worktree(str(folder))), restricted=restricted)
    copy.add_kustomization(str(written(folder, files)))
    return copy


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("path", ["http://127.0.0.1/x.yaml", "{outside}", "../../outside.yaml", "link.yaml"])
def test_no_file_outside_the_tree_is_handed_over_by_any_field_of_a_base(place: str, path: str, tmp_path: Path) -> None:
    outside = written(tmp_path, {"outside.yaml": "a: b\n", "tree/base/w.yaml": POOL}) / "outside.yaml"
    (tmp_path / "tree/base/link.yaml").symlink_to(outside)
    files = {
        "kustomization.yaml": "resources: [base]",
        "base/kustomization.yaml": place.replace("PATH", path.format(outside=outside)),
    }
    with pytest.raises(CopyError):
        copied(tmp_path / "tree", files)


def test_copy_has_no_path_of_the_tree_and_nothing_that_runs_a_program(tmp_path: Path) -> None:
    text = (
        "resources: [MARK.yaml, MARK, 'git@MARK:a']\ncomponents: ['ssh://MARK/a']\nhelmCharts: [{name: MARK}]\n"
        "helmGlobals: {chartHome: MARK}\ngenerators: [MARK/g.yaml]\nvalidators: [MARK/g.yaml]\ntransformers: [MARK/t.yaml]\n"
    )
    transformer = "{apiVersion: builtin, kind: PatchTransformer, path: MARK.yaml, metadata: {name: t, annotations: {config.kubernetes.io/function: MARK}}}"
    files = {
        "kustomization.yaml": text,
        "MARK.yaml": POOL,
        "MARK/kustomization.yaml": "namePrefix: a",
        "MARK/g.yaml": KSOPS,
        "MARK/t.yaml": transformer,
    }
    texts = copied(tmp_path, files).text_by_path
    assert POOL in texts.values()
    assert [word for word in ("MARK", "ksops") if word in repr(texts)] == []


@pytest.mark.parametrize(
    "files",
    [
        {"kustomization.yaml": "transformers: [t.yaml]", "t.yaml": KSOPS},
        {"kustomization.yaml": "transformers: [t]", "t/kustomization.yaml": "namePrefix: a"},
        {"kustomization.yaml": "resources: [a]", "a/kustomization.yaml": "resources: [../w.yaml]", "w.yaml": POOL},
        {"kustomization.yaml": "resources: [a]", "a/kustomization.yaml": "resources: [..]"},
        {"kustomization.yaml": "resources: []\nhelmChart: []"},
        {"kustomization.yaml": "resources: []", "kustomization.yml": "resources: []"},
        {"kustomization.yaml": "generators: [gone.yaml]"},
    ],
)
def test_rewriting_hides_no_error_and_admits_no_plugin(files: dict[str, str], tmp_path: Path) -> None:
    with pytest.raises(CopyError):
        copied(tmp_path, files, restricted=True)


def test_size_of_the_copy_is_limited(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(private_copy, "MAX_COPY_CHARS", len(POOL))
    with pytest.raises(CopyError):
        copied(tmp_path, {"kustomization.yaml": "resources: [w.yaml]", "w.yaml": POOL})


def script(path: Path, text: str = "") -> str:
    written(path.parent, {path.name: f"#!/bin/sh\n{text}\n"})
    path.chmod(0o755)
    return str(path)


def test_program_is_never_taken_from_the_tree(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    ours = script(tmp_path / "tree/bin/kustomize")
    script(tmp_path / "relative/kustomize")
    (tmp_path / "linked").mkdir()
    (tmp_path / "linked/kustomize").symlink_to(ours)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv(
        "PATH", os.pathsep.join(["relative", *(f"{tmp_path}/{each}" for each in ("tree/bin", "linked", "bin"))])
    )
    monkeypatch.delenv(fallback.OFF_SWITCH_VARIABLE)
    assert fallback.find_build_command("tree") == ()
    kubectl = script(tmp_path / "bin/kubectl")
    assert fallback.find_build_command("tree") == (kubectl, "kustomize")
    kustomize = script(tmp_path / "bin/kustomize")
    assert fallback.find_build_command("tree") == (kustomize, "build")
    monkeypatch.setenv(fallback.OFF_SWITCH_VARIABLE, "off")
    assert fallback.find_build_command("tree") is None


def test_program_gets_neither_our_environment_nor_git(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TOKEN", "hunter2")
    assert fallback.run_build([script(tmp_path / "k", 'command -v git; echo "[$TOKEN]"')], {}, "k0") == "[]\n"


def test_kuberlr_finds_what_it_has_downloaded_and_has_no_mirror(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    kuberlr = [script(tmp_path / "kubectl", 'echo "$KUBERLR_KUBEMIRRORURL ${KUBERLR_SYSTEMPATH-unset}"')]
    assert fallback.run_build(kuberlr, {}, "k0") == "none: unset\n"
    (tmp_path / ".kuberlr/linux-amd64").mkdir(parents=True)
    (tmp_path / ".kuberlr/linux-amd64/kubectl1.36.3").touch()
    assert fallback.run_build(kuberlr, {}, "k0") == f"none: {tmp_path}/.kuberlr/linux-amd64\n"


@pytest.mark.parametrize("text", [f"exec {shutil.which('sleep')} 20", "echo 123456789", "echo hunter2 >&2; exit 1"])
@pytest.mark.thorough
def test_time_and_output_are_limited_and_errors_are_not_quoted(
    text: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(fallback, "BUILD_TIMEOUT_SECONDS", 0.2)
    monkeypatch.setattr(fallback, "MAX_OUTPUT_BYTES", 5)
    with pytest.raises(fallback.BuildFailed) as raised:
        fallback.run_build([script(tmp_path / "k", text)], {}, "k0")
    assert "hunter2" not in str(raised.value)


def build(folder: Path, text: str, real: list[str], **more: str) -> Build:
    written(folder, {"kustomization.yaml": text, "w.yaml": POOL, **more})
    return KustomizeBuilder(DocumentCache(Worktree(str(folder))), kustomize=real).build(str(folder))


def test_without_a_program_the_error_stays_and_names_what_to_install(tmp_path: Path) -> None:
    (found,) = build(tmp_path, REPLACING, []).findings
    assert found.rule == "unread"
    assert str(found.severity) == "error"
    assert fallback.INSTALL_HINT in found.description


def test_program_is_not_run_for_a_build_without_errors(tmp_path: Path) -> None:
    assert len(build(tmp_path, "resources: [w.yaml]", [script(tmp_path / "prints-nothing")]).objects) == 1


@pytest.mark.cluster("tools")
class TestWithKustomize:
    @pytest.fixture
    def real(self, program: Callable[[str], str]) -> list[str]:
        return [program("kustomize"), "build"]

    @pytest.mark.parametrize(
        ("text", "more"),
        [
            (REPLACING, {}),
            (f"resources: [w.yaml]\nreplacements: [{{path: r}}]\n{VALUES}", {"r": REPLACE}),
            (f"resources: [w.yaml]\nreplacements: [{REPLACE}]\nconfigMapGenerator: [{{name: a, files: [v]}}]", {"v": "new"}),
            ("resources: [w.yaml]\ntransformers: [t]", {"t": f"{{{BUILTIN}, kind: PatchTransformer, path: p, target: {{name: w}}}}", "p": PATCH}),
            ("resources: [w.yaml]\ncomponents: [c]", {"c/kustomization.yaml": f"kind: Component\n{VALUES}replacements: [{REPLACE}]"}),
            (f"{REPLACING}generators: [g]", {"g": KSOPS}),
        ],
    )  # fmt: skip
    def test_computed_value_is_located_at_its_feature_and_others_in_their_file(
        self, text: str, more: dict[str, str], real: list[str], tmp_path: Path
    ) -> None:
        made = build(tmp_path, text, real, **more)
        (pool,) = (each for each in made.objects if each.is_pool)
        assert (made.findings, pool.plain_data["spec"]) == ([], {"replicas": 3, "version": "new"})
        assert line_at(pool.place("spec", "version")).startswith(("replacements", "transformers"))
        assert line_at(pool.place("spec", "replicas")) == "replicas: 3"
        assert {f"{tmp_path}/{name}" for name in more} <= made.file_paths

    def test_renamed_object_keeps_its_file(self, real: list[str], tmp_path: Path) -> None:
        pool, _ = build(tmp_path, REPLACING.replace("spec.version", "metadata.name"), real).objects
        assert (pool.name, pool.file_path) == ("new", f"{tmp_path}/w.yaml")

    @pytest.mark.thorough
    def test_patch_of_a_generated_config_map_builds(self, real: list[str], tmp_path: Path) -> None:
        patch = "{apiVersion: v1, kind: ConfigMap, metadata: {name: values, namespace: web}, data: {v: live}}"
        more = {"base/kustomization.yaml": f"namespace: web\n{VALUES}", "p.yaml": patch}
        made = build(tmp_path, "namespace: web\nresources: [base]\npatches: [{path: p.yaml}]", real, **more)
        assert (made.findings, [each.plain_data["data"] for each in made.objects]) == ([], [{"v": "live"}])

    def test_error_stays_if_kustomize_fails_too(self, real: list[str], tmp_path: Path) -> None:
        assert [each.rule for each in build(tmp_path, REPLACING.replace("data.v", "data.x"), real).findings] == [
            "unread"
        ]

    def test_remote_resource_is_not_requested_and_stays_a_warning(self, real: list[str], tmp_path: Path) -> None:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            url = f"http://127.0.0.1:{listener.getsockname()[1]}/x.yaml"
            made = build(tmp_path, REPLACING.replace("w.yaml", f"w.yaml, '{url}'"), real)
            assert select.select([listener], [], [], 0)[0] == []
        assert [(each.rule, str(each.severity)) for each in made.findings] == [("unread", "warning")]

    @pytest.mark.parametrize(("version", "expected"), [("v1.36.2", set()), ("v1.38.0", {"minor-skip"})])
    @pytest.mark.thorough
    def test_plan_sees_a_version_from_replacements(
        self, version: str, expected: set[str], real: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        monkeypatch.delenv(fallback.OFF_SWITCH_VARIABLE)
        monkeypatch.setenv("PATH", os.path.dirname(real[0]), prepend=os.pathsep)
        text = REPLACING.replace("w.yaml", "all.yaml").replace("MachineDeployment", "TalosControlPlane")
        before = {
            "lab/all.yaml": CLUSTER,
            "by.yaml": flux("lab", "lab"),
            "lab/kustomization.yaml": text.replace("new", "v1.36.1"),
        }
        plan = of_files(compare(tmp_path, before, {"lab/kustomization.yaml": text.replace("new", version)}))
        assert ([pool.name for pool in plan.clusters[0].pools], plan.unread) == (["homelab-cp"], ())
        assert {each.rule for each in plan.insights} & {"minor-skip", "unread", "build"} == expected
