"""Export into an existing GitOps repository: user files stay untouched, and the required manual edits are exact."""

import os
import re
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from workflows.exporter.files import OtherImage, Unreadable, export
from workflows.site import Site
from workflows.yamls.header import GENERATED_HEADER

MANAGEMENT = Path("overlay/management")
MINE = {
    "argo-workflows/kustomization.yaml": "# Argo Workflows itself\nnamespace: argo\nresources:\n- ./install.yaml\n",
    "argo-workflows/install.yaml": "apiVersion: v1\nkind: Namespace\nmetadata:\n  name: argo\n",
    "homelab/kustomization.yaml": "resources:\n- cluster.yaml\n- ./machine-deployment.yaml",
    "homelab/cluster.yaml": "apiVersion: cluster.x-k8s.io/v1beta2\nkind: Cluster\nmetadata:\n  name: homelab\n",
    "capi-rollout/README.md": "ours\n",
}


@pytest.fixture
def gitops(tmp_path: Path) -> Path:
    """Return an existing GitOps repository that already has Argo Workflows and the cluster."""
    for name, text in MINE.items():
        path = tmp_path / MANAGEMENT / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    return tmp_path


def edited(root: Path, path: Any, add: dict[str, Any], remove: dict[str, Any]) -> None:
    """Add and remove entries in a user-written kustomization, as the `export` command's output asks the user to do."""
    content = yaml.safe_load((root / path).read_text())
    for key, entries in add.items():
        content[key] = [*content.get(key, []), *entries]
    for key, entries in remove.items():
        content[key] = [entry for entry in content[key] if entry not in entries]
    (root / path).write_text(yaml.safe_dump(content))


@pytest.mark.thorough
def test_export_adds_its_files_without_changing_user_files(site: Site, gitops: Path) -> None:
    exported = export(site, gitops)

    assert {name: (gitops / MANAGEMENT / name).read_text() for name in MINE} == MINE
    assert {change.verb for change in exported.changes} == {"create"}
    others = [path for path in gitops.rglob("*.yaml") if str(path.relative_to(gitops / MANAGEMENT)) not in MINE]
    assert len(others) == len(exported.files) == len(exported.changes) > 0
    assert all(path.read_text().startswith(GENERATED_HEADER) for path in others)


@pytest.mark.thorough
def test_export_lists_entries_missing_from_user_kustomizations(site: Site, gitops: Path) -> None:
    todos = {str(todo.path.relative_to(MANAGEMENT)): todo for todo in export(site, gitops).todos}

    assert set(todos) == {"argo-workflows/kustomization.yaml", "homelab/kustomization.yaml"}
    assert todos["homelab/kustomization.yaml"].add == {
        "resources": ["talos-config-template.yaml", "talos-control-plane.yaml"]
    }
    assert todos["argo-workflows/kustomization.yaml"].text() == (
        "overlay/management/argo-workflows/kustomization.yaml is yours and lacks:\n"
        "resources:\n- capi-rollout-workflowtemplate.yaml\n- capi-rollout-drill-workflowtemplate.yaml\n"
        "configurations:\n- capi-rollout-kustomizeconfig.yaml\n"
        'images:\n- name: registry.example.org/capi-rollout/guards\n  newTag: "0.3.0"\n'
    )


@pytest.mark.deep
def test_migrated_kustomization_that_lists_the_template_is_told_of_the_drill(site: Site, gitops: Path) -> None:
    path = MANAGEMENT / "argo-workflows/kustomization.yaml"
    edited(gitops, path, {"resources": ["capi-rollout-workflowtemplate.yaml"]}, {})

    (todo,) = [todo for todo in export(site, gitops).todos if todo.path.parent.name == "argo-workflows"]

    assert todo.add["resources"] == ["capi-rollout-drill-workflowtemplate.yaml"]


@pytest.mark.deep
def test_gitops_docs_quote_the_missing_entries_message_exactly(site: Site, gitops: Path, repository: Path) -> None:
    (todo,) = [todo for todo in export(site, gitops).todos if todo.path.parent.name == "argo-workflows"]

    assert f"```\n{todo.text()}```\n" in (repository / "docs/gitops.md").read_text()


@pytest.mark.thorough
def test_overlay_builds_after_the_user_makes_the_manual_edits_that_export_lists(
    site: Site, gitops: Path, kustomize: str
) -> None:
    for todo in export(site, gitops).todos:
        edited(gitops, todo.path, todo.add, todo.remove)

    exported = export(site, gitops, check=True)
    built = subprocess.run([kustomize, "build", gitops / MANAGEMENT / "argo-workflows"], capture_output=True, text=True)

    assert (exported.changes, exported.todos) == ((), ())
    kinds = [document["kind"] for document in yaml.safe_load_all(built.stdout)]
    assert kinds == ["Namespace", "WorkflowTemplate", "WorkflowTemplate"]


