"""Validation of Talos config patches, and of Talos and Kubernetes version compatibility."""

import re
from collections.abc import Callable
from pathlib import Path

import pytest

from guards.judge.talos.releases import SECTION_FIELDS, TESTED_TALOS
from guards.shared.releases import TALOS, TALOS_RELEASES
from tests.support.verify.trees import CLUSTER, KUSTOMIZED, SETTINGS, application, report, said, written

V1BETA1 = """
  infrastructureTemplate:
    apiVersion: infrastructure.cluster.x-k8s.io/v1alpha3
    kind: MetalMachineTemplate
    name: homelab
"""


def tree(tmp_path: Path, text: str) -> Path:
    return written(tmp_path, KUSTOMIZED | {"lab/all.yaml": text})


def patched(entries: str) -> str:
    """Return the test cluster's manifests with the workers' `strategicPatches` replaced by `entries`."""
    old = re.search(r"      strategicPatches:\n.*\n.*\n", CLUSTER)
    assert old is not None
    return CLUSTER.replace(old[0], f"      strategicPatches:\n{entries}")


@pytest.mark.parametrize(
    "entry",
    [
        "machine: {install: {disk: /dev/sda}}",
        "version: v1alpha1\ncluster: {apiServer: {}}\nmachine: {}",
        "apiVersion: v1alpha1\nkind: HostnameConfig\nhostname: x\nauto: off",
        "machine: {}\n---\napiVersion: v1alpha1\nkind: WatchdogTimerConfig\ndevice: /dev/watchdog0",
        "apiVersion: v1alpha1\nkind: HostnameConfig\n$patch: delete",
        "machine: {network: {$patch: delete}}",
    ],
)
def test_valid_strategic_patch_gives_no_findings(entry: str, tmp_path: Path) -> None:
    assert said(tree(tmp_path, patched(_block(entry)))) == set()


def _block(entry: str) -> str:
    lines = "".join(f"          {line}\n" for line in entry.splitlines())
    return f"        - |\n{lines}"


@pytest.mark.parametrize(
    ("entry", "line", "text"),
    [
        ("machine: {}\nspec: {}", 1, "unknown key spec"),
        ("{}", 0, "expected a mapping"),
        ("machine: {a: 1", 0, "is not YAML"),
        ("machine: {}\nmachine: {}", 1, "is not YAML: key 'machine' is given twice"),
        ("machine: {}\ncluster: []", 1, "cluster is not a mapping"),
        ("cluster:\n  apiserver: {}", 1, "unknown key cluster.apiserver; the closest is apiServer"),
        ("debug: true\ncluster: {$patch: replace}", 1, "$patch of cluster removes"),
        ("- {op: remove, path: /machine}", 0, "remove of /machine removes"),
        ("- {op: test}", 0, "with a path"),
    ],
)
def test_invalid_strategic_patch_is_reported_at_its_line(entry: str, line: int, text: str, tmp_path: Path) -> None:
    before_several_documents = patched(_block(entry)).replace("talosVersion: v1.13", "talosVersion: v1.11")
    found = report(tree(tmp_path, before_several_documents.replace("v1.36.1", "v1.34.1"))).findings
    assert [each.rule for each in found] == ["talos-patch"], found
    assert text in found[0].description
    start = next(i for i, each in enumerate(patched(_block(entry)).splitlines(), 1) if "strategicPatches" in each)
    assert found[0].place.line == start + 2 + line


@pytest.mark.parametrize(("entries", "text"), [("        - machine: {}\n", "string"), ("        - ''\n", "is empty")])
def test_strategic_patch_entry_must_be_a_non_empty_string(entries: str, text: str, tmp_path: Path) -> None:
    (found,) = report(tree(tmp_path, patched(entries))).findings
    assert found.rule == "talos-patch"
    assert text in found.description


@pytest.mark.parametrize("which", ["controlplane", "init"])
def test_invalid_talos_patch_in_the_control_plane_config_is_reported(which: str, tmp_path: Path) -> None:
    text = CLUSTER.replace(
        "controlplane: {generateType: controlplane,", f"{which}: {{configPatches: [{{op: remove, path: /machine}}],"
    )
    assert said(tree(tmp_path, text)) == {("talos-patch", "error")}


@pytest.mark.parametrize(
    ("talos", "kubernetes", "expected"),
    [
        ("v1.13", "v1.31.0", set()),
        ("v1.13", "v1.36.9", set()),
        ("v1.13", "v1.30.9", {("talos-version", "error")}),
        ("v1.13", "v1.37.0", {("talos-version", "warning")}),
        ("v1.13.5", "v1.30.9", {("talos-version", "error")}),
        ("v1.6", "v1.24.0", set()),
        ("v1.6", "v1.23.9", {("talos-version", "error")}),
        ("v1.14", "v1.37.0", set()),
        ("v1.14", "v1.31.0", {("talos-version", "error")}),
        ("v1.99", "v1.32.0", set()),
        ("v1.15", "v1.32.0", {("talos-version", "error")}),
        ("v1.99", "v1.140.0", set()),
        ("v1.0", "v1.36.1", set()),
        ("1.13", "v1.36.1", set()),
        ("latest", "v1.36.1", {("talos-version", "error")}),
    ],
)
@pytest.mark.parametrize("pool", ["workers", "control-plane"])
def test_kubernetes_version_of_a_pool_must_be_supported_by_its_talos_version(
    pool: str, talos: str, kubernetes: str, expected: set[tuple[str, str]], tmp_path: Path
) -> None:
    workers, mark, control_plane = CLUSTER.partition("---\napiVersion: controlplane")
    changed = workers if pool == "workers" else control_plane
    changed = changed.replace("talosVersion: v1.13", f"talosVersion: '{talos}'").replace("v1.36.1", kubernetes)
    text = changed + mark + control_plane if pool == "workers" else workers + mark + changed
    assert said(tree(tmp_path, text)) - {("version-skew", "error")} == expected


