"""A run that lacks a right fails, and does not go on with fewer checks."""

import pytest

from guards.exits import Exit
from tests.rollouts.unattended.installation import PASS
from tests.rollouts.unattended.recipes import add_check, start

pytestmark = pytest.mark.thorough


def test_run_that_may_not_look_for_a_queued_retry_fails_and_removes_no_other_machine(install):
    site = install(None)
    add_check(site, lambda: not site.removed)
    start(site, "cp")
    site.live(PASS)
    run = site.active
    site.revoked_permissions.add(("list", "workflows"))
    site.push("cp")
    site.live(120)
    assert (run.exit, site.removed) == (Exit.FORBIDDEN, ["cp-1"])
