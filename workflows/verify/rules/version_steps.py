"""Check a commit with the rules of `guards.judge` that compare a pool with its earlier version.

The rules take a `Successor`, which describes the next machine of a pool.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.judge.rules import COMPARISON_RULES
from guards.judge.successor import Capabilities, Successor
from guards.kube.access import CLUSTER, MACHINE_DEPLOYMENT
from workflows.verify.findings import VerifyFinding
from workflows.verify.objects import Object
from workflows.verify.rules import parallel, topology
from workflows.verify.rules.changes import pair_with_base_objects
from workflows.verify.rules.successor_findings import Evaluator
from workflows.verify.rules.successor_reader import SuccessorReader
from workflows.verify.tree import ObjectChange, Tree


def check_version_steps(tree: Tree, before: Tree, since: str) -> Iterator[VerifyFinding]:
    """Yield the version changes that are not supported, and the edits that new machines do not apply."""
    reader = SuccessorReader(tree, Capabilities())
    old_reader = SuccessorReader(before, Capabilities())
    evaluator = Evaluator(reader)

    for pair in pair_with_base_objects(tree, before):
        applier, manifest = pair.after
        successors = _changed_successors(pair, reader, old_reader)
        yield from evaluator.evaluate(applier, manifest, successors, COMPARISON_RULES)


def _changed_successors(change: ObjectChange, reader: SuccessorReader, old_reader: SuccessorReader) -> list[Successor]:
    """Return the successors of a changed object whose version has to be checked.

    Workers are checked only if the change rolls them out. Each is paired with its earlier version.
    """
    applier, manifest = change.after
    pairs = zip(reader.successors(applier, manifest), old_reader.successors(*change.before), strict=False)
    if manifest.is_kind(MACHINE_DEPLOYMENT):
        if not parallel.find_rollout_fields(change):
            return []
        return [replace(new, is_rolling=True, before_change=old) for new, old in pairs]
    if manifest.is_kind(CLUSTER) and _chains_upgrades(topology.find_cluster_class(reader.tree, applier, manifest)):
        return []

    control_planes = [replace(new, before_change=old) for new, old in pairs if new.is_control_plane]
    return control_planes[:1]  # a Talos control plane can have two configurations, but they share its version


def _chains_upgrades(cluster_class: Object | None) -> bool:
    """Return whether the ClusterClass lets Cluster API upgrade through several minor versions in turn."""
    if cluster_class is None:
        return False
    return bool(cluster_class.root.at("spec", "kubernetesVersions") or cluster_class.root.at("spec", "upgrade"))
