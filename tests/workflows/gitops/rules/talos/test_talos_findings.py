"""Each fault in a Talos configuration is reported once, in full, at its line."""

import re
from pathlib import Path

import pytest

from guards.shared.releases import KUBERNETES
from tests.support.verify.trees import CLUSTER, application, line_of, report, ruled
from tests.workflows.gitops.rules.talos.test_talos import patched, tree
from workflows.gitops.rules.successors import check_successors as patches
from workflows.gitops.rules.successors import check_successors as versions

KINDS = ("kind: TalosConfigTemplate\nmetadata", "kind: MachineDeployment\nmetadata")


@pytest.mark.parametrize(
    ("version", "text"), [("v1.30.1", "must be v1.31 or newer for"), ("v1.37.1", "at most v1.36 is supported by")]
)
def test_unsupported_kubernetes_version_error_points_to_the_line_that_sets_the_talos_version(
    version: str, text: str, tmp_path: Path
) -> None:
    file = CLUSTER.replace("version: v1.36.1", f"version: {version}")
    workers, control_plane = (i for i, line in enumerate(file.splitlines(), 1) if "talosVersion: v1.13" in line)
    found = ruled(tmp_path, {"x.yaml": file}, versions)
    assert [(each.subject.partition("/")[2], each.description.partition(";")[0]) for each in found] == [
        (name, f"version is {version}, {text} talosVersion v1.13 ({tmp_path}/x.yaml:{line})")
        for name, line in (("homelab-workers", workers), ("homelab-storage", workers), ("homelab-cp", control_plane))
    ]
    assert {line_of(each).strip() for each in found} == {f"version: {version}"}


def test_invalid_talos_version_is_reported_at_its_line(tmp_path: Path) -> None:
    (found,) = ruled(tmp_path, {"x.yaml": CLUSTER.replace("talosVersion: v1.13\n", "talosVersion: latest\n")}, versions)
    assert (found.subject, line_of(found)) == ("TalosConfigTemplate default/homelab-v1", "      talosVersion: latest")
    assert found.description.startswith("talosVersion is not a version such as v1.12")


def test_talos_version_mismatch_is_reported_once_even_if_the_config_template_exists_in_two_clusters(
    tmp_path: Path,
) -> None:
    """The pool's TalosConfigTemplate exists only in two other clusters, which must not cause the same finding twice."""
    template, workers = (next(each for each in CLUSTER.split("---\n") if kind in each) for kind in KINDS)
    files = {"a/t.yaml": template, "b/t.yaml": template, "c/w.yaml": workers.replace("v1.36.1", "v1.30.1")}
    files["by.yaml"] = "".join(application(each, f"path: {each}", destination=f"name: {each}") for each in "abc")
    assert [each.subject for each in ruled(tmp_path, files, versions)] == ["MachineDeployment default/homelab-workers"]


def test_invalid_yaml_is_reported_both_inside_a_talos_patch_and_later_in_the_same_file(tmp_path: Path) -> None:
    """A valid Talos patch after the invalid one gives no finding, and invalid YAML later in the
    file is still reported.
    """
    entries = "        - |\n          machine: {'a;b': 1, 'a;b': 2}\n        - |\n          machine: {}\n"
    found = report(tree(tmp_path, f"{patched(entries)}---\na: 1\na: 2\n")).findings
    assert [(each.rule, each.description.partition("YAML: ")[2].partition("; correct")[0]) for each in found] == [
        ("talos-patch", "key 'a;b' is given twice"),
        ("not-yaml", "key 'a' is given twice; nothing after it is verified"),
    ]


@pytest.mark.parametrize("key", ["strategicPatches", "configPatches"])
def test_verify_reports_a_talos_patches_field_that_is_not_a_list(key: str, tmp_path: Path) -> None:
    old = re.search(r"      strategicPatches:\n.*\n.*\n", CLUSTER)
    assert old is not None
    text = CLUSTER.replace(old[0], f"      {key}: 'machine: {{install: {{disk: /dev/disk/by-id/nvme-1}}}}'\n")
    (found,) = ruled(tmp_path, {"x.yaml": text}, patches)
    assert line_of(found).startswith(f"      {key}: ")
    assert found.description.startswith(f"{key} is not a list;")


def test_kubernetes_that_no_known_talos_runs_is_not_known(tmp_path: Path) -> None:
    version = KUBERNETES.newest.add_minors(1)
    found = ruled(tmp_path, {"x.yaml": CLUSTER.replace("version: v1.36.1", f"version: {version.tag}.0")}, versions)
    advice = {each.description.partition("; ")[2] for each in found if each.rule == "talos-version"}
    assert advice == {f"{KUBERNETES.describe_unknown(version)}, and no known Talos runs a later one"}
