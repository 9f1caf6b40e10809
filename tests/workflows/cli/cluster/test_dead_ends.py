"""What `explain` offers for a deletion that does not end, and for a permit that a dead run has left behind."""

from datetime import timedelta
from pathlib import Path

import pytest

from guards.simulator import faults
from tests.support.cli.enforced import FIRST, Enforced, commands_in
from tests.support.simulator import permit_edits
from tests.support.status.ended import finish

pytestmark = pytest.mark.thorough


def printed(lab: Enforced) -> str:
    return "\n".join(commands_in(lab.cli("explain").stdout))


@pytest.mark.parametrize("timeout", ["10m", "45m"], ids=["remedies of the run", "remedies of the CLI"])
def test_explain_leads_out_of_a_stuck_deletion_and_offers_nothing_that_would_change_nothing(
    lab: Enforced, tmp_path: Path, timeout: str
) -> None:
    lab.commit(FIRST)
    name = lab.outdated(FIRST)[0]
    faults.make_deletion_hang(lab.person, name)
    finish(lab.person, tmp_path, enforce="true", workersTimeout=timeout, canary='{"": {"soak": "1m"}}')
    commands = printed(lab)
    assert commands.index('"accepted":false') < commands.index(f'{name} --type merge -p \'{{"metadata":{{"finalizers"')
    assert not any(each in commands for each in ("gate skip", "gate open"))
    lab.person.change_pool_spec(FIRST, replicas=2)
    faults.remove_finalizer(lab.person, name)
    lab.person.advance(60)
    assert "finalizers" not in printed(lab)


def expire(lab: Enforced, seconds: float) -> None:
    (entry,) = permit_edits.status(lab.person)["permits"]
    until = lab.person.now() + timedelta(seconds=seconds)
    permit_edits.patch(lab.person, permits=[entry | {"expiresAt": f"{until:%FT%TZ}"}])


@pytest.mark.deep
@pytest.mark.parametrize(("seconds", "expected"), [(-1, "submit"), (60, "gate close")], ids=["expired", "unexpired"])
def test_permit_of_a_dead_run_is_not_blamed_on_back_off(lab: Enforced, seconds: int, expected: str) -> None:
    lab.commit(FIRST)
    lab.person.advance(1500)
    lab.permit(FIRST)
    expire(lab, seconds + 15)
    lab.person.advance(15)
    text = lab.cli("explain").stdout
    assert expected in commands_in(text)[0]
    assert "[permit]" in text
    assert "/nudge=" not in text
    assert "[back-off]" not in text
