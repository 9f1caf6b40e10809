"""An oracle for worker commits. It knows what people did, and never reads the product's record."""

from guards.parameters import Scope
from tests.rollouts.unattended.stop_judges import PEOPLE


class WorkerJudge:
    """A worker commit waits for a person's run, or for the run of a commit to the control plane's machines.

    No other edit of the control plane releases it, unless the backstop is `all`.
    """

    def __init__(self, site) -> None:
        self.site = site
        self._is_released = True
        self._is_new_control_plane = False
        """Whether the control plane's machines have a new spec for which no run has ended."""

    def committed(self, pools) -> None:
        if "cp" in pools:
            self._is_new_control_plane = True
        if set(pools) - {"cp"}:
            run = self.site.active
            self._is_released = bool(run and run.creator in PEOPLE)  # it may not have looked yet
        self._is_released |= self._is_new_control_plane

    def began(self, run) -> None:
        if run.creator in PEOPLE and run.parameters.covers(Scope.WORKERS) and not run.parameters.replace_machine:
            self._is_released = True

    def ended(self, run) -> None:
        is_its_run = run.parameters.tcp_generation == str(self.site.control_plane.generation)
        if is_its_run and any(node["phase"] == "Succeeded" for node in run.nodes.values()):
            self._is_new_control_plane = False

    def check(self, grant) -> None:
        is_named = self.site.active and list(grant.machines) == [self.site.active.parameters.replace_machine]
        is_allowed = is_named or grant.pool.name == "cp" or self._is_released or self.site.starts == "all"
        assert is_allowed, f"an edit that replaces no control-plane machine has released {grant.machines}"
