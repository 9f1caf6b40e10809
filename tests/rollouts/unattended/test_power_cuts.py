"""Seeded power cuts outside a rollout, under a MachineHealthCheck. `health_check_judge` watches every deletion."""

import pytest

from guards.simulator import faults
from guards.simulator.controllers.health_checks import add_health_check
from tests.rollouts.unattended.installation import PASS
from tests.rollouts.unattended.sequences import Sequence
from tests.support.rollouts.lab import HOUR
from tests.support.simulator.extra_faults import recover

BESIDE_A_POWER_CUT = ("stop_now", "lost_lease", "restore", "worker_commit", "argo_outage", "product_upgrade")


class PowerCuts(Sequence):
    def play(self) -> None:
        add_health_check(self.site, "w", {"cluster.x-k8s.io/deployment-name": "w"}, 120)
        self.site.live(PASS)
        cuts = [self.pick(("one_worker", "one_rack", "one_rack")), "partial_return", "one_worker"]
        middle = [*cuts, self.pick(BESIDE_A_POWER_CUT), self.pick(BESIDE_A_POWER_CUT)]
        self.random.shuffle(middle)
        self._play(getattr(PowerCuts, name) for name in (*middle, "last_cut"))

    def running(self, pool: str) -> list[str]:
        machines = self.site.machines(self.site.pool(pool))
        return [each.name for each in machines if each.is_serving and not each.deleted and not each.node.is_offline]

    def dead(self) -> list[str]:
        return [each.name for each in self.site.machines() if each.node and each.node.is_offline and not each.deleted]

    def cut(self, name: str) -> None:
        self.site.fail(name)
        faults.cut_power(self.site, name)

    def power_on(self, name: str) -> None:
        recover(self.site, name)
        self.site.recover(name)

    def one_worker(self) -> None:
        if workers := self.running("w"):
            self.cut(self.pick(workers))

    def one_rack(self) -> None:
        """Cut a worker's power, and at once or a little later that of a second machine. etcd keeps its quorum."""
        self.one_worker()
        self.site.live(self.pick((0, 30, 100)))
        members = self.running("cp")
        if others := self.running("w") + (members[:1] if len(members) == 3 else []):
            self.cut(self.pick(others))

    def partial_return(self) -> None:
        if dead := self.dead():
            self.power_on(self.pick(dead))

    def stop_now(self) -> None:
        self.site.stop()

    def argo_outage(self) -> None:
        self.site.argo_is_up = False
        self.for_a_while()
        self.site.argo_is_up = True

    def last_cut(self) -> None:
        """Once everything is back, a worker that dies is replaced, or else a person is told."""
        site = self.site
        for name in self.dead():
            self.power_on(name)
        site.idle(2 * HOUR)
        name, told = self.pick(self.running("w")), len(site.messages)
        self.cut(name)
        site.idle(1.5 * HOUR)
        is_announced = any(name in message.text and message.commands for message in site.messages[told:])
        assert name in site.removed or is_announced or site.starts is None


@pytest.mark.thorough
@pytest.mark.parametrize("seed", [*range(2), *(pytest.param(seed, marks=pytest.mark.deep) for seed in range(2, 40))])
def test_power_cuts_cost_no_worker_that_was_down_with_another_machine(seed):
    sequence = PowerCuts(seed)
    sequence.play()
    assert all(removal.permitted for removal in sequence.site.judge.removals.values())
    assert not sequence.site.etcd_quorum_lost