@pytest.mark.deep
def test_installation_without_the_drill_gets_a_note_and_no_required_edit(site: Site, gitops: Path) -> None:
    drill = "capi-rollout-drill-workflowtemplate.yaml"
    for todo in export(site, gitops).todos:
        resources = [name for name in todo.add["resources"] if name != drill]
        edited(gitops, todo.path, todo.add | {"resources": resources}, todo.remove)

    exported = export(site, gitops, check=True)

    assert exported.todos == ()
    assert sum(drill in note for note in exported.notes) == 1


@pytest.mark.deep
def test_export_reports_kustomization_entries_for_deleted_files(watch_site: Site, gitops: Path) -> None:
    """A kustomization entry for a file that `export` deleted must be reported, or kustomize would fail at the next
    sync.
    """
    mine = gitops / MANAGEMENT / "capi-rollout/kustomization.yaml"
    names = ["README.md", "rbac.yaml", "./sensor-capi-rollout.yaml", "event-source-capi-rollout.yaml"]
    export(watch_site, gitops)
    mine.write_text(yaml.safe_dump({"resources": names}))
    silent = watch_site.model_copy(update={"events": watch_site.events.model_copy(update={"enabled": False})})

    told = [todo for _ in range(2) for todo in export(silent, gitops).todos if todo.path.parent.name == "capi-rollout"]

    assert [(todo.add, todo.remove) for todo in told] == [({}, {"resources": names[2:]})] * 2, "until it is mended"
    assert 'not there:\nresources:\n- "./sensor-capi-rollout.yaml"\n' in told[0].text()


@pytest.mark.deep
@pytest.mark.parametrize("name", ["kustomization.yml", "Kustomization"])
def test_user_kustomization_with_alternative_file_name_is_recognized(name: str, site: Site, gitops: Path) -> None:
    """`export` must not add a kustomization.yaml beside the user's file, because kustomize rejects
    a folder with two.
    """
    folder = gitops / MANAGEMENT / "argo-workflows"
    (folder / "kustomization.yaml").rename(folder / name)

    exported = export(site, gitops)

    assert not (folder / "kustomization.yaml").exists()
    assert MANAGEMENT / "argo-workflows" / name in [Path(todo.path) for todo in exported.todos]


@pytest.mark.parametrize(("text", "reason"), [("resources: [", "not YAML"), ("- a\n", "seen list"), ("", "NoneType")])
def test_a_kustomization_that_cannot_be_read_stops_the_export(text: str, reason: str, site: Site, gitops: Path) -> None:
    """Export cannot determine which entries an unparsable kustomization lacks."""
    mine = gitops / MANAGEMENT / "homelab/kustomization.yaml"
    mine.write_text(text)
    before = sorted(gitops.rglob("*"))

    with pytest.raises(Unreadable, match=rf"homelab/kustomization\.yaml: .*{reason}.*Nothing was written"):
        export(site, gitops)

    assert sorted(gitops.rglob("*")) == before


@pytest.mark.thorough
def test_generated_kustomization_is_updated_when_config_changes(watch_site: Site, tmp_path: Path) -> None:
    """`export` updates the kustomizations that it generated itself, so the user has no manual edits to make."""
    export(watch_site, tmp_path)
    silent = watch_site.model_copy(update={"events": watch_site.events.model_copy(update={"enabled": False})})

    exported = export(silent, tmp_path)

    assert exported.todos == ()
    written = yaml.safe_load((tmp_path / MANAGEMENT / "capi-rollout/kustomization.yaml").read_text())
    assert written["resources"] == ["rbac.yaml"]


