"""The go.mod files that build the test cluster's programs are well formed.

A warm build cache would hide a broken one.
"""

from pathlib import Path

import pytest

CLUSTER = Path(__file__).parents[2] / "ci" / "cluster"
RECIPES = sorted(CLUSTER.rglob("go.mod"))
DIRECTIVES = {"module", "go", "tool", "require", "replace", "exclude", "retract", "toolchain"}


def test_each_go_build_directory_of_the_test_cluster_has_a_go_mod_file() -> None:
    expected = ["talos-lab", "capi", "database", "etcd", "events", "k8s", "k8s-next", "k8s-previous", "talos"]
    assert [path.parent.name for path in RECIPES] == expected


@pytest.mark.parametrize("recipe", RECIPES, ids=lambda path: str(path.parent.name))
def test_go_mod_has_only_known_directives_and_one_module_line(recipe: Path) -> None:
    outside = [row for row in recipe.read_text().splitlines() if row and row[0] not in "\t)" and row[:2] != "//"]
    assert {row.split()[0] for row in outside} <= DIRECTIVES
    assert sum(row.startswith("module ") for row in outside) == 1
