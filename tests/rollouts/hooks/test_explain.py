"""`explain` repeats what the run has stored about a hook that causes a hold."""

import pytest

from tests.rollouts.explaining import WithAnOperator
from tests.support.hooks.argo import BEFORE, Hooked

pytestmark = pytest.mark.thorough


class HookedWithAnOperator(Hooked, WithAnOperator):
    pass


@pytest.mark.parametrize(
    "seconds", [pytest.param(400, id="recent"), pytest.param(3600, id="overdue", marks=pytest.mark.deep)]
)
def test_explain_names_the_hook_since_which_a_check_fails_and_advises_against_waiting(seconds):
    lab = HookedWithAnOperator("w", workers={"w": 1}, hooks={"": {BEFORE: ["noout"]}})
    lab.check(lambda: not lab.called(BEFORE), name="ceph")
    lab.run(seconds, pollInterval="2m")
    text = lab.explain(lab.last)
    assert "check ceph does not pass (this began with the hooks beforeMachine (noout)" in text
    assert "If the hooks beforeMachine (noout) make the check fail, waiting does not help" in text
    assert "Wait if" not in text
    assert "the run continues" not in text
