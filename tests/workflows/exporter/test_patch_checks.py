"""`export` rejects the Talos config patches that Talos would reject, using built-in checks and the real talosctl."""

import json
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from guards.talos import talosctl
from workflows import Site, export
from workflows.exporter import patch_checks
from workflows.exporter.patch_checks import BadPatches, check_patches

SITE = """\
image: {tag: "1"}
defaults: {version: v1.34.1, talosVersion: TALOS, machineTemplate: metal}
clusters:
- name: lab
  overlay: lab
  infrastructure: {version: v1alpha3, machines: MetalMachine, templates: MetalMachineTemplate}
  controlPlane: {name: lab-cp, replicas: 3}
  workers:
  - name: lab-workers
    replicas: 2
    strategicPatches:
"""
FIRST = SITE.count("\n") + 1
"""The line number of the first patch in the config file. Each patch takes one line."""
OPERATIONS = "[{op: add, path: /machine/install/disk, value: /dev/vda}]"
DISK = "machine: {install: {disk: /dev/vda}}"
HOSTNAME = "machine: {network: {hostname: a}}"
NO_HOSTNAME_CONFIG = "{apiVersion: v1alpha1, kind: HostnameConfig, $patch: delete}"
WATCHDOG = "{apiVersion: v1alpha1, kind: WatchdogTimerConfig, device: /dev/watchdog0}"
STABLE = "machine: {features: {stableHostname: true}}"

KNOWN = {
    "operations before 1.12": ("v1.11", [OPERATIONS], None),
    "operations": ("v1.12", [DISK, OPERATIONS], 1),
    "operations as text": ("v1.13.2", [json.dumps(OPERATIONS)], 0),
    "operations after another document": ("v1.11", [WATCHDOG, OPERATIONS], 1),
    "operations before another document": ("v1.11", [OPERATIONS, WATCHDOG], None),
    "operations on one document": ("v1.12", [NO_HOSTNAME_CONFIG, OPERATIONS], None),
    "operations too early": ("v1.12", [OPERATIONS, NO_HOSTNAME_CONFIG], 0),
    "hostname before 1.12": ("v1.11", [HOSTNAME, STABLE], None),
    "hostname": ("v1.12", [HOSTNAME, DISK], 0),
    "hostname without its document": ("v1.12", [HOSTNAME, NO_HOSTNAME_CONFIG], None),
    "hostname deleted": ("v1.12", [HOSTNAME, "machine: {network: {$patch: delete}}"], None),
    "stable hostname": ("v1.12", [STABLE], 0),
    "no stable hostname": ("v1.12", [STABLE.replace("true", "false")], None),
}
"""Test cases by name: (talosVersion, patches, index of the patch that Talos rejects or None)."""


def site_with(folder: Path, patches: list[str], talos: str = "v1.12") -> Site:
    path = folder / "rollout.yaml"
    path.write_text(SITE.replace("TALOS", talos) + "".join(f"    - {patch}\n" for patch in patches))
    return Site.load(path)


def checked(site: Site) -> tuple[list[str], str, list[str]]:
    return check_patches(site, lambda cluster, pool: None)


def refused(site: Site) -> list[int]:
    """Return the indexes of the patches that export rejects."""
    try:
        checked(site)
    except BadPatches as error:
        return [int(line.split(":")[1]) - FIRST for line in str(error).splitlines()[1:-1]]
    return []


