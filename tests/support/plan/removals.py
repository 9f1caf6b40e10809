"""Helpers that compare two commits, of which the second removes objects."""

from pathlib import Path

from tests.support.verify.pruning import FLUX
from tests.support.verify.trees import CLUSTER, committed, written
from workflows.gitops.range_analysis import RangeAnalysis, analyze_git_range
from workflows.plan.document import Commits, Plan
from workflows.plan.markdown import render_markdown
from workflows.plan.screen import list_cluster_plans, render_plan

Manifests = dict[str, str]
NONE = "no machine is replaced"
AUTOSCALED = "".join(
    f"\n    cluster.x-k8s.io/cluster-api-autoscaler-node-group-{limit}-size: '{size}'"
    for limit, size in (("min", 1), ("max", 9))
)


def compare(folder: Path, before: Manifests, after: Manifests) -> RangeAnalysis:
    committed(written(folder, before))
    return analyze_git_range(str(written(folder, after)), "HEAD")


def commit(folder: Path, after: str, before: str = CLUSTER, by: str = FLUX) -> RangeAnalysis:
    assert after != before
    return compare(folder, {"lab/all.yaml": before, "by.yaml": by}, {"lab/all.yaml": after})


def control_plane(replicas: int, text: str = CLUSTER) -> str:
    head, name, rest = text.partition("name: homelab-cp\n")
    return head + name + rest.replace("replicas: 3", f"replicas: {replicas}", 1)


def without(kind: str) -> str:
    return "---\n".join(each for each in CLUSTER.split("---\n") if f"\nkind: {kind}\n" not in each)


def deleted(found: Plan | Commits) -> dict[str, int | None]:
    """Return the number of deleted machines per pool as in the JSON, and assert that text and Markdown name the same
    pools.
    """
    pools = {each.name: each.deleted for plan in list_cluster_plans(found) for each in plan.removals}
    for text in outputs(found):
        assert all(name in text for name in pools)
        assert not pools or (NONE not in text and "nothing to do" not in text)
    return pools


def outputs(found: Plan | Commits) -> list[str]:
    return [
        "\n".join(line for line, _ in render_plan(found, 500)),
        "\n".join(render_markdown(found)),
        found.model_dump_json(),
    ]
