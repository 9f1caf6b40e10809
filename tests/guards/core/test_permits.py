"""How messages describe a permit and an override."""

from tests.support.core.builders import NOON
from tests.support.gate.polls import override, permit


def test_only_the_permit_of_a_machine_set_names_a_replica_count() -> None:
    assert str(permit("cp-1")) == "Machine cp-1"
    assert str(permit("w-old", 0)) == "MachineSet w-old (down to 0 replicas)"


def test_only_an_override_that_expires_names_its_end() -> None:
    assert override("Machine", "cp-1").expiry_suffix == " without an end"
    assert override("Machine", "cp-1", expires_at=NOON).expiry_suffix == " until 2026-01-01 12:00:00 UTC"
