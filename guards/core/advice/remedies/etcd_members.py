"""Name the Ready control-plane machine whose etcd member is dead, or stuck as a learner.

A Talos Node stays Ready without its etcd, and the provider reports only the health of etcd as a whole. The members'
answers show which one is at fault, if the run has asked for them, and the provider's message may name it. A kubeadm
Machine reports its own member, and is then not Ready.
"""

import re
from collections.abc import Iterator
from datetime import timedelta

from guards.core.advice.remedies.replace_runs import replace_remedies
from guards.core.evidence import EtcdView
from guards.core.gate.machines.etcd_evidence import current_answers, runs_talos
from guards.core.gate.machines.health import ready_condition_age
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, is_available
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.parameters import Scope
from guards.shared.messages.remedies import inspection_remedy

_TIME_TO_JOIN = timedelta(minutes=5)
"""How long after a machine has become Ready etcd may still be unhealthy without a fault."""


def faulty_member_findings(poll: Poll, *, active: bool = False) -> Iterator[Finding]:
    """Yield why etcd is unhealthy although every machine of the Talos control plane has long been available."""
    for pool in poll.snapshot.pools_in_scope(Scope.CONTROL_PLANE):
        machines = poll.snapshot.machines_in_pool(pool)
        is_at_rest = all(is_available(each) and ready_condition_age(each, poll) >= _TIME_TO_JOIN for each in machines)
        has_problem = not pool.etcd_healthy and any("Etcd" in problem for problem in pool.health_problems)
        if runs_talos(pool) and has_problem and is_at_rest and len(machines) == pool.replicas > 1:
            yield _describe(poll, pool, active=active)


def _describe(poll: Poll, pool: Pool, *, active: bool) -> Finding:
    machines = poll.snapshot.machines_in_pool(pool)
    status = commands.talosctl(machines, "etcd status")
    faults = [(machine, fault) for machine in machines if (fault := _fault_of(poll, pool, machine))]
    if len(faults) != 1:
        text = "etcd is unhealthy although its machines are Ready: a member may be dead, or stuck as a learner"
        advice = "find the faulty etcd member, and repair it or give its Machine to `submit --replace`"
        return Finding("etcd-member", text, remedies=(inspection_remedy(advice, status),))

    ((machine, fault),) = faults
    remedies = [inspection_remedy(f"repair etcd on {machine.name}", status)]
    if poll.parameters.enforce:
        remedies += replace_remedies(poll, machine, active=active)
    return Finding("etcd-member", f"the etcd member of {machine.name} {fault}", remedies=tuple(remedies))


def _fault_of(poll: Poll, pool: Pool, machine: Machine) -> str:
    answers = current_answers(poll)
    if answers and any(isinstance(view, EtcdView) for view in answers.etcd.values()):
        view = answers.etcd.get(machine.uid)
        if not isinstance(view, EtcdView):
            return "does not answer"
        return "is stuck as a learner, which has no vote" if view.is_learner else ""

    words = set(re.findall(r"[\w.-]*\w", " ".join(pool.health_problems)))
    is_blamed = not words.isdisjoint({machine.name, machine.node_name, *machine.addresses})
    return "is unhealthy: it may be dead, or stuck as a learner" if is_blamed else ""
