"""Hold a faulty machine until the `storage` entries prove that its volumes have other copies.

Such a machine makes its storage unhealthy until it is replaced, so the checks of those entries cannot decide whether it
may go. The proof decides instead, and `removal_checks` postpones the checks. The evidence comes from
`guards.probes.dead_workers`, and is newer than the failure. Only the user's word stands in for it.
"""

from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta

from guards.core.gate.conditions.named_machine import give_up_remedy
from guards.core.gate.machines.health import is_named
from guards.core.gate.machines.removals import Loss, classify_loss
from guards.core.gate.replacements.checks import ROUTINE_WAIT_KEY
from guards.core.model import Machine
from guards.core.outcomes import UnprovenCopy
from guards.core.poll import Poll, is_ready, timestamp_age
from guards.core.verdict import Wait
from guards.core.wording import commands
from guards.core.wording.phrases import join_truncated
from guards.parameters import Scope
from guards.shared.messages.remedies import Remedy

TIME_TO_PROVE = timedelta(minutes=5)
"""For how long after a failure a missing proof pages nobody. The storage must notice it, and a database fail over."""
_NOT_EXAMINED = (UnprovenCopy("its volumes have not been examined"),)


def needs_proof(poll: Poll, machine: Machine) -> bool:
    """Return whether the machine goes only on a proof or the word, even if every check passes.

    That is a broken machine beside a `storage` entry, except one of the control plane that a rollout or a repair takes.
    """
    is_covered = machine.scope is Scope.WORKERS or machine.is_remediation_due or is_named(machine, poll)
    return bool(poll.parameters.storage) and is_covered and classify_loss(poll, machine) is Loss.BROKEN


def unproven_copies(poll: Poll, machine: Machine) -> tuple[UnprovenCopy, ...]:
    """Return why the machine's data is not known to exist elsewhere. Empty if it is."""
    return poll.snapshot.probe_results.unproven_copies.get(machine.uid, _NOT_EXAMINED)


def copy_proof_waits(poll: Poll, machine: Machine) -> Iterator[Wait]:
    """Yield a wait unless the machine's data is proven to have other copies."""
    unproven = unproven_copies(poll, machine)
    if not unproven:
        return
    causes = join_truncated(copy.text for copy in unproven)
    if machine.node_ready_since and timestamp_age(machine.node_ready_since, poll) < TIME_TO_PROVE:
        subject = f"proof that the data on {machine.name} has other copies"
        yield Wait("check", f"waiting for {subject}", detail=causes, key=ROUTINE_WAIT_KEY, awaited_description=subject)
        return

    remedies = (*unproven[0].remedies, word_remedy(poll, machine))
    state = f"a storage check fails, and the data on {machine.name}"
    if not is_ready(machine):
        remedies = (commands.repair_remedy(poll, machine), *remedies)
        state = f"{machine.name} is down, and its data"
    reason = f"{state} is not proven to have other copies: {causes}"
    yield Wait("last-copy", reason, key=f"unproven {machine.name}", remedies=remedies, urgent=True)


def word_remedy(poll: Poll, machine: Machine) -> Remedy:
    """Return the remedy that gives the word. A run for a machine that is up keeps waiting, so it is stopped first."""
    give_up = give_up_remedy(poll, machine)
    return give_up if poll.is_repairing else replace(give_up, first=(commands.stop_step(poll),))
