"""Plan a commit to a cluster in enforce mode."""

from pathlib import Path

import yaml

from tests.support.checks.config import METAL
from tests.support.cli.fixtures import ROOT
from tests.support.verify.trees import CLUSTER, KUSTOMIZED, committed, newer, written
from workflows import template
from workflows.gitops.range_analysis import RangeAnalysis, analyze_git_range
from workflows.manifests.admission.objects import POLICY_FILE, build_gate_files
from workflows.plan.document import Commits, of_files
from workflows.site import load

SITE = load(ROOT / "tests/support/defaults/rollout.yaml")
GATED = f"{CLUSTER}---\n{yaml.safe_dump_all(build_gate_files(SITE)[POLICY_FILE])}"


def change(folder: Path, before: str, after: dict[str, str]) -> RangeAnalysis:
    committed(written(folder, KUSTOMIZED | {"lab/all.yaml": before}))
    return analyze_git_range(str(written(folder, after)), "HEAD")


def gated_commit(
    folder: Path, cluster: dict | None = None, pool: str = "workers", version: str = "v1.36.2", **settings: object
) -> RangeAnalysis:
    """Analyze a new version for one pool, or for all if `pool` is empty."""
    clusters = [{"name": "homelab", "infrastructure": METAL} | (cluster or {})]
    document = {"image": {"tag": "1"}, "enforce": True, "clusters": clusters} | settings
    (folder / "rollout.yaml").write_text(yaml.safe_dump(document))
    exported = yaml.safe_dump(template.build(load(folder / "rollout.yaml")))
    text = f"{GATED if document['enforce'] else CLUSTER}---\n{exported}"
    after = newer(pool, version, text) if pool else {"lab/all.yaml": text.replace("v1.36.1", version)}
    return change(folder / "tree", text, after)


def planned(folder: Path, cluster: dict | None = None, pool: str = "workers", **settings: object) -> Commits:
    return of_files(gated_commit(folder, cluster, pool, **settings))
