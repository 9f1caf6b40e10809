"""An override is not offered for a machine that may have the last copy."""

import pytest

from guards.core.gate.conditions.wiping import last_copy_warning, overrides_unless_last_copy
from guards.shared.messages.remedies import Remedy
from tests.support.gate.builders import soaking
from tests.support.gate.polls import machine_of


@pytest.mark.parametrize(("name", "is_offered"), [("w-1", True), ("w-2", False)])
def test_only_the_unproven_successor_itself_may_be_overridden(name, is_offered):
    poll = soaking()
    going = [machine_of(poll, name)]
    assert bool(overrides_unless_last_copy(poll, going, Remedy("open the gate"))) is is_offered
    assert ("w-1" in last_copy_warning(poll, going)) is not is_offered
