"""Compare what a successor offers with what its predecessor offered.

A Node offers a place for pods, unless a cordon or a taint keeps them away, and an endpoint for load balancers. It also
offers labels, extended resources and drivers. Only presence counts, so a successor may have another name, fewer GPUs,
or another value in a label that holds a version or an ID.

The loss of a label, a resource or a driver matters only if something needs it. `demand` finds that out.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import accumulate

from guards.core.workloads import WorkloadBaseline
from guards.workloads.needs import HOSTNAME_LABEL, NO_LOAD_BALANCERS_LABEL, NodeCapabilities, label_key

CORDON = "cordon"
NO_LOAD_BALANCERS = f"label/{NO_LOAD_BALANCERS_LABEL}"
_MAX_LABEL_CHARS = 6000
"""Of all labels in a baseline, which must fit into the Lease. Feature discovery can give a Node hundreds."""


@dataclass(frozen=True, slots=True)
class Loss:
    """Something that the old Node offered, and its successor does not."""

    name: str  # in a waiver, after `workload/`
    text: str  # follows the successor's name
    matters_if_unused: bool = False


def with_offer(baseline: WorkloadBaseline, node: NodeCapabilities) -> WorkloadBaseline:
    """Return the baseline with what its Node offers."""
    # Labels that people have set tend to be shorter than generated ones, and so are kept.
    labels = sorted((f"{key}={value}" for key, value in node.labels.items()), key=lambda label: (len(label), label))
    kept_count = sum(total <= _MAX_LABEL_CHARS for total in accumulate(map(len, labels)))
    return replace(
        baseline,
        taints=node.repelling_taints,
        was_cordoned=node.has_foreign_cordon,
        served_load_balancers=NO_LOAD_BALANCERS_LABEL not in node.labels,
        labels=tuple(sorted(labels[:kept_count])),
        resource_names=tuple(sorted(node.resource_names)),
        driver_names=tuple(sorted(node.driver_names)),
    )


def without_offer(baseline: WorkloadBaseline) -> WorkloadBaseline:
    """Return the baseline of a Node that is known only by what its workloads have used."""
    return replace(baseline, taints=None, served_load_balancers=False, labels=(), resource_names=(), driver_names=())


def predecessor_of(baseline: WorkloadBaseline) -> NodeCapabilities:
    """Return the old Node, as far as a node selector can tell."""
    labels = {key: value for key, _, value in (label.partition("=") for label in baseline.labels)}
    return NodeCapabilities(name=baseline.node_name, labels=labels | {HOSTNAME_LABEL: baseline.hostname})


def find_losses(baseline: WorkloadBaseline, successor: NodeCapabilities) -> list[Loss]:
    """Return all that the successor lacks, whether or not anything needs it."""
    losses: dict[str, Loss] = {}
    for loss in (*_new_barriers(baseline, successor), *_missing_equipment(baseline, successor)):
        losses.setdefault(loss.name, loss)
    return list(losses.values())


def _new_barriers(baseline: WorkloadBaseline, successor: NodeCapabilities) -> Iterator[Loss]:
    """Yield what keeps pods or traffic away from the successor, and did not from the old Node."""
    if baseline.taints is not None:
        if successor.has_foreign_cordon and not baseline.was_cordoned:
            yield Loss(CORDON, "is cordoned, unlike the old Node, so it gets no pods", matters_if_unused=True)
        for taint in successor.repelling_taints:
            if taint not in baseline.taints:
                text = f"has the taint {taint}, which the old Node did not have"
                yield Loss(f"taint/{taint.rpartition(':')[0]}", text, matters_if_unused=True)
    if baseline.served_load_balancers and NO_LOAD_BALANCERS_LABEL in successor.labels:
        text = f"has the label {NO_LOAD_BALANCERS_LABEL}, which the old Node did not have, so load balancers ignore it"
        yield Loss(NO_LOAD_BALANCERS, text, matters_if_unused=True)


def _missing_equipment(baseline: WorkloadBaseline, successor: NodeCapabilities) -> Iterator[Loss]:
    for driver in baseline.driver_names:
        if driver not in successor.driver_names:
            yield Loss(f"driver/{driver}", f"has not registered the driver {driver}")
    used_resources = [name for workload in baseline.workloads for name in workload.extended_resource_names]
    for resource in (*used_resources, *baseline.resource_names):
        if resource not in successor.resource_names:
            yield Loss(f"resource/{resource}", f"offers no {resource}")
    for label in _offered_labels(baseline):
        if not successor.has_label(label):
            yield Loss(f"label/{label_key(label)}", f"lacks the label {label}")


def _offered_labels(baseline: WorkloadBaseline) -> Iterator[str]:
    """Yield the old Node's labels as requirements. Those of its own workloads are known even if it had too many."""
    for workload in baseline.workloads:
        yield from workload.required_node_labels
    predecessor = predecessor_of(baseline)
    for key, value in predecessor.labels.items():
        if key not in (HOSTNAME_LABEL, NO_LOAD_BALANCERS_LABEL):
            yield key if predecessor.is_volatile_label(key) else f"{key}={value}"
