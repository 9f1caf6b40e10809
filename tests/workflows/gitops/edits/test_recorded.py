"""Compare `plan` with what the real API server and controllers did. `scripts/cluster record edits` renews that."""

from collections import Counter
from math import inf
from random import Random

import pytest

from ci.cluster.record import PROGRAMS
from ci.cluster.settings import pins
from tests.support.plan.recorded import FILES, answer, is_right, lab, recorded

UNKNOWABLE = {
    "after": "the age of the machines",
    "rolloutAfter": "the age of the machines",
    "certificatesExpiryDays": "the age of their certificates",
    "initConfiguration": "whether the first machine still exists",
    "taints": "a feature gate of the controller",
    "format": "a feature gate of the controller",
    "labels": "how the manifest is applied",
    "metadata": "how the manifest is applied",
}
"""The only fields of a pool about which `plan` may answer "cannot tell", and what it does not know."""


def mistakes(edits):
    answers = [(each, answer(each)) for each in edits]
    return [
        f"{each}: the cluster says {each.verdict}, plan says {said}"
        for each, said in answers
        if not (may_not_know(each) if said == "cannot tell" else is_right(each.verdict, said))
    ]


def may_not_know(one):
    """No edit of a template replaces a machine. What is open there is only whether the API server accepts it."""
    return one.kind.endswith("Template") or not UNKNOWABLE.keys().isdisjoint(one.edit.field)


@pytest.mark.thorough
@pytest.mark.parametrize("edits_per_verdict", [2, pytest.param(inf, marks=pytest.mark.deep, id="all")])
@pytest.mark.parametrize("file", FILES)
def test_plan_agrees_with_the_controllers(file, edits_per_verdict):
    edits = recorded(file)
    Random(1).shuffle(edits)
    seen = Counter()
    chosen = [each for each in edits if seen.update([each.verdict]) or seen[each.verdict] <= edits_per_verdict]
    assert mistakes(chosen) == []


@pytest.mark.thorough
def test_recording_is_of_the_pinned_versions_and_has_every_kind_of_verdict():
    for file in FILES:
        assert lab(file.partition("/")[0])["versions"] == {name: pins()[pin] for name, pin in PROGRAMS.items()}, file
    assert {each.verdict for file in FILES for each in recorded(file)} == {
        "none",
        "all",
        "1",
        "2,3",
        "rejected",
        "stuck",
    }
