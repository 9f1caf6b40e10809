"""Expansion of the config file's shorthand: the resulting pools, and the errors for invalid patches."""

from pathlib import Path
from typing import Any

import pytest
import yaml

from guards.shared.yaml_reading import parse_documents
from workflows.site.shorthand import expand_shorthands
from workflows.yamls.mistakes import Mistake

TIME = {"machine": {"time": {"disabled": True}}}
INSTALL = {"machine": {"install": {"disk": "/dev/sda"}}}


def read(text: str, folder: Path) -> tuple[Any, list[str]]:
    """Expand the config text. Return it as data with patches as strings, and the patch errors."""
    (root,) = parse_documents(text, "f")
    mistakes: list[Mistake] = []
    return expand_shorthands(root, folder, mistakes).to_python(), list(map(str, mistakes))


def patches(pool: Any) -> list[Any]:
    return [yaml.safe_load(text) for text in pool["strategicPatches"]]


def pools(defaults: object, *workers: object, folder: Path = Path("/nowhere")) -> list[Any]:
    """Expand the config shorthand for a cluster with these worker pools and a control plane equal to the first of them.

    Return all pools, control plane first.
    """
    document = {"defaults": defaults, "clusters": [{"controlPlane": workers[0], "workers": workers}]}
    found, mistakes = read(yaml.safe_dump(document), folder)
    assert mistakes == []
    (cluster,) = found["clusters"]
    return [cluster["controlPlane"], *cluster["workers"]]


def test_pools_inherit_defaults_unless_they_override_them() -> None:
    plain, same, own = pools({"version": "v1.36.1", "replicas": 3}, {"name": "a"}, {"name": "b", "replicas": 5})
    assert plain == same == {"version": "v1.36.1", "replicas": 3, "name": "a"}
    assert own == {"version": "v1.36.1", "replicas": 5, "name": "b"}


def test_talos_patches_under_the_defaults_key_are_validated_even_if_the_config_has_no_pools() -> None:
    found, mistakes = read("defaults:\n  strategicPatches:\n  - machine: {}\n  - machin: {}\n", Path("/"))
    assert found["defaults"]["strategicPatches"] == ["machine: {}\n", "machin: {}\n"]
    assert [each.split(",")[0] for each in mistakes] == ["f:4: unknown key machin; expected version"]


def test_patches_of_a_pool_come_after_those_of_the_defaults() -> None:
    both, _, one = pools({"strategicPatches": [TIME]}, {"strategicPatches": [INSTALL]}, {"name": "b"})
    assert (patches(both), patches(one)) == ([TIME, INSTALL], [TIME])
    alone, _ = pools({"version": "v1.36.1"}, {"strategicPatches": [INSTALL]})
    assert patches(alone) == [INSTALL]


@pytest.mark.parametrize(
    "text",
    [
        "clusters: 3",
        "clusters: [3]",
        "clusters:\n- workers: 3\n  controlPlane:",
        "clusters:\n- workers: [3]\n  controlPlane: [x]",
        "defaults: {strategicPatches: []}\nclusters:\n- workers: [{strategicPatches: x}]",
        "defaults: 3",
    ],
)
def test_shorthand_expansion_leaves_a_malformed_config_unchanged_for_later_validation(text: str) -> None:
    assert read(text, Path("/nowhere")) == (yaml.safe_load(text), [])


def test_patch_can_be_loaded_from_file_relative_to_config(tmp_path: Path) -> None:
    (tmp_path / "patches").mkdir()
    (tmp_path / "patches/time.yaml").write_text("# für alle\n" + yaml.safe_dump(TIME), encoding="utf-8")
    (pool, _) = pools({}, {"strategicPatches": [{"file": "patches/time.yaml"}]}, folder=tmp_path)
    assert pool["strategicPatches"] == ["# für alle\nmachine:\n  time:\n    disabled: true\n"]


POOL = "clusters:\n- workers:\n  - strategicPatches:\n"
UNKNOWN = "unknown key machine.instal; the closest is install"


@pytest.mark.parametrize(
    ("patch", "mistake"),
    [
        ("- machine: {instal: 1}", f"f:4: {UNKNOWN}"),
        ("- 'machine: {instal: 1}'", f"f:4: {UNKNOWN}"),
        ("- |\n   machine:\n    instal: 1", f"f:6: {UNKNOWN}"),
        ("- ''", "f:4: the patch is empty"),
        ("- '# nothing'", "f:4: the patch is empty"),
        (
            "- 'machine: {a: 1'",
            "f:4: the patch is not YAML: while parsing a flow mapping did not find expected ',' or '}'",
        ),
        ("- {file: none.yaml}", "f:4: {folder}/none.yaml cannot be read (No such file or directory)"),
        ("- {file: latin.yaml}", "f:4: {folder}/latin.yaml cannot be read (not UTF-8 text)"),
        ("- {file: bad.yaml}", f"{{folder}}/bad.yaml:2: {UNKNOWN}"),
    ],
)
def test_invalid_patch_is_reported_with_its_file_and_line(patch: str, mistake: str, tmp_path: Path) -> None:
    (tmp_path / "latin.yaml").write_bytes("# für".encode("latin-1"))
    (tmp_path / "bad.yaml").write_text("machine:\n  instal: 1\n")
    found, mistakes = read(POOL + "".join(f"    {line}\n" for line in patch.splitlines()), tmp_path)
    assert mistakes == [mistake.replace("{folder}", str(tmp_path))]
    (text,) = found["clusters"][0]["workers"][0]["strategicPatches"]
    assert isinstance(text, str), "else it would be told once more, as something that is not text"
    if "not YAML" in mistake or "cannot be read" in mistake:
        assert text == ""


def test_patch_is_validated_against_its_pools_talos_version() -> None:
    patch = {"strategicPatches": [{"machine": {"fresh": {}}}]}
    assert len(pools({"talosVersion": "v1.99"}, patch)) == 2, "a later one may have more fields"
    text = f"{POOL}    - machine: {{fresh: 1}}\n    talosVersion: v1.13"
    assert read(text, Path("/"))[1] == ["f:4: unknown key machine.fresh; the closest is features"]


def test_error_in_patch_shared_by_several_pools_is_reported_once() -> None:
    text = f"{POOL}    - a: 1\n  - strategicPatches: [b: 1]\n"
    shared = text.replace("  - strat", "  - &a\n    strat", 1) + "  - *a\n  controlPlane: *a"
    assert [each.split(",")[0] for each in read(shared, Path("/"))[1]] == [
        "f:5: unknown key a; expected version",
        "f:6: unknown key b; expected version",
    ]
