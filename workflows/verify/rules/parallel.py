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

_OWN_CLASS = "give each pool a class of its own in the ClusterClass first"
_OWN_LINE = "give each pool a patch or a value of its own first, or use enforce mode, which takes them in turn"


def parallel(tree: Tree, before: Tree, since: str) -> Iterator[Finding]:
    """Yield an error for each MachineDeployment that rolls out together with another, unless a gate orders them."""
    changed: dict[tuple[str, str, str], list[tuple[Object, Place]]] = {}
    with_class: set[tuple[str, str, str]] = set()
    for pair in both(tree, before):
        (applier, item), (old_applier, old) = pair
        if not (item.is_a(MACHINE_DEPLOYMENT) or item.is_a(CLUSTER)):
            continue
        if gated(tree, applier, item) and gated(before, old_applier, old):
            continue  # a run sequences them; a gate that comes with the same commit may be applied too late
        of_cluster = applier.realm, item.namespace or applier.namespace
        if item.is_a(MACHINE_DEPLOYMENT) and (fields := rolls(pair)) and not is_exempt(tree, applier, item, item):
            changed.setdefault((*of_cluster, cluster_of(item)), []).append((item, item.place(*fields[0])))
        elif item.is_a(CLUSTER):
            of_class = rolling(Seen(tree, applier, item), Seen(before, old_applier, old))
            cluster = (*of_cluster, item.name)
            pools = [(pool, place) for pool, place in of_class if not is_exempt(tree, applier, item, pool)]
            changed.setdefault(cluster, []).extend(pools)
            if item.root.at("spec", "topology"):
                with_class.add(cluster)
    for cluster, pools in changed.items():
        yield from _cluster_findings(pools, since, has_class=cluster in with_class)


def _cluster_findings(pools: list[tuple[Object, Place]], since: str, *, has_class: bool) -> Iterator[Finding]:
    names = list(dict.fromkeys(pool.name for pool, _ in pools))
    if len(names) < 2:
        return
    together = in_parallel(names, f"change since {since}", 1)
    text = sentences.with_fix(together.text, together.remedies)
    if len({place for _, place in pools}) < len(names):  # one line changes several, so the commit cannot be split
        text = f"{text}; to do so, {_OWN_CLASS if has_class else _OWN_LINE}"
    for pool, place in pools:
        yield finding("parallel-deployments", pool, place, text, next=diff(since, place))


def rolls(pair: Pair) -> list[Path]:
    """Return the changed fields that trigger a rollout of the pool, now or later."""
    return pair.paths(Effect.REPLACES, Effect.MAY_REPLACE)
