"""The warning about a changed `talosVersion`."""

import pytest

from guards.judge.successor import Member
from tests.guards.judge.pools import found, successor, talos

RULE = "talos_version_changed"


def warnings(old, new, *, control_plane=True):
    before = successor(config=talos(contract=old))
    findings = found(successor(config=talos(contract=new), control_plane=control_plane, before_change=before), RULE)
    assert all(each.level == "warning" for each in findings)
    return [each.text for each in findings]


@pytest.mark.parametrize(
    ("old", "new", "count"),
    [("v1.11", "v1.12", 1), ("v1.12", "v1.11", 1), ("", "v1.12", 1), ("v1.12", "", 1), ("v1.12", "v1.12.3", 0)],
)
@pytest.mark.parametrize("control_plane", [True, False])
def test_other_minor_version_gets_a_warning(old, new, count, control_plane):
    assert len(warnings(old, new, control_plane=control_plane)) == count


@pytest.mark.parametrize(
    ("old", "new", "loses_key"),
    [
        ("v1.2", "v1.3", True),
        ("v1.2", "", True),
        ("v1.3", "v1.2", True),
        ("v1.1", "v1.2", False),
        ("v1.3", "v1.4", False),
    ],
)
def test_control_plane_that_crosses_v1_3_is_warned_of_its_secrets(old, new, loses_key):
    assert ("Secrets" in warnings(old, new)[0]) is loses_key
    assert "Secrets" not in warnings(old, new, control_plane=False)[0]


def test_running_machines_show_the_change_without_git():
    running = successor(config=talos(contract="v1.11")).talos_config
    members = (Member("v1.11.5", running),) * 2
    assert len(found(successor(config=talos(), members=members), RULE)) == 1
