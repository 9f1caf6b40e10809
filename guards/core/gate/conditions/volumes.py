"""Delay a removal that would destroy the data of a volume.

Replacing a machine wipes its host. Probes report the volumes that would not survive. Other preconditions stop the whole
rollout, but these delay only a removal that could take the machine with the volume.
"""

from collections.abc import Iterator

from guards.core.gate import commands
from guards.core.gate.conditions.data_loss import exclude_in_place_updates, find_wipe_blockers
from guards.core.gate.conditions.marking import marking_remedy
from guards.core.gate.conditions.records import open_replacements
from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.removals import Removal, removal_candidates
from guards.core.model import Pool
from guards.core.outcomes import PreconditionOutcome, Status
from guards.core.poll import Poll
from guards.core.verdict import Wait
from guards.shared.preconditions import PER_MACHINE_PROBES, Probe, waiver_instructions
from guards.shared.remedies import (
    Purpose,
    Remedy,
    Risk,
    Step,
    inspection_remedy,
    new_run_remedy,
    safe_remedy,
)

MAX_LISTED_VOLUMES = 10
"""How many volumes get a wait of their own. Waits are stored in the Lease, whose size is limited."""


def volume_waits(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Wait]:
    """Yield a reason to wait for each volume that this removal could destroy.

    A failed precondition pages the operator at once, and so does a missing kubeconfig. The exception is a storage
    precondition that fails while another replacement is open, because the storage may still be rebuilding its copies.
    """
    at_risk = exclude_in_place_updates(poll, pool, removal_candidates(poll, pool, removal))
    outcomes = find_wipe_blockers(poll, pool, at_risk)
    records = (*open_replacements(poll), *gate_of(poll.snapshot).records.replacements)
    is_rebuilding = any(record.removal_started_at for record in records)
    for outcome in outcomes[:MAX_LISTED_VOLUMES]:
        yield _volume_wait(poll, removal, outcome, is_rebuilding=is_rebuilding)

    if unlisted := outcomes[MAX_LISTED_VOLUMES:]:
        listing = inspection_remedy("list all the volumes", commands.cli(poll, "plan"))
        yield Wait(unlisted[0].rule, f"{len(unlisted)} more volumes", key="more", remedies=(listing,))


def _volume_wait(poll: Poll, removal: Removal, outcome: PreconditionOutcome, *, is_rebuilding: bool) -> Wait:
    """Return the wait for one volume that the removal could destroy, with its remedies."""
    has_failed = outcome.status is Status.FAILED
    text = outcome.message if has_failed else f"not checked: {outcome.message}"
    remedies = list(outcome.remedies)
    if not remedies:
        remedies.append(safe_remedy("fix the cause, so that the data survives the wipe"))

    expected = [machine.name for machine in removal.machines]
    if outcome.machine_name and outcome.machine_name not in expected:
        text += f"; the controller could pick {outcome.machine_name} instead"
        mark_commands = [commands.mark_for_deletion(poll, name) for name in expected]
        remedies.append(marking_remedy(poll, removal.machines, f"make {removal} go first", mark_commands))
    remedies.append(_rerun_remedy(poll, outcome))

    may_end_by_itself = is_rebuilding and outcome.rule in PER_MACHINE_PROBES[Probe.STORAGE]
    is_urgent = outcome.lacks_kubeconfig or (has_failed and not may_end_by_itself)
    key = f"{outcome.rule}/{outcome.object_name}"
    return Wait(outcome.rule, text, key=key, remedies=tuple(remedies), urgent=is_urgent, is_failed_read=not has_failed)


def _rerun_remedy(poll: Poll, outcome: PreconditionOutcome) -> Remedy:
    """Return the remedy that starts a new run with a changed config file. A run never rereads its settings.

    For a volume that nothing guards, the user installs the corrected config. Otherwise the user waives the rule.
    """
    stop = Step("stop the run", commands.cli(poll, "stop"))
    if outcome.rule == "unguarded-volume" and outcome.status is Status.FAILED:
        install = Step("apply rollout.yaml (under GitOps, add --no-apply and sync)", "capi-rollout install")
        return Remedy(
            "start a run", commands.submit(poll), loss=Risk.NOTHING, first=(stop, install), purpose=Purpose.RERUN
        )
    waive = Step(waiver_instructions(outcome.rule, outcome.object_name))
    return new_run_remedy(commands.submit(poll), waive, stop, loss=Risk.DATA)
