"""An oracle for the one rollout that needs no request: the default backstop may rotate certificates, and do no more."""

from tests.rollouts.unattended.judge import RequestJudge


class RotationJudge(RequestJudge):
    def _is_new_request(self, run) -> bool:
        site = self.site
        may_start = run.creator == "backstop" and site.starts in ("continue", "all") and site.has_trigger
        machines = site.machines(site.control_plane)
        has_commit = any(machine.template != site.control_plane.template for machine in machines)
        is_due = any(machine.has_expiring_certificates for machine in machines)
        is_rotation = may_start and is_due and not has_commit and run.arguments.get("scope") == "control-plane"
        return is_rotation or super()._is_new_request(run)
