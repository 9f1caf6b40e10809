"""Detect a commit that removes or powers off a host that is in use, or relabels one that a pool needs.

A host is the object for a physical server, such as a BareMetalHost. If it is removed, its Node is not drained first,
and the gate cannot stop it.

The severity depends on what happens to the live object:

- `DELETED`: it is pruned. This is an error if there is evidence of use, and else a warning. A host that is powered off
  gets the same outcome, because its machine is lost just the same.
- `ON_REQUEST`: it is pruned once a person asks Argo CD to. This is a warning.
- `KEPT`: it leaves git, but stays in the cluster. This is a warning too.
"""

from collections.abc import Iterator

from guards.core.wording import format_count, join_truncated
from workflows.verify.appliers.pruning import PruneOutcome
from workflows.verify.findings import VerifyFinding, make_error, make_warning
from workflows.verify.objects import Object
from workflows.verify.rules.capacity import compute_demands, find_pools_and_hosts
from workflows.verify.rules.changes import git_diff_command, pair_with_base_objects
from workflows.verify.rules.lost_hosts import HostLoss, find_host_losses
from workflows.verify.rules.teardown import RULE
from workflows.verify.tree import Tree


def check_host_changes(tree: Tree, before: Tree, since: str) -> Iterator[VerifyFinding]:
    """Yield findings for the hosts that the change removes, powers off or relabels."""
    for loss in find_host_losses(tree, before):
        yield report_host_loss(loss, since)
    yield from _relabelling_warnings(tree, before, since)


def report_host_loss(loss: HostLoss, since: str) -> VerifyFinding:
    """Return an error if a machine is lost without anyone's further action, and else a warning."""
    first_host = loss.hosts[0]
    subject = f"{first_host.kind} {join_truncated(host.name for host in loss.hosts)}"
    text = f"{subject}: {loss.cause}"
    if loss.prune_outcome is not PruneOutcome.KEPT:
        evidence = loss.evidence_of_use or "This tree does not show which hosts are in use"
        text += f". {evidence}, and no drain or permit comes first."
        text += " Scale the pool down in an earlier commit, and take only a host that has become free"

    loses_machine = loss.prune_outcome is PruneOutcome.DELETED and bool(loss.evidence_of_use)
    report = make_error if loses_machine else make_warning
    return report(RULE, subject, first_host.place(), text, next=git_diff_command(since, first_host.place()))


def _relabelling_warnings(tree: Tree, before: Tree, since: str) -> Iterator[VerifyFinding]:
    """Warn about each host whose new labels leave a pool with too few hosts.

    This is no error, because a running machine keeps its host. Only its successor may find none.
    """
    for applied_host, (_, old_host) in pair_with_base_objects(tree, before):
        _, host = applied_host
        if not host.is_host or _labels(host) == _labels(old_host):
            continue

        pools, hosts = find_pools_and_hosts(tree, applied_host)
        for demand in compute_demands(pools, hosts):
            has_left_pool = host.name not in demand.host_names and any(
                pool.can_use_host(old_host) for pool in demand.pools
            )
            if has_left_pool and len(demand.host_names) < demand.machine_count:
                text = (
                    f"its new labels leave {format_count(len(demand.host_names), 'host')} for {demand}. "
                    "No machine is removed, but a successor may find no host. "
                    "Keep the labels, or give them to another host"
                )
                command = git_diff_command(since, host.place())
                yield make_warning(RULE, host, host.place("metadata", "labels"), text, next=command)
                break


def _labels(host: Object) -> dict[str, str]:
    return {key: node.text() for key, node in host.root.entries("metadata", "labels").items()}
