"""Report the pools that a cluster's gate is meant to hold but cannot, judging by the repository's manifests.

A gate can be installed and still miss a pool, for example if it was exported for another control-plane provider.
Such a *gap* is reported only if it contradicts the configuration.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.kube.access import CLUSTER
from workflows.holding.evidence import GateGap
from workflows.holding.gaps import find_gap
from workflows.verify.appliers.model import Applier
from workflows.verify.findings import VerifyFinding, edit_command, make_error
from workflows.verify.generated import export_command
from workflows.verify.objects import Object
from workflows.verify.rules.gate_evidence import (
    collect_evidence,
    find_binding,
    find_config_entry,
    find_controllers,
)
from workflows.verify.rules.gate_pools import find_pools
from workflows.verify.tree import Tree


def check_gate_coverage(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield an error for each pool that its cluster's gate should hold, but does not."""
    for applier, manifest in tree.checked_objects:
        for gap in find_gate_coverage_gaps(tree, applier, manifest):
            if gap.contradicts_config:
                command = ""
                if entry := find_config_entry(tree, applier, manifest):
                    command = f"{edit_command(entry.node.place)} && {export_command(entry.node.place.path)}"
                subject = gap.pool if manifest.is_kind(CLUSTER) else "it"
                text = f"the gate does not hold {subject}: {gap.cause}; {gap.fix_message}"
                yield make_error("gate", manifest, manifest.place("kind"), text, next=command)


def is_gated(tree: Tree, applier: Applier, manifest: Object) -> bool:
    """Return whether the tree applies a gate for a Cluster or a pool, and nothing in it defeats that gate."""
    if find_binding(tree, applier, manifest) is None:
        return False
    return not any(gap.contradicts_config for gap in find_gate_coverage_gaps(tree, applier, manifest))


def find_gate_coverage_gaps(tree: Tree, applier: Applier, manifest: Object) -> Iterator[GateGap]:
    """Yield the gaps of the pools that a manifest defines. A cluster in watch mode has none."""
    pools = list(find_pools(tree, applier, manifest))
    if not pools:
        return
    evidence = collect_evidence(tree, applier, manifest)
    if evidence is None:
        return

    if manifest.is_kind(CLUSTER) and evidence.exempt_pool_keys:
        # The topology controller appends a random suffix to a pool's name.
        without_suffix = [key.rpartition("-")[0] for key in evidence.exempt_pool_keys]
        evidence = replace(evidence, exempt_pool_keys=(*evidence.exempt_pool_keys, *without_suffix))

    for pool in pools:
        controllers = tuple(find_controllers(tree, applier, manifest, pool))
        if gap := find_gap(pool, replace(evidence, controllers=controllers)):
            yield gap