def test_unknown_config_field_is_allowed_for_a_newer_talos_version(tmp_path: Path) -> None:
    text = patched(_block("machine: {fresh: {}}"))
    assert said(tree(tmp_path, text)) == {("talos-patch", "error")}
    assert (
        said(tree(tmp_path, text.replace("talosVersion: v1.13", f"talosVersion: {TALOS.newest.add_minors(1).tag}")))
        == set()
    )


@pytest.mark.cluster("tools")
def test_known_config_fields_match_the_talos_source(go_module: Callable[[str], Path]) -> None:
    types = go_module("github.com/siderolabs/talos/pkg/machinery@v1.13.9") / "config/types/v1alpha1/v1alpha1_types.go"
    for name, fields in SECTION_FIELDS.items():
        struct = re.search(
            rf"^type {name.title()}Config struct \{{(.*?)^\}}", types.read_text(), re.DOTALL | re.MULTILINE
        )
        assert struct is not None
        assert set(re.findall(r'yaml:"(\w+)', struct[1])) == fields


@pytest.mark.cluster("tools")
def test_version_compatibility_table_matches_the_talos_source(go_module: Callable[[str], Path]) -> None:
    folder = go_module("github.com/siderolabs/talos/pkg/machinery@v1.13.9") / "compatibility"
    found = {}
    for file in folder.glob("talos1*/talos1*.go"):
        text = file.read_text()
        limits = [
            re.search(rf'{which}KubernetesVersion = semver.MustParse\("1\.(\d+)', text)
            for which in ("Minimum", "Maximum")
        ]
        low, high = (int(each[1]) for each in limits if each)
        found[1, int(file.stem.removeprefix("talos1"))] = (1, low), (1, high)
    assert found == {
        talos: (release.oldest_kubernetes, release.newest_kubernetes)
        for talos, release in TALOS_RELEASES.items()
        if talos <= TESTED_TALOS
    }


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("", "", set()),
        ("maxSurge: 0\n  machineTemplate", "maxSurge: 1\n  machineTemplate", {("max-surge", "error")}),
        ("replicas: 3\n  version", "replicas: 2\n  version", {("control-plane-size", "error")}),
        ("name: homelab}}}", "name: gone}}}", {("reference", "error")}),
    ],
)
def test_verify_checks_max_surge_replica_count_and_references_of_a_community_talos_control_plane(
    old: str, new: str, expected: set[tuple[str, str]], tmp_path: Path
) -> None:
    """The community providers use v1beta1, where the machine template is at another path and references have no
    version.
    """
    text = CLUSTER.replace("cluster.x-k8s.io/v1alpha3\nkind: Talos", "cluster.x-k8s.io/v1beta1\nkind: Talos").replace(
        V1BETA1,
        "\n  machineTemplate: {spec: {infrastructureRef: {apiGroup: infrastructure.cluster.x-k8s.io, "
        "kind: MetalMachineTemplate, name: homelab}}}\n",
    )
    assert text.count("v1beta1\nkind: Talos") == 2
    assert "machineTemplate: {spec" in text
    assert old in text
    assert said(tree(tmp_path, text.replace(old, new) if old else text)) == expected


@pytest.mark.parametrize(
    ("version", "expected"),
    [("v1alpha2", ("malformed", "error")), ("v1", ("unread", "warning")), ("v2", ("unread", "warning"))],
)
def test_talos_control_plane_is_malformed_at_an_older_api_version_and_not_known_at_a_newer_one(
    version: str, expected: tuple[str, str], tmp_path: Path
) -> None:
    text = CLUSTER.replace(
        "cluster.x-k8s.io/v1alpha3\nkind: TalosControlPlane", f"cluster.x-k8s.io/{version}\nkind: TalosControlPlane"
    )
    assert said(tree(tmp_path, text)) == {expected}


def test_pool_version_is_checked_against_the_talos_config_of_its_own_cluster(tmp_path: Path) -> None:
    """Two clusters use the same object names but different Talos versions, as is common in a fleet."""
    older = CLUSTER.replace("talosVersion: v1.13", "talosVersion: v1.12")
    names = ("south", "north")
    apps = "".join(application(name, f"path: {name}", destination=f"name: {name}") for name in names)
    tree = written(tmp_path, {"south/all.yaml": CLUSTER, "north/all.yaml": older, "apps.yaml": apps, **SETTINGS})
    found = [each.place.path for each in report(tree).findings if each.rule == "talos-version"]
    assert found
    assert all(path.endswith("north/all.yaml") for path in found)
    assert len(found) == 3, "two pools of workers and the control plane"
