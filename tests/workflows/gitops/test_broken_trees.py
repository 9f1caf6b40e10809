"""Realistic trees with random damage: `verify` reads or reports any file content and never crashes.

To repeat one, use the seed in the test's name: `pytest 'tests/workflows/gitops/test_broken_trees.py::…[SEED]'`.
"""

import copy
import random
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.verify.layout import LAYOUTS
from workflows.gitops.repository.settings import BadSettings
from workflows.gitops.verification import verify_folder

ODD: list[Any] = [
    *(None, True, 0, -1, 3.5, "", "x\0", "${X}", "{{ x }}", "../..", "/etc/passwd", "*", "a: b", "\n", "01"),
    *([], {}, [None], [1, "a"], {"a": None}, {"": ""}, [[]]),
]
"""Unexpected values to substitute into YAML documents."""
STRAY = ["", "\t", "{", "[", "'", '"', "&a ", "*a ", "|", "---\n", "\n", "%", "<<: ", "? ", "\x85", "\u2028"]
"""Stray characters that a typo might leave in a file."""


def places(node: Any) -> list[tuple[Any, Any]]:
    """Return the container and key of every nested value."""
    keys = list(node) if isinstance(node, dict) else range(len(node)) if isinstance(node, list) else ()
    return [each for key in keys for each in ((node, key), *places(node[key]))]


def edited(r: random.Random, text: str) -> str:
    """Return the YAML text with one value replaced, removed or duplicated, or with stray characters inserted."""
    if r.random() < 0.25:
        at = r.randrange(len(text) + 1)
        return text[:at] + r.choice(STRAY) + text[at + r.randrange(6) :]
    documents = list(yaml.safe_load_all(text))
    holder, key = r.choice(places(documents))
    change = r.random()
    if change < 0.6:
        holder[key] = copy.deepcopy(r.choice(ODD))
    elif change < 0.8:
        del holder[key]
    elif isinstance(holder, list):
        holder.append(copy.deepcopy(holder[key]))
    else:
        holder[f"{key}x"] = holder[key]
    return yaml.safe_dump_all(documents, allow_unicode=True)


def broken(seed: int, folder: Path) -> Path:
    r = random.Random(seed)
    layout = LAYOUTS[r.choice(list(LAYOUTS))]
    layout.written(folder, r.choice(["", *layout.twins]))
    files = sorted(path for path in folder.rglob("*") if path.is_file())
    for file in r.choices(files, k=4):
        try:
            file.write_text(edited(r, file.read_text()))
        except yaml.YAMLError, IndexError:
            continue  # the file is already broken, or empty
    return folder


@pytest.mark.parametrize(
    "seed", [7, 9, 557, *(pytest.param(seed, marks=pytest.mark.deep) for seed in range(1000, 1010))]
)
@pytest.mark.thorough
def test_randomly_damaged_tree_does_not_crash_verify(seed: int, tmp_path: Path) -> None:
    with suppress(BadSettings):  # a reported error, not a crash
        found = verify_folder(str(broken(seed, tmp_path)))
        assert found.file_count + found.excluded_file_count > 0


@pytest.mark.deep
@pytest.mark.parametrize("first", range(0, 3000, 100))
def test_thousands_of_randomly_damaged_trees_do_not_crash_verify(first: int, tmp_path: Path) -> None:
    for seed in range(first, first + 100):
        test_randomly_damaged_tree_does_not_crash_verify(seed, tmp_path / str(seed))
