"""The input of the rules that decide whether a stuck machine may be rebooted or deleted."""

from dataclasses import dataclass
from functools import cached_property

from guards.core.evidence import FailedQuery, TalosAnswer, TalosAnswers
from guards.core.lease_state import Action, LeaseState
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.remediation.ladder import EscalationStep
from guards.parameters import BudgetScope, Scope
from guards.shared.values import MachineDeletion


@dataclass(frozen=True)  # no slots=True: it has a cached property
class RemediationCase:
    """The input of a rule: a stuck machine, the proposed action, and the latest data from Kubernetes and Talos."""

    machine: Machine
    step: EscalationStep
    poll: Poll
    lease_state: LeaseState
    talos_answers: TalosAnswers

    @property
    def target_answer(self) -> TalosAnswer | FailedQuery | None:
        """Return the stuck machine's Talos API response. None if it was not queried."""
        return self.talos_answers.machines.get(self.machine.uid)

    @property
    def deletion_forecast(self) -> MachineDeletion | None:
        """Return a prediction of whether this machine and its etcd member can be removed safely.

        None if the proposed action is a reboot, or if the control-plane provider does not remove etcd members in a
        pre-terminate hook.
        """
        if self.step.action is not Action.DELETE:
            return None
        for pool in self.poll.snapshot.pools:
            for deletion in pool.deletions:
                if deletion.machine_name == self.machine.name:
                    return deletion
        return None

    @cached_property
    def peers(self) -> tuple[Machine, ...]:
        """Return the other machines that must be healthy before the action, including those that are deleting."""
        machines: list[Machine] = []
        for scope in self._scopes:
            machines += self.poll.snapshot.machines_in_scope(scope)
        return tuple(machine for machine in machines if machine.uid != self.machine.uid)

    @property
    def replicas(self) -> int:
        """Return the desired number of machines in the pools that must be healthy."""
        return sum(pool.replicas for pool in self.poll.snapshot.pools if pool.scope in self._scopes)

    @property
    def _scopes(self) -> tuple[Scope, ...]:
        return required_healthy_scopes(self.poll, self.machine.scope)


def required_healthy_scopes(poll: Poll, scope: Scope) -> tuple[Scope, ...]:
    """Return the scopes that must be healthy before a stuck machine in `scope` is rebooted or deleted.

    A stuck worker needs a healthy control plane, or no replacement would be created. A stuck control-plane machine
    needs healthy workers only if both scopes share one budget. Otherwise the workers are ignored, because
    the stuck machine may be the reason why one is missing.
    """
    return poll.scopes if poll.parameters.budget_scope is BudgetScope.CLUSTER else poll.scopes_up_to(scope)
