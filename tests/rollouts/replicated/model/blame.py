"""Judge which machines the advice is about.

| Kind | Meaning |
|---|---|
| blames-starting | a remedy names a new machine that is starting as it should |
| blames-healthy | a remedy removes a working machine without a permit, while a successor does not work |
| blames-others | machines have failed, and the remedies name only other ones |
"""

from collections.abc import Iterator

from tests.rollouts.replicated.model.facts import ROUNDING, STUCK_AFTER, Finding, History, Machine, Offer
from tests.rollouts.replicated.model.replacements import Replacement
from tests.rollouts.replicated.model.way_out import names

DOWN_AFTER = 30
"""The seconds after which an unavailable machine counts as down."""


def judge_blame(history: History, replacements: list[Replacement]) -> Iterator[Finding]:
    for offer in history.offers:
        yield from _of_remedies(offer, history, replacements)
        machines = offer.before.machines.values()
        named = [each for each in machines if any(names(remedy.text, each.name) for remedy in offer.remedies)]
        failed = [each.name for each in machines if _has_visibly_failed(each, offer.at)]
        if failed and named and not any(_is_at_fault(each) for each in named):
            about = ", ".join(each.name for each in named)
            yield Finding(offer.at, "blames-others", f"{', '.join(failed)} failed, but the remedies name {about}")


def _of_remedies(offer: Offer, history: History, replacements: list[Replacement]) -> Iterator[Finding]:
    state = offer.before
    successors = {each.successor for each in replacements if each.is_open(offer.at)}
    useless = [name for name, each in state.machines.items() if name in successors and not each.stores]
    for remedy in offer.remedies:
        for machine in state.machines.values():
            if _is_starting(machine, offer, history) and names(remedy.text, machine.name):
                yield Finding(offer.at, "blames-starting", f"`{remedy.text}`, but {machine.name} is starting")
            if useless and machine.name in remedy.removes and not _is_at_fault(machine):
                yield Finding(offer.at, "blames-healthy", f"`{remedy.text}`, but it is {useless[0]} that does not work")


def _is_at_fault(machine: Machine) -> bool:
    return machine.bad_spec or machine.faulted or not (machine.available and machine.has_host)


def _has_visibly_failed(machine: Machine, at: float) -> bool:
    since = machine.not_ready_since
    return machine.faulted and machine.was_ready and since is not None and since < at - DOWN_AFTER - ROUNDING


def _is_starting(machine: Machine, offer: Offer, history: History) -> bool:
    """Return whether the machine will come up without any help. It cannot join a cluster without quorum."""
    age, step = offer.at - machine.created, history.clock_step
    if step and machine.created <= step.at <= offer.at:
        age += max(step.seconds, 0)  # a command has only the cluster's clock
    is_new = age < STUCK_AFTER - ROUNDING and not (machine.was_ready or machine.outdated)
    return is_new and machine.has_host and not (machine.bad_spec or machine.defect) and offer.before.quorum