@pytest.fixture
def real(tool: Callable[[str], str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(talosctl.TALOSCTL_ENV_VAR, tool("talosctl"))


@pytest.mark.parametrize("case", KNOWN)
def test_export_rejects_well_known_invalid_talos_patches_even_without_talosctl(case: str, tmp_path: Path) -> None:
    talos, patches, culprit = KNOWN[case]
    assert refused(site_with(tmp_path, patches, talos)) == ([] if culprit is None else [culprit])


@pytest.mark.deep
@pytest.mark.usefixtures("real")
def test_talosctl_rejects_the_same_talos_patches_as_the_built_in_checks(tmp_path: Path) -> None:
    with talosctl.talosctl_session() as program:
        for case, (talos, patches, culprit) in KNOWN.items():
            texts = site_with(tmp_path, patches, talos).clusters[0].workers[0].strategic_patches
            rejection = program.find_rejection(talosctl.BaseConfig("worker", talos), texts)
            assert (rejection and rejection.patch_index) == culprit, (case, rejection)


def test_export_rejects_a_patch_that_uses_the_generic_installer_image_for_talos_1_14(tmp_path: Path) -> None:
    image = "machine: {install: {image: 'ghcr.io/siderolabs/installer:v1.%d.0'}}"
    assert refused(site_with(tmp_path, [image % 14])) == [0]
    assert refused(site_with(tmp_path, [image % 14, image % 13])) == []


def test_export_warns_if_a_talos_patch_would_fail_with_a_newer_bootstrap_provider(tmp_path: Path) -> None:
    kubelet = "machine: {kubelet: {clusterDNS: [10.0.0.10]}}"
    (warning,), *_ = checked(site_with(tmp_path, [kubelet], "v1.14"))
    assert "KubeletConfig" in warning
    assert checked(site_with(tmp_path, [kubelet], "v1.13"))[0] == []
    assert refused(site_with(tmp_path, [kubelet, "{apiVersion: v1alpha1, kind: KubeletConfig}"], "v1.14")) == [0]


@pytest.mark.parametrize("typed", ["off", "Yes", "TRUE", "010", "0x1F", "0o17", "1_000", "+5", "1.10", "1e3", ".5"])
@pytest.mark.parametrize(
    "patch",
    [
        "machine: {nodeLabels: {enabled: %s}}",
        "machine: {install: {extraKernelArgs: [a, %s]}}",
        "{machine: {env: {a: &a 1, mode: &b %s}}, cluster: {clusterName: *a}}",
        "{apiVersion: v1alpha1, kind: WatchdogTimerConfig, device: %s}",
        "[{op: add, path: /machine/sysctls/port, value: %s}]",
    ],
)
def test_ambiguous_unquoted_scalar_in_patch_is_rejected_and_quoted_one_is_kept(
    patch: str, typed: str, tmp_path: Path
) -> None:
    assert refused(site_with(tmp_path, [patch % typed], "v1.11")) == [0]
    (text,) = site_with(tmp_path, [patch % f"'{typed}'"], "v1.11").clusters[0].workers[0].strategic_patches
    assert f'"{typed}"' in text


def test_export_rejects_an_ambiguous_yaml_value_such_as_off_even_if_it_comes_from_an_alias(tmp_path: Path) -> None:
    patches = ["machine: {install: {wipe: &no off}}", "machine: {sysfs: {a: *no}}"]
    assert refused(site_with(tmp_path, patches)) == [1]


@pytest.mark.parametrize(("kib", "warnings", "errors"), [(100, 0, []), (200, 1, []), (600, 0, [0])])
@pytest.mark.thorough
def test_the_size_of_a_pools_patches_is_limited(kib: int, warnings: int, errors: list[int], tmp_path: Path) -> None:
    (tmp_path / "big.yaml").write_text(f"cluster: {{inlineManifests: [{{name: a, contents: {'a' * kib * 1024}}}]}}")
    site = site_with(tmp_path, ["file: big.yaml"] * 2)
    assert refused(site) == errors
    assert errors or len(checked(site)[0]) == warnings


def test_patches_of_config_built_in_python_are_also_validated(tmp_path: Path) -> None:
    document = site_with(tmp_path, [OPERATIONS]).model_dump(by_alias=True)
    with pytest.raises(BadPatches, match=r"lab-workers\.strategicPatches\[0\]"):
        export(Site.model_validate(document), tmp_path)
    assert not (tmp_path / "overlay").exists()


@pytest.mark.thorough
def test_talos_patches_are_validated_only_for_pools_being_exported(tmp_path: Path) -> None:
    site = site_with(tmp_path, [OPERATIONS])
    assert [change.path.name for change in export(site, tmp_path, only="lab-cp").changes] == [
        "talos-control-plane.yaml"
    ]
    assert refused(site.model_copy(update={"clusters": (site.clusters[0].model_copy(update={"overlay": None}),)})) == []


@pytest.mark.thorough
@pytest.mark.parametrize("program", [None, "#!/bin/sh\nexit 1\n", "no program"])
def test_export_reports_skipped_validation_if_talosctl_is_missing_or_broken(
    program: str | None, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv(talosctl.TALOSCTL_ENV_VAR)
    monkeypatch.setenv("PATH", str(tmp_path))
    if program:
        (tmp_path / "talosctl").write_text(program)
        (tmp_path / "talosctl").chmod(0o755)
    validation = export(site_with(tmp_path, [DISK]), tmp_path).validation
    assert "not validated" in validation
    assert "talosctl" in validation


@pytest.mark.thorough
@pytest.mark.usefixtures("real")
@pytest.mark.parametrize(
    "patch",
    [
        "machine: {install: {disc: /dev/vda}}",
        pytest.param("{apiVersion: v1alpha1, kind: WatchdogConfig}", marks=pytest.mark.deep),
        pytest.param("machine: {install: {wipe: 3}}", marks=pytest.mark.deep),
        "machine: {kubelet: {nodeIP: {validSubnets: [10.0.0.0/99]}}}",
        pytest.param("cluster: {etcd: {advertisedSubnets: [10.0.0.0/24]}}", marks=pytest.mark.deep),
    ],
)
def test_talosctl_rejects_invalid_patches_that_built_in_checks_miss(patch: str, tmp_path: Path) -> None:
    assert refused(site_with(tmp_path, [DISK, patch, WATCHDOG])) == [1]


@pytest.mark.deep
@pytest.mark.usefixtures("real")
def test_unknown_patch_key_is_only_a_warning_if_talosctl_is_older_than_the_talos_version(tmp_path: Path) -> None:
    (warning,), validation, _ = checked(site_with(tmp_path, ["machine: {install: {fresh: a}}"], "v1.99"))
    assert "fresh" in warning
    assert validation == ""
    assert refused(site_with(tmp_path, ["machine: {install: {wipe: 3}}"], "v1.99")) == [0]


@pytest.mark.deep
@pytest.mark.usefixtures("real")
def test_talosctl_accepts_example_patches_combined_with_server_class_patches(site: Site, repository: Path) -> None:
    warnings, validation, _ = checked(site)
    assert warnings == []
    assert "validated with talosctl" in validation
    (cluster,) = site.clusters
    classes = yaml.safe_load_all((repository / "overlay/management/homelab/server-classes.yaml").read_text())
    pools = (("controlplane", cluster.control_plane), ("worker", cluster.workers[0]))
    with talosctl.talosctl_session() as program:
        for (machine_type, pool), server_class in zip(pools, classes, strict=True):
            assert pool is not None
            spec = server_class["spec"]
            operations = [json.dumps(spec["configPatches"])] if "configPatches" in spec else []
            patches = [*pool.strategic_patches, *operations, *spec.get("strategicPatches", [])]
            assert len(patches) > len(pool.strategic_patches)
            assert program.find_rejection(talosctl.BaseConfig(machine_type, pool.talos_version), patches) is None


def test_what_export_never_checks_in_the_example_is_one_short_note(site: Site) -> None:
    (note,) = patch_checks.check_patches(site, lambda _cluster, _pool: None)[2]
    assert [word for word in ("version", "install disk", "Sidero", "images") if word not in note] == []
    assert [len(line) <= 100 for line in note.splitlines()] == [True, True]


def test_anything_else_that_export_has_not_checked_keeps_its_reason(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    judge = patch_checks.judge
    monkeypatch.setattr(
        patch_checks, "judge", lambda pool: [(rule, replace(f, unchecked_summary="")) for rule, f in judge(pool)]
    )
    notes = patch_checks.check_patches(site, lambda _cluster, _pool: None)[2]
    assert any(each.startswith("not checked: the install disk, because") for each in notes)
