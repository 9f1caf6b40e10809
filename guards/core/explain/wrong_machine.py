"""Advise an operator when the gate permits one control-plane machine, but the provider may want to remove another.

For example, an operator has opened the gate for cp-2, but the provider keeps asking for cp-1. Most remedies change the
provider's choice by adding or removing the `delete-machine` annotation.
"""

from collections.abc import Iterator, Sequence

from guards.core.explain.retries import uses_back_off
from guards.core.gate import commands
from guards.core.gate.conditions.marking import marking_remedy
from guards.core.gate.machines.accounting import is_gate_open
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, is_ready
from guards.core.verdict import Finding
from guards.shared.remedies import Purpose, Remedy, multi_command_remedy, safe_remedy


def wrong_machine_finding(
    poll: Poll, pool: Pool, machine: Machine, queue: Sequence[Machine], symptom: str
) -> Finding | None:
    """Return a finding if the provider does not ask to remove the permitted machine.

    `queue` lists the pool's machines in the order in which the provider removes them. `symptom` begins the message.
    """
    provider_choice = queue[0]
    provider_keeps_it = not machine.outdated_reasons and len(queue) <= pool.replicas
    # If the gate is open for the whole pool, the provider may remove whichever machine it chooses.
    if machine is not provider_choice and not is_gate_open(poll.snapshot, pool):
        remedy = _wrong_order_remedy(poll, machine, provider_choice, provider_keeps_it=provider_keeps_it)
        text = f"{symptom}, because the provider removes {provider_choice.name} first"
        return Finding("delete-machine", text, subject=pool.reference, remedies=(remedy,))

    if machine.has_delete_annotation and provider_keeps_it:
        text = f"{symptom}: it is up to date, and an in-place update does not remove its delete-machine annotation"
        unmark = safe_remedy(f"unmark {machine.name}", commands.unmark_for_deletion(poll, machine.name))
        return Finding("delete-machine", text, subject=pool.reference, remedies=(unmark,))
    return None


def _wrong_order_remedy(poll: Poll, machine: Machine, provider_choice: Machine, *, provider_keeps_it: bool) -> Remedy:
    """Return how to make the gate and the provider agree on the next machine."""
    if provider_keeps_it:
        close = commands.cli(poll, "gate close")
        advice = f"{machine.name} is up to date, so close its override"
        return multi_command_remedy(advice, [close], Purpose.BRAKE)
    if provider_choice.has_delete_annotation:
        command = commands.unmark_for_deletion(poll, provider_choice.name)
        return safe_remedy(f"unmark {provider_choice.name}", command)
    mark = commands.mark_for_deletion(poll, machine.name)
    return marking_remedy(poll, [machine], f"make {machine.name} go first", [mark])


def failure_domain_remedies(poll: Poll, pool: Pool, machine: Machine) -> Iterator[Remedy]:
    """Yield how to put the delete-machine annotation on the Machine that has the permit, if that could help.

    If failure domains are tied, the provider may try to remove the wrong Machine. The annotation decides which it
    picks.
    """
    if machine.has_delete_annotation:
        return
    picks_by_domain = uses_back_off(pool) and len(poll.snapshot.cluster.failure_domains) > 1
    if picks_by_domain and not is_gate_open(poll.snapshot, pool):
        text = f"if the provider prefers another failure domain, make {machine.name} go first"
        yield marking_remedy(poll, [machine], text, [commands.mark_for_deletion(poll, machine.name)])


def ignored_mark_remedies(poll: Poll, pool: Pool, machine: Machine) -> Iterator[Remedy]:
    """Yield how to remove the `delete-machine` annotation from a control-plane machine that has recovered.

    The gate permits the annotated machine, but a provider that updates in place asks for the oldest one instead.
    """
    if not machine.has_delete_annotation:
        return
    if is_ready(machine) and len(poll.snapshot.machines_in_pool(pool)) <= pool.replicas:
        text = f"if the provider updates in place, which ignores delete-machine, unmark {machine.name}"
        yield safe_remedy(text, commands.unmark_for_deletion(poll, machine.name))
