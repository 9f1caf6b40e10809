"""Builders of machines that are updated in place."""

from guards.core.model import Machine
from tests.support.core.builders import (
    after,
    down,
    machine,
)


def updating(name: str, since: float = 0, **changes: object) -> Machine:
    facts = {
        "in_place_update_message": "InPlaceUpdating: rebooting",
        "update_changed_at": after(since),
        "ready_since": after(since),
    }
    return down(name, **facts | changes)


def updated(name: str, at: float, **changes: object) -> Machine:
    return machine(name, **{"update_changed_at": after(at), "ready_since": after(at)} | changes)
