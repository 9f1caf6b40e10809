"""Hold a broken worker until the `storage` entries prove that its volumes have other copies.

A dead worker makes its storage unhealthy until it is replaced, so the checks of those entries cannot decide whether it
may go. The proof decides instead, and `removal_checks` leaves the checks to the successor. The evidence comes from
`guards.probes.dead_workers`, and is newer than the failure. Only the user's `--machine` stands in for it.

The same holds for a control-plane machine that its provider tries to remediate, because no person decides on it.
"""

from collections.abc import Iterator
from datetime import timedelta

from guards.core.gate.conditions.named_machine import give_up_remedy
from guards.core.gate.machines.consent import has_word
from guards.core.gate.machines.removals import Loss, Removal, classify_loss, removal_candidates
from guards.core.gate.replacements.checks import ROUTINE_WAIT_KEY
from guards.core.model import Machine, Pool
from guards.core.outcomes import UnprovenCopy
from guards.core.poll import Poll, timestamp_age
from guards.core.verdict import Wait
from guards.core.wording import commands
from guards.core.wording.phrases import join_truncated
from guards.parameters import Scope
from guards.shared.speed import replace

TIME_TO_PROVE = timedelta(minutes=5)
"""For how long after a failure a missing proof pages nobody. The storage must notice it, and a database fail over."""
_NOT_EXAMINED = (UnprovenCopy("its volumes have not been examined"),)


def needs_proof(poll: Poll, machine: Machine) -> bool:
    """Return whether the machine is broken, and a worker or due for a health check, beside a `storage` entry."""
    is_covered = bool(poll.parameters.storage) and (machine.scope is Scope.WORKERS or machine.is_remediation_due)
    return is_covered and classify_loss(poll, machine) is Loss.BROKEN


def unproven_copies(poll: Poll, machine: Machine) -> tuple[UnprovenCopy, ...]:
    """Return why a dead worker's data is not known to exist elsewhere. Empty if it is."""
    return poll.snapshot.probe_results.unproven_copies.get(machine.uid, _NOT_EXAMINED)


def copy_proof_waits(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Wait]:
    """Yield a wait for each broken worker that this removal could take, and that has neither a proof nor the word."""
    for machine in removal_candidates(poll, pool, removal):
        if not needs_proof(poll, machine) or has_word(poll, machine):
            continue
        if unproven := unproven_copies(poll, machine):
            yield _proof_wait(poll, machine, unproven)


def _proof_wait(poll: Poll, machine: Machine, unproven: tuple[UnprovenCopy, ...]) -> Wait:
    causes = join_truncated(copy.text for copy in unproven)
    if machine.node_ready_since and timestamp_age(machine.node_ready_since, poll) < TIME_TO_PROVE:
        subject = f"proof that the data on {machine.name} has other copies"
        return Wait("check", f"waiting for {subject}", detail=causes, key=ROUTINE_WAIT_KEY, awaited_description=subject)

    give_up = give_up_remedy(poll, machine)
    if not poll.is_repairing:  # this run keeps waiting, and the advised one would queue behind it
        give_up = replace(give_up, first=(commands.stop_step(poll),))
    remedies = (commands.repair_remedy(poll, machine), *unproven[0].remedies, give_up)
    reason = f"{machine.name} is down, and its data is not proven to have other copies: {causes}"
    return Wait("last-copy", reason, key=f"unproven {machine.name}", remedies=remedies, urgent=True)
