"""An oracle for runs that name pools. It knows what people did, and never reads the product's record."""

from tests.rollouts.unattended.stop_judges import PEOPLE, covers, has_passed_preflight, is_no_rollout


class PoolJudge:
    """A run takes only the pools that it names, and an outdated one that it leaves waits for a person who covers it."""

    def __init__(self, site) -> None:
        self.site = site
        self._left: set[str] = set()
        self._run = None
        """A person's ordinary run, until it has passed preflight."""

    def began(self, run) -> None:
        is_ordinary = not is_no_rollout(run) and run.retried_at is None
        self._run = run if run.creator in PEOPLE and is_ordinary else None

    def forgot(self) -> None:
        self._left = set()

    def follow(self) -> None:
        site, run = self.site, self._run
        outdated = {each.pool.name for each in site.machines() if not each.up_to_date} - {"cp"}
        if run and has_passed_preflight(run):
            others = {pool.name for pool in site.pools() if not covers(run, pool)}
            self._left = others if run.parameters.pools else self._left & others
            self._run = None
        self._left &= outdated

    def check(self, grant) -> None:
        run = next(run for run in reversed(self.site.runs) if run.name == grant.run)
        assert covers(run, grant.pool), f"{grant.machines} went for a run that does not cover {grant.pool.name}"
        is_repair = run.parameters.repair or set(grant.machines) & set(run.parameters.repair_machines)
        assert is_repair or grant.pool.name not in self._left, f"{grant.machines} went although --pool had left it"
