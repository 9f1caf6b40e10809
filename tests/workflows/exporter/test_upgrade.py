"""Upgrading this tool must never change the exported Cluster API objects, which would replace machines.

recorded/earlier-exports.json holds input files and the manifests that an earlier commit, named there, exported from
them.
"""

import json
import shutil
from pathlib import Path

import pytest
from typer.testing import CliRunner

from workflows import Site, export
from workflows.cli import app
from workflows.exporter.checksums import without_checksums
from workflows.exporter.patch_checks import BadPatches
from workflows.exporter.pool_files import CLUSTER_FILES
from workflows.site.migrations import EARLIER_HEADER
from workflows.yamls.header import GENERATED_HEADER

EARLIER = json.loads((Path(__file__).parent / "recorded/earlier-exports.json").read_text())
LAB = "overlay/management/lab"


def restored(folder: Path, case: str) -> dict[str, bytes]:
    """Write the recorded files; return the Cluster API objects among them."""
    for name, text in EARLIER[case]["files"].items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(text.encode())
    return objects(folder)


def objects(folder: Path) -> dict[str, bytes]:
    return {name: content(folder / LAB / name) for name in CLUSTER_FILES}


def content(path: Path) -> bytes:
    return without_checksums(with_current_header(path.read_bytes()).decode()).encode()


def with_current_header(data: bytes) -> bytes:
    return data.replace(EARLIER_HEADER.strip().encode(), GENERATED_HEADER.strip().encode())


def everything(folder: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def run(folder: Path, *flags: str) -> tuple[int, str]:
    result = CliRunner().invoke(app, ["export", "--site", str(folder / "rollout.yaml"), *flags])
    return result.exit_code, result.stderr


def export_over_unverified_pools(folder: Path) -> None:
    """Without checksums and git, a changed pool is refused until its file is deleted."""
    assert run(folder)[0] == 3
    for name in CLUSTER_FILES:
        (folder / LAB / name).unlink()
    assert run(folder)[0] == 0


def edit(path: Path, old: str, new: str) -> None:
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new))


@pytest.mark.thorough
@pytest.mark.parametrize("empty", [False, True], ids=["in place", "empty folder"])
@pytest.mark.parametrize("case", ["text", "harmless"])
def test_unchanged_config_exports_same_objects_as_earlier_release(case: str, empty: bool, tmp_path: Path) -> None:
    before = restored(tmp_path, case)
    if empty:
        shutil.rmtree(tmp_path / "overlay")
    assert run(tmp_path)[0] == 0
    assert objects(tmp_path) == before


@pytest.mark.parametrize("flags", [(), ("--check",), ("--only", "lab-cp"), ("--only", "lab-workers")])
@pytest.mark.parametrize(("case", "named"), [("values", "machine.nodeLabels.rack"), ("bom", "keepBom")])
def test_export_fails_if_upgrading_this_tool_would_change_an_already_exported_talos_patch(
    case: str, named: str, flags: tuple[str, ...], tmp_path: Path
) -> None:
    restored(tmp_path, case)
    before = everything(tmp_path)
    code, message = run(tmp_path, *flags)
    assert code == 2
    assert named in message
    assert everything(tmp_path) == before


@pytest.mark.parametrize("case", ["values", "bom"])
def test_export_refuses_an_old_config_whose_talos_patches_can_be_read_in_two_ways(case: str, tmp_path: Path) -> None:
    restored(tmp_path, case)
    before, site = everything(tmp_path), Site.load(tmp_path / "rollout.yaml")
    for each in (site, site.model_copy(update={"monitoring": True})):
        with pytest.raises(BadPatches):
            export(each, tmp_path)
    assert everything(tmp_path) == before


def test_export_rejects_ambiguous_unquoted_patch_values_even_if_the_output_folder_is_empty(tmp_path: Path) -> None:
    """`export` must fail even in an empty folder, because the pools may be running from manifests kept elsewhere."""
    restored(tmp_path, "values")
    shutil.rmtree(tmp_path / "overlay")
    assert run(tmp_path)[0] == 2
    assert not (tmp_path / "overlay").exists()


