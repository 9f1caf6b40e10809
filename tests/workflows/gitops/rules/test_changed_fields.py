"""Which field a commit changes, on which line, and which pools roll because of it."""

from pathlib import Path

import pytest

from tests.support.verify.trees import CLUSTER, application, compared, line_of, part, written

HEAD = "apiVersion: infrastructure.cluster.x-k8s.io/v1alpha3\nkind: MetalMachineTemplate\nmetadata: {name: x}\nspec:\n"
POOLS = ("workers", "storage")


@pytest.mark.parametrize(
    ("old", "new", "field", "line"),
    [
        ("  a: 1\n  b: 2\n", "  a: 1\n  b: 3\n", "spec.b", 6),
        ("  a: 1\n", "  a: 1\n  b: 2\n", "spec.b", 6),
        ("  a: 1\n  b: 2\n", "  a: 1\n", "spec.b", 4),
        ("  a: 1\n", "  a: '1'\n", "spec.a", 5),
        ("  a:\n  - x\n  - y\n", "  a:\n  - x\n  - z\n", "spec.a[1]", 7),
        ("  a:\n  - x\n  - y\n", "  a:\n  - x\n", "spec.a", 5),
        ("  a:\n  - x\n", "  a:\n  - x\n  - y\n", "spec.a", 5),
        ("  a: {b: {c: 1}}\n", "  a:\n    b: {c: 2}\n", "spec.a.b.c", 6),
        ("  a: 1\n", "", "spec.a", 4),
        ("  template: {metadata: {labels: {a: b}}}\n", "  template: {metadata: {labels: {a: c}}}\n", "", 0),
        ("  template: {metadata: {a: b}}\n  x: 1\n", "  template: {metadata: {a: c}}\n  x: 2\n", "spec.x", 6),
    ],
)
def test_first_changed_field_of_an_immutable_machine_template_is_reported_with_its_line(
    old: str, new: str, field: str, line: int, tmp_path: Path
) -> None:
    found = compared(tmp_path, {"x.yaml": HEAD + old}, {"x.yaml": HEAD + new})
    assert [(each.description.split()[0], each.place.line) for each in found] == ([(field, line)] if field else [])


@pytest.mark.parametrize(
    ("since", "command"), [("HEAD", "git diff HEAD -- "), ("origin/main", "git diff --merge-base origin/main -- ")]
)
def test_suggested_git_diff_command_compares_against_the_same_commit_as_verify(
    since: str, command: str, tmp_path: Path
) -> None:
    """Later commits on the base branch are not changes of this branch, so the diff uses the merge base."""
    (found,) = compared(tmp_path, {"x.yaml": f"{HEAD}  a: 1\n"}, {"x.yaml": f"{HEAD}  a: 2\n"}, since)
    assert found.next_command == f"{command}{tmp_path}/x.yaml"
    assert f"differs from {since}:" in found.description


@pytest.mark.parametrize(
    ("changes", "lines"),
    [
        ([("version: v1.36.1", "version: v1.36.2")], ["version: v1.36.2"] * 2),
        ([("replicas: 4", "replicas: 5"), ("replicas: 3", "replicas: 5")], []),
        (
            [
                ("  rollout:\n", "  rollout:\n    after: '2026-01-01T00:00:00Z'\n"),
                ("  name: homelab\n", "  name: big\n"),
            ],
            ["after: ", "name: big"],
        ),
        ([("  rollout:\n", "  rollout:\n    after: '2026-01-01T00:00:00Z'\n")], []),
        ([("name: homelab-v1", "name: homelab-v2")], ["homelab-v2"] * 2),
    ],
    ids=["version", "size", "date-and-machine", "one", "configuration"],
)
def test_verify_flags_a_commit_that_would_roll_out_two_pools_in_parallel(
    changes: list[tuple[str, str]], lines: list[str], tmp_path: Path
) -> None:
    text = CLUSTER
    for old, new in changes:
        assert old in text
        text = text.replace(old, new)
    found = [each for each in compared(tmp_path, {"x.yaml": CLUSTER}, {"x.yaml": text}) if each.rule != "immutable"]
    assert {each.rule for each in found} <= {"parallel-deployments"}
    seen = [text.splitlines()[each.place.line - 1] for each in found]
    assert [line in each for each, line in zip(seen, lines, strict=True)] == [True] * len(lines), seen


def test_finding_for_parallel_rollouts_names_each_pool_and_suggests_a_git_diff_command(tmp_path: Path) -> None:
    found = compared(tmp_path, {"x.yaml": CLUSTER}, {"x.yaml": CLUSTER.replace("version: v1.36.1", "version: v1.36.2")})
    assert [each.subject for each in found] == [f"MachineDeployment default/homelab-{name}" for name in POOLS]
    assert {each.next_command for each in found} == {f"git diff HEAD -- {tmp_path}/x.yaml"}


