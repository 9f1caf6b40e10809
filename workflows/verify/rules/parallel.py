"""Detect a commit that rolls out several MachineDeployments of one cluster at once.

Cluster API applies `maxUnavailable` to each of them separately, so their unavailable machines add up.
"""

from collections.abc import Iterator

from guards.core.rollout.rules.strategy import in_parallel
from guards.kube.access import CLUSTER, MACHINE_DEPLOYMENT
from guards.shared import sentences
from workflows.verify.edits.effect import Effect
from workflows.verify.edits.values import Path
from workflows.verify.findings import Finding, finding
from workflows.verify.objects import Object
from workflows.verify.rules.changes import both, diff
from workflows.verify.rules.class_changes import Seen, rolling
from workflows.verify.rules.exempt import is_exempt
from workflows.verify.rules.gate import gated
from workflows.verify.rules.references import cluster_of
from workflows.verify.tree import Pair, Tree
from workflows.yamls.located import Place

_SEPARATE_CLASSES_HINT = "give each pool a class of its own in the ClusterClass first"
_SEPARATE_PATCHES_HINT = (
    "give each pool a patch or a value of its own first, or use enforce mode, which takes them in turn"
)


def parallel(tree: Tree, before: Tree, since: str) -> Iterator[Finding]:
    """Yield an error for each MachineDeployment that rolls out together with another, unless a gate orders them."""
    # A cluster is identified by (management cluster, namespace, name).
    rolling_pools: dict[tuple[str, str, str], list[tuple[Object, Place]]] = {}
    topology_clusters: set[tuple[str, str, str]] = set()

    for pair in both(tree, before):
        (applier, item), (old_applier, old) = pair
        if not (item.is_a(MACHINE_DEPLOYMENT) or item.is_a(CLUSTER)):
            continue
        # Behind a gate, a run takes the pools in turn. The gate must exist before the change too, because one that
        # arrives in the same commit may be applied after the pools.
        if gated(tree, applier, item) and gated(before, old_applier, old):
            continue

        namespace = item.namespace or applier.namespace
        if item.is_a(MACHINE_DEPLOYMENT):
            fields = rolls(pair)
            if fields and not is_exempt(tree, applier, item, item):
                cluster = applier.realm, namespace, cluster_of(item)
                rolling_pools.setdefault(cluster, []).append((item, item.place(*fields[0])))
        else:
            cluster = applier.realm, namespace, item.name
            changes = rolling(Seen(tree, applier, item), Seen(before, old_applier, old))
            pools = [(pool, place) for pool, place in changes if not is_exempt(tree, applier, item, pool)]
            rolling_pools.setdefault(cluster, []).extend(pools)
            if item.root.at("spec", "topology"):
                topology_clusters.add(cluster)

    for cluster, pools in rolling_pools.items():
        yield from _cluster_findings(pools, since, has_class=cluster in topology_clusters)


def _cluster_findings(pools: list[tuple[Object, Place]], since: str, *, has_class: bool) -> Iterator[Finding]:
    names = list(dict.fromkeys(pool.name for pool, _ in pools))
    if len(names) < 2:
        return

    violation = in_parallel(names, f"change since {since}", 1)
    text = sentences.with_fix(violation.text, violation.remedies)
    if len({place for _, place in pools}) < len(names):  # one line changes several, so the commit cannot be split
        text = f"{text}; to do so, {_SEPARATE_CLASSES_HINT if has_class else _SEPARATE_PATCHES_HINT}"

    for pool, place in pools:
        yield finding("parallel-deployments", pool, place, text, next=diff(since, place))


def rolls(pair: Pair) -> list[Path]:
    """Return the changed fields that trigger a rollout of the pool, now or later."""
    return pair.paths(Effect.REPLACES, Effect.MAY_REPLACE)
