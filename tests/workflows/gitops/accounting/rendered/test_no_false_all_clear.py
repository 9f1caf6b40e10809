"""Whenever the really rendered machines or hosts differ, or an input of an unrendered chart, `plan` gives no all-clear.

To repeat one seed: `python -m tests.workflows.gitops.accounting.rendered SEED FOLDER`.
"""

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.workflows.gitops.accounting.rendered.trial import CLEAR, HARMLESS, MATTERS, trial


@pytest.mark.thorough
@pytest.mark.parametrize(
    "seeds",
    [
        range(16),
        pytest.param(range(16, 50), marks=pytest.mark.deep),
        *(pytest.param(range(first, first + 150), marks=pytest.mark.deep) for first in range(50, 2000, 150)),
    ],
    ids=lambda seeds: f"{seeds[0]}-{seeds[-1]}",
)
def test_edit_that_matters_gets_no_all_clear(seeds: range, tool: Callable[[str], str], tmp_path: Path) -> None:
    programs = {name: tool(name) for name in ("kustomize", "helm")}
    outcomes = [trial(seed, programs, tmp_path / str(seed)) for seed in seeds]
    assert [each for each in outcomes if each.is_wrong] == []
    assert any(each.truth == MATTERS for each in outcomes)
    assert any((each.truth, each.answer) == (HARMLESS, CLEAR) for each in outcomes)
