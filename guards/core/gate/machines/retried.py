"""The outdated successors that an operator has named for a retry (`submit --machine NAME`, without `--repair`).

For example, a bad commit replaces w-1 with w-4, which is Ready but makes a health check fail. The check then holds
every removal, even that of w-4 after a revert. The operator therefore starts a run with `--machine w-4`, which arrives
in `Parameters.repair_machines`.

The retry continues the record of w-1, so its pending hooks and failing checks wait for the next successor.
"""

from guards.core.gate.machines.removals import Removal, removal_candidates
from guards.core.gate.machines.tracking import tracked_records
from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.replacements import Replacement


def is_retried(poll: Poll, record: Replacement) -> bool:
    """Return whether this run is to replace the record's successor."""
    if poll.parameters.repair or record.successor_name not in poll.parameters.repair_machines:
        return False
    outdated_names = [machine.name for machine in poll.snapshot.machines if machine.outdated_reasons]
    return record.successor_name in outdated_names and record.gone_at is not None


def is_named_retry(poll: Poll, pool: Pool, removal: Removal) -> bool:
    """Return whether the removal takes a named successor, and the controller could pick no other machine."""
    retried_names = {record.successor_name for record in tracked_records(poll).replacements if is_retried(poll, record)}
    if not retried_names:
        return False
    possible_machines = removal_candidates(poll, pool, removal)
    return len(possible_machines) == 1 and possible_machines[0].name in retried_names