def test_moving_rollout_after_to_its_v1beta2_field_with_the_same_date_starts_no_rollout(tmp_path: Path) -> None:
    """Moving `rolloutAfter` to `rollout.after` starts no rollout. A new date does, and is reported at the new field."""
    storage, workers = (part(name) for name in ("storage", "workers"))
    old = storage.replace("  strategy:", "  rolloutAfter: '2026-01-01T00:00:00Z'\n  strategy:")
    new = workers.replace("homelab-workers", "homelab-storage").replace(
        "  rollout:\n", "  rollout:\n    after: '2026-01-01T00:00:00Z'\n"
    )
    assert compared(tmp_path, {"x.yaml": old + workers}, {"x.yaml": new + workers.replace("v1.36.1", "v1.36.2")}) == []
    later = new.replace("2026", "2027") + workers.replace("v1.36.1", "v1.36.2")
    found = compared(tmp_path, {"x.yaml": old + workers}, {"x.yaml": later})
    assert [line_of(each).strip() for each in found] == ["after: '2027-01-01T00:00:00Z'", "version: v1.36.2"]


def test_manifest_is_still_compared_with_its_previous_version_after_its_argo_cd_application_is_renamed(
    tmp_path: Path,
) -> None:
    """Two clusters have templates with the same name but different disks, and both their Applications are renamed."""
    site = f"{HEAD}  disk: /dev/sd"
    files = {"a/x.yaml": f"{site}a\n", "b/x.yaml": f"{site}b\n"}

    def by(names: str) -> dict[str, str]:
        each = zip(names, "ab", strict=True)
        return {"by.yaml": "".join(application(name, f"path: {at}", destination=f"name: {at}") for name, at in each)}

    assert compared(tmp_path, files | by("ab"), by("cd")) == []
    (found,) = compared(tmp_path, files | by("ab"), by("cd") | {"b/x.yaml": f"{site}c\n"})
    assert found.place.path == f"{tmp_path}/b/x.yaml"


def test_verify_reports_a_commit_that_rolls_out_two_worker_pools_of_the_same_cluster(
    tmp_path: Path,
) -> None:
    pools = {f"{name}.yaml": CLUSTER.split("---\n")[5].replace("homelab", name) for name in ("north", "south")}
    changed = {path: text.replace("v1.36.1", "v1.36.2") for path, text in pools.items()}
    assert all("kind: MachineDeployment" in text for text in pools.values())
    assert compared(tmp_path, pools, changed) == []
    one = {path: text.replace("clusterName: south", "clusterName: north") for path, text in pools.items()}
    both = {path: text.replace("v1.36.1", "v1.36.2") for path, text in one.items()}
    found = compared(written(tmp_path / "one", {}), one, both)
    assert [each.rule for each in found] == ["parallel-deployments"] * 2


@pytest.mark.parametrize("by", ["", application("x", "path: .", destination="namespace: default")])
def test_verify_treats_an_object_as_unchanged_when_a_commit_only_spells_out_its_default_namespace(
    by: str, tmp_path: Path
) -> None:
    before = {"x.yaml": f"{HEAD}  a: 1\n", "by.yaml": by}
    named = HEAD.replace("{name: x}", "{name: x, namespace: default}")
    assert compared(tmp_path, before, {"x.yaml": f"{named}  a: 1\n"}) == []
    (found,) = compared(tmp_path, before, {"x.yaml": f"{named}  a: 2\n"})
    assert found.rule == "immutable"


def test_verify_detects_a_parallel_rollout_of_two_pools_even_if_one_gets_its_namespace_from_argo_cd(
    tmp_path: Path,
) -> None:
    pools = "---\n".join(part(pool) for pool in POOLS).replace("  namespace: default\n", "", 1)
    before = {"x.yaml": pools, "by.yaml": application("x", "path: .", destination="namespace: default")}
    found = compared(tmp_path, before, {"x.yaml": pools.replace("v1.36.1", "v1.36.2")})
    assert [each.rule for each in found] == ["parallel-deployments"] * 2


def test_metal3_data_template_is_immutable_except_for_cluster_name(tmp_path: Path) -> None:
    data = HEAD.replace("MetalMachineTemplate", "Metal3DataTemplate") + "  clusterName: a\n  metaData: {b: c}\n"
    assert compared(tmp_path, {"x.yaml": data}, {"x.yaml": data.replace("clusterName: a", "clusterName: b")}) == []
    (found,) = compared(tmp_path, {"x.yaml": data}, {"x.yaml": data.replace("b: c", "b: d")})
    assert found.description.startswith("spec.metaData.b differs")
