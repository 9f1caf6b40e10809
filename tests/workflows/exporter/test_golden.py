"""The committed overlay equals the export of the config file byte for byte, and user files are not touched."""

import os
import subprocess
import sys
from pathlib import Path, PurePosixPath

import pytest

from ci import reference
from workflows.exporter.files import HandWritten, export
from workflows.exporter.overlay import render_initial_kustomizations, render_overlay
from workflows.site import Site
from workflows.yamls.header import GENERATED_HEADER

RUNBOOK_FILES = (
    "argo-workflows/capi-rollout-workflowtemplate.yaml",
    "capi-rollout/event-source-capi-rollout.yaml",
    "capi-rollout/sensor-capi-rollout.yaml",
    "homelab/talos-config-template.yaml",
    "homelab/machine-deployment.yaml",
    "homelab/talos-control-plane.yaml",
)
YOURS = (
    "argo-workflows/kustomization.yaml",
    "homelab/kustomization.yaml",
    "homelab/cluster.yaml",
    "homelab/machine-templates.yaml",
    "homelab/server-classes.yaml",
)
"""Files that the user writes and that export does not touch."""


@pytest.mark.thorough
def test_committed_overlay_matches_a_fresh_export(repository: Path) -> None:
    exported = export(repository / "rollout.yaml", repository, check=True)

    assert [change.diff() for change in exported.changes] == [], "stale: run `python -m workflows export`"
    assert (exported.todos, exported.notes) == ((), ())
    committed = {path.relative_to(repository) for path in (repository / "overlay").rglob("*") if path.is_file()}
    assert committed - {Path(path) for path in exported.files} == {Path("overlay/management") / name for name in YOURS}


@pytest.mark.thorough
def test_export_produces_workflow_template_trigger_and_pool_manifests_at_expected_paths(site: Site) -> None:
    assert {f"overlay/management/{name}" for name in RUNBOOK_FILES} <= {str(path) for path in render_overlay(site)}


@pytest.mark.parametrize("name", reference.PAGES)
@pytest.mark.thorough
def test_generated_documentation_tables_are_up_to_date(repository: Path, name: str) -> None:
    committed = (repository / name).read_text()

    assert committed == reference.PAGES[name](committed), "stale: run `python -m ci.reference`"


@pytest.mark.thorough
def test_second_export_of_same_config_changes_nothing(site: Site, tmp_path: Path) -> None:
    first = export(site, tmp_path)
    second = export(site, tmp_path)

    everything = render_overlay(site) | render_initial_kustomizations(site)
    assert {change.verb for change in first.changes} == {"create"}
    assert len(first.changes) == len(first.files) == len(everything)
    assert (second.changes, second.todos, second.notes) == ((), (), ())
    assert all((tmp_path / path).read_bytes() == text.encode() for path, text in everything.items())


@pytest.mark.thorough
def test_export_check_mode_reports_a_one_byte_difference_and_writes_nothing(site: Site, tmp_path: Path) -> None:
    export(site, tmp_path)
    target = tmp_path / "overlay/management/capi-rollout/rbac.yaml"
    target.write_text(target.read_text() + "\n")

    (change,) = export(site, tmp_path, check=True).changes

    assert (change.verb, str(change.path)) == ("update", "overlay/management/capi-rollout/rbac.yaml")
    assert change.diff().splitlines()[-1] == "-"
    assert target.read_text().endswith("\n\n")


@pytest.mark.thorough
@pytest.mark.parametrize("check", [True, False])
def test_export_fails_without_writing_if_it_would_overwrite_a_hand_written_file(
    site: Site, tmp_path: Path, check: bool
) -> None:
    mine = tmp_path / "overlay/management/homelab/talos-control-plane.yaml"
    mine.parent.mkdir(parents=True)
    mine.write_text("kind: TalosControlPlane\n" + GENERATED_HEADER)

    with pytest.raises(HandWritten, match=r"homelab/talos-control-plane\.yaml was not generated"):
        export(site, tmp_path, check=check)

    assert [path for path in tmp_path.rglob("*") if path.is_file()] == [mine]
    assert mine.read_text() == "kind: TalosControlPlane\n" + GENERATED_HEADER


@pytest.mark.parametrize(
    ("file", "way"),
    [
        ("install/kustomization.yaml", "remove `bundle`"),
        ("management/homelab/machine-deployment.yaml", "remove `overlay`"),
        (f"management/{RUNBOOK_FILES[0]}", "a `customize` function"),
        ("management/capi-rollout/rbac.yaml", "`patches` in a kustomization of yours"),
    ],
)
def test_way_to_keep_a_hand_written_file_depends_on_what_exports_it(file: str, way: str) -> None:
    message = str(HandWritten(PurePosixPath("overlay", file)))
    assert way in message
    assert ("remove" in message) == ("remove" in way)


@pytest.mark.thorough
def test_export_deletes_obsolete_generated_files_and_keeps_user_files(
    site: Site, rich_site: Site, tmp_path: Path
) -> None:
    export(rich_site, tmp_path)
    mine = tmp_path / "overlay/management/argo-workflows/talos.sops.yaml"
    mine.write_text("kind: Secret\n")

    deleted = [change.path for change in export(site, tmp_path, image=True).changes if change.verb == "delete"]

    assert {path.relative_to("overlay/management").as_posix() for path in deleted} == {
        "argo-workflows/capi-rollout-secret-generator.yaml",
        "argo-workflows/capi-rollout-backstop-workflowtemplate.yaml",
        "capi-rollout/event-bus-capi-rollout.yaml",
        "capi-rollout/cron-workflow-capi-rollout.yaml",
    }
    assert not [path for path in deleted if (tmp_path / path).exists()]
    assert mine.read_text() == "kind: Secret\n"


@pytest.mark.deep
def test_export_output_does_not_depend_on_python_hash_seed(repository: Path) -> None:
    program = (
        "import sys; from pathlib import Path; from workflows import site; from workflows.exporter import overlay; "
        "sys.stdout.write(repr(overlay.render_overlay(site.load(Path('rollout.yaml')))))"
    )
    first, second = (
        subprocess.Popen(
            [sys.executable, "-c", program],
            cwd=repository,
            env=os.environ | {"PYTHONHASHSEED": seed},
            stdout=subprocess.PIPE,
        )
        for seed in ("1", "4711")
    )
    texts = first.communicate()[0], second.communicate()[0]

    assert (first.returncode, second.returncode) == (0, 0)
    assert texts[0] == texts[1]
    assert b"capi-rollout-orchestrator" in texts[0]
