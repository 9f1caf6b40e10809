"""The rules for versions that must agree."""

import pytest

from guards.judge.rules import judge
from guards.judge.successor import NOWHERE, Part, Successor
from guards.shared.located import written


@pytest.mark.parametrize(("version", "errors"), [("v1.13", 0), ("1.13.2", 0), ("", 0), (1.13, 1), ("latest", 1)])
def test_talos_version_must_be_a_version(version: object, errors: int) -> None:
    part = Part("TalosControlPlane", "lab", written({"talosVersion": version}, NOWHERE))
    assert len(list(judge(Successor(part, True, written("v1.36.1", NOWHERE), "TalosConfig", part)))) == errors
