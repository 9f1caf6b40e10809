"""Ask the `storage` systems whether they need the disks of a freed host.

A host is *freed* when its Machine is gone. If it has no BMC, its disks stay intact until it is rebooted and Sidero
wipes it. Another Node may have failed since the machine left, so the copies are counted again before that reboot.
"""

from functools import partial

from guards.core.freed import DataRisk, FreedHost
from guards.core.hosts.last_copies import drop_waived_risks, leaving_nodes, waiver_name_for_host
from guards.core.hosts.tracking import find_host_replacement
from guards.core.poll import Poll
from guards.probes.context import ProbeContext
from guards.probes.workload_reads import FailedRead, failed_read_remedies, read_workload_cluster
from guards.shared.messages.remedies import in_workload_cluster
from guards.shared.messages.text import printable
from guards.shared.workload_access import KUBECONFIGS_SECRET
from guards.storage.copies import HostWipe, find_wipe_losses

_MAX_CAUSE_CHARS = 400


def find_storage_risks(context: ProbeContext, poll: Poll, host: FreedHost) -> tuple[DataRisk, ...]:
    """Return the risks of wiping this host, except those that the user has waived.

    A risk is either data that has no good copy on a remaining Node, or a storage system that cannot be read.
    """
    record = find_host_replacement(poll, host)
    departed_at = record.removal_started_at if record else None
    wipe = HostWipe(host.node_name, leaving_nodes(poll), departed_at or host.stage_since)

    risks = []
    for entry in poll.parameters.storage:
        last_copies = read_workload_cluster(context, KUBECONFIGS_SECRET, partial(find_wipe_losses, wipe, entry))
        if isinstance(last_copies, FailedRead):
            cause = f"the volumes of {entry.kind} cannot be read: {printable(last_copies.cause, _MAX_CAUSE_CHARS)}"
            remedies = failed_read_remedies(context, last_copies)
            risks.append(DataRisk(waiver_name_for_host(poll, host), cause, remedies, is_failed_read=True))
            continue

        for copy in last_copies:
            remedies = tuple(in_workload_cluster(remedy) if remedy.commands else remedy for remedy in copy.remedies)
            risks.append(DataRisk(copy.waiver_name, copy.text, remedies))
    return drop_waived_risks(poll, risks)
