"""`explain` repeats what the run has stored about a hook that causes a hold."""

import pytest

from guards.shared.naming import run_metadata
from tests.rollouts.replicated.terminal import Terminal
from tests.support.hooks.argo import BEFORE, Hooked

pytestmark = pytest.mark.thorough


class WithAnOperator(Hooked):
    by_person = False

    def installed(self) -> dict[str, str]:
        return {"enforce": "true"}

    def _permitted(self, *request: str) -> bool:
        return self.by_person or super()._permitted(*request)


@pytest.mark.parametrize("seconds", [400, 3600], ids=["recent", "overdue"])
def test_explain_names_the_hook_since_which_a_check_fails_and_advises_against_waiting(seconds):
    lab = WithAnOperator("w", workers={"w": 1}, hooks={"": {BEFORE: ["noout"]}})
    lab.check(lambda: not lab.called(BEFORE), name="ceph")
    lab.run(seconds, pollInterval="2m")
    lab.find("Workflow", lab.last.name).labels = run_metadata("homelab", "default", "all")["labels"]
    text = Terminal(lab).run("capi-rollout explain --cluster homelab").text
    assert "check ceph does not pass (this began with the hooks beforeMachine (noout)" in text
    assert "If the hooks beforeMachine (noout) make the check fail, waiting does not help" in text
    assert ("Wait if" in text, "the run continues" in text) == (False, False)
