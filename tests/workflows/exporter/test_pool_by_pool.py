"""Tests of `export --only POOL`, which lets a config change to several pools be committed one pool at a time."""

from pathlib import Path, PurePosixPath
from typing import Any

import pytest
import yaml
from typer.testing import CliRunner

from workflows import export
from workflows.cli import app
from workflows.exporter.changes import Change
from workflows.exporter.checksums import format_checksums, parse_pools
from workflows.exporter.pool_by_pool import exported_pool_names, restrict_to_pool
from workflows.site import Site
from workflows.yamls.header import GENERATED_HEADER

FOLDER = Path("overlay/management/homelab")
POOLS = ("homelab-control-plane", "homelab-workers", "more")


def with_version(site: Site, version: str) -> Site:
    """Return the config with a second worker pool, and with this Kubernetes version and a matching
    patch in all pools.
    """
    (cluster,) = site.clusters
    (workers,) = cluster.workers
    own = {"version": version, "strategic_patches": (f"machine: {{nodeLabels: {{v: {version}}}}}\n",)}
    changed = {
        "control_plane": cluster.control_plane.model_copy(update=own) if cluster.control_plane else None,
        "workers": tuple(workers.model_copy(update=own | {"name": name}) for name in POOLS[1:]),
    }
    return site.model_copy(update={"clusters": (cluster.model_copy(update=changed),)})


def versions(root: Path) -> dict[str, Any]:
    """Return the Kubernetes version of each pool in the exported files."""
    (control_plane,) = yaml.safe_load_all((root / FOLDER / "talos-control-plane.yaml").read_text())
    deployments = yaml.safe_load_all((root / FOLDER / "machine-deployment.yaml").read_text())
    workers = {each["metadata"]["name"]: each["spec"]["template"]["spec"]["version"] for each in deployments}
    return {control_plane["metadata"]["name"]: control_plane["spec"]["version"], **workers}


@pytest.mark.thorough
@pytest.mark.parametrize("order", [POOLS, pytest.param(POOLS[::-1], marks=pytest.mark.deep)])
def test_export_with_the_only_option_changes_the_manifests_of_just_the_named_pool(
    order: tuple[str, ...], site: Site, tmp_path: Path
) -> None:
    export(with_version(site, "v1.35.0"), tmp_path)
    new = with_version(site, "v1.36.1")

    for done, pool in enumerate(order, 1):
        export(new, tmp_path, only=pool)
        assert versions(tmp_path) == {name: "v1.36.1" if name in order[:done] else "v1.35.0" for name in POOLS}

    assert export(new, tmp_path, check=True).changes == ()


def test_export_only_flag_rejects_pool_name_that_is_not_in_the_config(repository: Path) -> None:
    result = CliRunner().invoke(app, ["export", "--site", str(repository / "rollout.yaml"), "--check", "--only", "cp"])

    assert result.exit_code == 2
    assert all(part in result.stderr for part in ("no pool cp", "homelab-control-plane, homelab-workers"))


def manifest(name: str, spec: str, kind: str = "MachineDeployment") -> str:
    return f"kind: {kind}\nmetadata:\n  name: {name}\nspec: {spec}\n"


OLD, NEW = (GENERATED_HEADER + "---\n".join(manifest(name, spec) for name in "abc") for spec in ("old", "new"))
TEMPLATES = [GENERATED_HEADER + manifest(f"a-{hash}", hash, "TalosConfigTemplate") for hash in ("00000001", "00000002")]


@pytest.mark.parametrize(
    ("old", "new", "pool", "expected"),
    [
        (OLD, NEW, "b", OLD.replace(manifest("b", "old"), manifest("b", "new"))),
        (None, NEW, "b", GENERATED_HEADER + manifest("b", "new")),
        (OLD, OLD + "---\n" + manifest("d", "new"), "d", OLD + "---\n" + manifest("d", "new")),
        (*TEMPLATES, "a", TEMPLATES[1]),
        (
            None,
            GENERATED_HEADER + manifest("a-00000001", "new"),
            "a-00000001",
            GENERATED_HEADER + manifest("a-00000001", "new"),
        ),
        (OLD, NEW, "d", None),
        (NEW, NEW, "b", None),
        (None, NEW, "d", None),
        (OLD, None, "b", None),
    ],
    ids=["one of three", "first", "last", "template", "named like one", "absent", "same", "nothing", "deleted"],
)
def test_pool_filter_updates_only_that_pools_document_in_a_file(
    old: str | None, new: str | None, pool: str, expected: str | None
) -> None:
    path = PurePosixPath("overlay/management/homelab/machine-deployment.yaml")
    old, new, expected = (text and text + format_checksums(parse_pools(text)) for text in (old, new, expected))

    changes = list(restrict_to_pool([Change(path, old, new), Change(path.with_name("rbac.yaml"), OLD, NEW)], pool))

    assert changes == ([Change(path, old, expected)] if expected else [])


def test_only_pools_of_clusters_with_an_overlay_folder_can_be_exported_individually(
    site: Site, rich_site: Site
) -> None:
    """The second cluster of `rich_site` has no overlay folder, so its pools are not exported."""
    assert exported_pool_names(rich_site) == exported_pool_names(site) == ["homelab-control-plane", "homelab-workers"]