def git(root: Path, *arguments: str, stdin: str | None = None) -> str:
    """Run git without the global or system configuration, and return its stdout."""
    environment = {**os.environ, "GIT_CONFIG_GLOBAL": os.devnull, "GIT_CONFIG_NOSYSTEM": "1"}
    done = subprocess.run(
        ["git", *arguments], cwd=root, input=stdin, env=environment, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.thorough
def test_applying_export_diff_with_git_equals_running_export(
    rich_site: Site, site: Site, tmp_path: Path, gitops: Path
) -> None:
    """The diff covers created, changed and deleted files, and one without a final newline."""
    export(rich_site, gitops)
    changed = gitops / MANAGEMENT / "capi-rollout/rbac.yaml"
    changed.write_text(changed.read_text().replace("- get\n", "- got\n").rstrip("\n"))
    (gitops / MANAGEMENT / "homelab/machine-deployment.yaml").unlink()
    git(gitops, "init", "-q")

    dry = export(site, gitops, check=True)
    patch = "".join(change.diff() for change in dry.changes)
    git(gitops, "apply", "-", stdin=patch)

    assert "--- /dev/null\n+++ b/overlay/management/homelab/machine-deployment.yaml\n" in patch
    assert "--- a/overlay/management/capi-rollout/rbac.yaml\n+++ b/overlay" in patch
    assert "capi-rollout-secret-generator.yaml\n+++ /dev/null\n" in patch
    assert {change.verb for change in dry.changes} == {"create", "update", "delete"}
    assert export(site, gitops, check=True).changes == ()


@pytest.mark.deep
def test_export_diff_flag_prints_patch_that_git_can_apply(site: Site, gitops: Path, repository: Path) -> None:
    import sys

    (gitops / "rollout.yaml").write_text((repository / "tests/support/defaults/rollout.yaml").read_text())
    command = [sys.executable, "-m", "workflows", "export", "--site", "rollout.yaml", "--diff"]
    environment = {**os.environ, "PYTHONPATH": str(repository)}
    done = subprocess.run(command, cwd=gitops, env=environment, capture_output=True, text=True, check=False)
    git(gitops, "init", "-q")
    git(gitops, "apply", "-", stdin=done.stdout)

    assert done.returncode == 3
    assert export(site, gitops, check=True).changes == ()


PINNED = """\
images:  # Renovate bumps it
- name: other
  newTag: "1"
- name: registry.example.org/capi-rollout/guards
  newTag: 9.9.0  # tried in the lab
"""


@pytest.mark.thorough
def test_export_fails_if_the_users_kustomization_pins_a_different_image_tag_than_the_config_file(
    site: Site, gitops: Path
) -> None:
    mine = gitops / MANAGEMENT / "argo-workflows/kustomization.yaml"
    mine.write_text(PINNED)
    before = sorted(gitops.rglob("*"))

    with pytest.raises(OtherImage, match=r"at 9\.9\.0, the config file at 0\.3\.0.*capi-rollout export --image"):
        export(site, gitops)
    assert sorted(gitops.rglob("*")) == before

    export(site, gitops, image=True)
    assert mine.read_text() == PINNED.replace("newTag: 9.9.0", 'newTag: "0.3.0"')
    export(site, gitops)


@pytest.mark.deep
def test_export_warns_that_renovate_skips_a_kustomize_image_entry_with_separate_tag_and_digest_fields(
    site: Site, gitops: Path
) -> None:
    mine = gitops / MANAGEMENT / "argo-workflows/kustomization.yaml"
    digest = "sha256:" + "a" * 64
    mine.write_text(f"images:\n- name: {site.image.name}\n  newTag: 0.3.0\n  digest: {digest}\n")
    same = site.model_copy(update={"image": site.image.model_copy(update={"digest": digest})})

    (note,) = (each for each in export(same, gitops).notes if "pins" in each)
    assert "Renovate skips such an entry" in note
    assert note.endswith(f'newTag: "0.3.0@{digest}"')
    export(site, gitops, image=True)

    assert yaml.safe_load(mine.read_text())["images"] == [{"name": site.image.name, "newTag": "0.3.0"}]


@pytest.mark.thorough
def test_export_reports_but_keeps_folder_of_cluster_that_config_no_longer_refers_to(site: Site, gitops: Path) -> None:
    """After a cluster is renamed or removed, export leaves its old folder alone: pruning it would delete machines."""
    export(site, gitops)
    (cluster,) = site.clusters
    renamed = site.model_copy(update={"clusters": (cluster.model_copy(update={"overlay": "basement"}),)})

    exported = export(renamed, gitops)

    (note,) = exported.notes
    assert note.startswith("overlay/management/homelab is the overlay of no cluster of the site.")
    (files,) = re.findall("Next: git rm ([^;]+);", note)
    ours = ("machine-deployment.yaml", "talos-config-template.yaml", "talos-control-plane.yaml")
    assert files.split() == [f"overlay/management/homelab/{name}" for name in ours]
    assert {change.verb for change in exported.changes if "argo-workflows" not in change.path.parts} == {"create"}
    for name in files.split():
        (gitops / name).unlink()
    assert export(renamed, gitops).notes == ()


@pytest.mark.deep
def test_export_asks_the_user_to_add_the_secret_generator_to_the_kustomization_once_secrets_are_set(
    site: Site, rich_site: Site, tmp_path: Path
) -> None:
    export(site, tmp_path)

    (todo,) = export(site.model_copy(update={"secrets": rich_site.secrets}), tmp_path).todos

    assert todo.add == {"generators": ["capi-rollout-secret-generator.yaml"]}


@pytest.mark.thorough
def test_export_with_image_follows_a_new_image_name_unless_the_user_replaces_the_old_one(
    site: Site, tmp_path: Path
) -> None:
    def named(name: str) -> Site:
        return site.model_copy(update={"image": site.image.model_copy(update={"name": name, "tag": "2"})})

    mine = tmp_path / MANAGEMENT / "argo-workflows/kustomization.yaml"
    export(site, tmp_path)
    for name in ("registry.test:5000/first", "registry.test/second"):
        assert export(named(name), tmp_path, image=True).todos == ()
        assert yaml.safe_load(mine.read_text())["images"] == [{"name": name, "newTag": "2"}]
        assert f"{name}:2" in mine.with_name("capi-rollout-workflowtemplate.yaml").read_text()

    mine.write_text(mirrored := mine.read_text() + "  newName: mirror.test/second\n")
    (todo,) = export(named("registry.test/third"), tmp_path, image=True).todos
    assert (list(todo.add), mine.read_text()) == (["images"], mirrored)