@pytest.mark.thorough
def test_applying_the_suggested_fix_for_ambiguous_patch_values_leaves_the_exported_objects_unchanged(
    tmp_path: Path,
) -> None:
    before = restored(tmp_path, "values")
    message = run(tmp_path)[1]
    for typed, kept in (("off", "false"), ("007", "7"), ("2.20", "2.2")):
        assert f"write {kept}." in message
        edit(tmp_path / "rollout.yaml", f": {typed}", f": {kept}")
    assert run(tmp_path)[0] == 0
    assert objects(tmp_path) == before


@pytest.mark.thorough
def test_quoted_values_in_talos_patches_are_exported_verbatim(tmp_path: Path) -> None:
    restored(tmp_path, "values")
    for typed in ("off", "007", "2.20"):
        edit(tmp_path / "rollout.yaml", f": {typed}", f': "{typed}"')
    export_over_unverified_pools(tmp_path)
    for name in ("talos-config-template.yaml", "talos-control-plane.yaml"):
        assert all(line in objects(tmp_path)[name] for line in (b'turbo: "off"', b'rack: "007"', b'bios: "2.20"'))


@pytest.mark.thorough
@pytest.mark.parametrize("resaved", [False, True])
def test_keep_bom_option_reproduces_an_older_export_of_a_patch_file_that_had_a_byte_order_mark(
    resaved: bool, tmp_path: Path
) -> None:
    before = restored(tmp_path, "bom")
    edit(tmp_path / "rollout.yaml", "file: time.yaml", "{file: time.yaml, keepBom: true}")
    if resaved:
        edit(tmp_path / "time.yaml", "\ufeff", "")
    assert run(tmp_path)[0] == 0
    assert objects(tmp_path) == before


@pytest.mark.thorough
def test_removing_the_byte_order_mark_from_a_patch_file_changes_the_exported_manifests(
    tmp_path: Path,
) -> None:
    before = restored(tmp_path, "bom")
    edit(tmp_path / "time.yaml", "\ufeff", "")
    export_over_unverified_pools(tmp_path)
    assert objects(tmp_path) != before
    edit(tmp_path / "time.yaml", "machine", "\ufeffmachine")
    assert run(tmp_path, "--check")[0] == 0


@pytest.mark.deep
def test_byte_order_mark_in_patch_file_is_reported_only_on_the_first_export(tmp_path: Path) -> None:
    restored(tmp_path, "bom")
    shutil.rmtree(tmp_path / "overlay")
    code, message = run(tmp_path)
    assert code == 0
    assert "keepBom" in message
    assert "keepBom" not in run(tmp_path)[1]


def as_windows_checks_out(folder: Path, mark: bytes = b"") -> None:
    for path, data in everything(folder).items():
        path.write_bytes(mark + data.replace(b"\r\n", b"\n").replace(b"\n", b"\r\n"))


def test_export_fails_if_an_earlier_export_contains_a_byte_order_mark_even_in_a_windows_checkout(
    tmp_path: Path,
) -> None:
    restored(tmp_path, "bom")
    as_windows_checks_out(tmp_path)
    assert run(tmp_path)[0] == 2


@pytest.mark.thorough
@pytest.mark.parametrize("mark", [b"", b"\xef\xbb\xbf"])
def test_export_treats_crlf_files_as_up_to_date_and_keeps_their_line_endings(mark: bytes, tmp_path: Path) -> None:
    restored(tmp_path, "harmless")
    run(tmp_path)
    as_windows_checks_out(tmp_path, mark)
    before = everything(tmp_path)
    assert run(tmp_path, "--check")[0] == 0

    site = tmp_path / "rollout.yaml"
    site.write_bytes(site.read_bytes().replace(b"replicas: 2", b"replicas: 5"))
    assert run(tmp_path, "--only", "lab-workers")[0] == 0
    site.write_bytes(site.read_bytes().replace(b'tag: "1"', b'tag: "2"'))
    assert run(tmp_path, "--image")[0] == 0

    deployment = tmp_path / LAB / "machine-deployment.yaml"
    kustomization = tmp_path / "overlay/management/argo-workflows/kustomization.yaml"
    expected = with_current_header(before[deployment]).replace(b"replicas: 2", b"replicas: 5")
    assert deployment.read_bytes().partition(b"# Checksum")[0] == expected.partition(b"# Checksum")[0]
    assert kustomization.read_bytes() == before[kustomization].replace(b'newTag: "1"', b'newTag: "2"')
