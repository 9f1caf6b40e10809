"""A simulated cluster on which a test can also run `explain`."""

from guards.shared.naming import run_metadata
from tests.rollouts.replicated.terminal import Terminal
from tests.support.rollouts.harness import Run
from tests.support.rollouts.lab import Lab


class WithAnOperator(Lab):
    by_person = False

    def installed(self) -> dict[str, str]:
        return {"enforce": "true"}

    def _is_permitted(self, *request: str) -> bool:
        return self.by_person or super()._is_permitted(*request)

    def explain(self, run: Run) -> str:
        self.find("Workflow", run.name).labels = run_metadata("homelab", "default", "all")["labels"]
        return Terminal(self).run("capi-rollout explain --cluster homelab").text
