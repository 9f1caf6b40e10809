"""An oracle for a MachineHealthCheck's deletions. It sees the machines, and never reads the product's records."""

from guards.simulator.admission import is_remediation_due


def is_for_a_health_check(grant) -> bool:
    """Return whether the permit names a Machine that a health check had marked. A go-ahead is a person's."""
    return grant.was_marked and grant.entry["kind"] == "Machine" and "run" not in grant.entry


class HealthCheckJudge:
    """No worker is deleted for a health check if it has been down together with another machine that had data.

    That lapses once it has recovered. A person may delete it.
    """

    def __init__(self, site) -> None:
        self.site = site
        self._seen_ready: set[str] = set()
        self._down_together: set[str] = set()
        self._deleted: set[str] = set()
        self._version = 0
        site.event_callbacks.append(self._observe)

    def _observe(self) -> None:
        site = self.site
        if site.latest_resource_version == self._version:
            return
        self._version = site.latest_resource_version
        machines = [machine for machine in site.machines() if machine.name not in self._deleted]
        for machine in machines:
            if machine.deleted:
                self._deleted.add(machine.name)
                self._check(machine)
        ready = {machine.name for machine in machines if machine.is_reported_ready()}
        self._seen_ready |= ready
        if site.workload_reachable:
            down = {machine.name for machine in machines if not machine.deleted} & self._seen_ready - ready
            self._down_together = (self._down_together | (down if len(down) > 1 else set())) - ready

    def _check(self, machine) -> None:
        grants = [grant for grant in self.site.grants if grant.machines == [machine.name]]
        if is_remediation_due(machine) and grants and is_for_a_health_check(grants[-1]):
            assert machine.name not in self._down_together, f"{machine.name} was down with another machine, and went"
