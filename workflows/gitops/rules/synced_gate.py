"""Report a cluster whose pools Argo CD or Flux syncs, while nothing in git syncs its gate to the same destination.

A commit could then replace all machines at once. A config file with `bundle` is exempt, because `install` applies its
gate, and so is a cluster in watch mode. The WorkflowTemplate is needed too, because only its runs grant permits.

The finding is only a warning if `verify` cannot tell: a source that it does not read may sync the gate, or the two
destinations differ only by a guess.
"""

import os
from collections.abc import Iterator
from typing import NamedTuple

from guards.core.wording.phrases import join_truncated
from guards.kube.access import CLUSTER, ROLLOUT_PERMIT, WORKFLOW_TEMPLATE_KIND
from guards.shared.naming import WORKFLOW_TEMPLATE, binding_name, permit_name, policy_name
from workflows.gitops.appliers.context import repo_urls
from workflows.gitops.appliers.model import Applier
from workflows.gitops.appliers.places import normalize_repo_url
from workflows.gitops.clusters.pairs import find_cluster_name
from workflows.gitops.findings import VerifyFinding, make_error, make_warning
from workflows.gitops.objects import Object, may_be_same_namespace
from workflows.gitops.repository.config_files import GATE_FOLDER, ClusterEntry
from workflows.gitops.tree import Tree
from workflows.holding.policy import POLICY
from workflows.manifests.admission import crd
from workflows.yamls.header import TEMPLATE_PATH


class _GatePart(NamedTuple):
    kind: str
    name: str
    namespace: str = ""


class _Installation(NamedTuple):
    """Objects that one exported folder installs."""

    title: str
    folder: str
    consequence: str  # if they are missing
    parts: tuple[_GatePart, ...]


_TEMPLATE = _Installation(
    title="the WorkflowTemplate",
    folder=str(TEMPLATE_PATH.parent),
    consequence="no run can permit a machine",
    parts=(_GatePart(WORKFLOW_TEMPLATE_KIND.name, WORKFLOW_TEMPLATE),),
)


def check_gate_is_synced(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield one finding for each cluster and destination, at the first applier of the cluster's pools."""
    for entry, appliers in _find_synced_clusters(tree).values():
        for applier in appliers.values():
            others = {destination for destination in appliers if destination != applier.destination_cluster_id}
            findings = _check_destination(tree, entry, applier, others, _describe_gate(entry))
            yield from list(findings) or _check_destination(tree, entry, applier, others, _TEMPLATE)


def _find_synced_clusters(tree: Tree) -> dict[str, tuple[ClusterEntry, dict[str, Applier]]]:
    """Return each cluster that needs its gate in git, with an applier of its pools for each destination."""
    clusters: dict[str, tuple[ClusterEntry, dict[str, Applier]]] = {}
    for applier, manifest in tree.applied_objects:
        if not (_is_sync(applier) and (manifest.is_pool or manifest.is_kind(CLUSTER))):
            continue
        entries = _find_entries(tree, applier, manifest)
        if entries and all(entry.is_enforced and not entry.is_setting_enabled("bundle") for entry in entries):
            _, appliers = clusters.setdefault(str(entries[0]), (entries[0], {}))
            appliers.setdefault(applier.destination_cluster_id, applier)
    return clusters


def _is_sync(applier: Applier) -> bool:
    return applier.is_deployed and applier.manifest is not None


def _find_entries(tree: Tree, applier: Applier, manifest: Object) -> list[ClusterEntry]:
    """Return the config entries of the object's cluster. Of several config files, one above the object is preferred."""
    namespace = manifest.namespace or applier.default_namespace
    same_name = tree.cluster_entries.get(find_cluster_name(tree, (applier, manifest)), [])
    entries = [entry for entry in same_name if may_be_same_namespace(entry.namespace, namespace)]
    above = [entry for entry in entries if not os.path.relpath(manifest.file_path, entry.folder).startswith("..")]
    return above or entries


def _check_destination(
    tree: Tree, entry: ClusterEntry, applier: Applier, other_destinations: set[str], needed: _Installation
) -> Iterator[VerifyFinding]:
    """Check that the applier's destination has `needed`. A copy at one of `other_destinations` serves its pools."""
    missing = []
    suspended = set()
    foreign_urls = set()
    is_certain = False
    for part in needed.parts:
        found = []
        for source in _find_sources(tree, part):
            if urls := _find_foreign_urls(tree, source, applier):
                foreign_urls |= urls
            else:
                found.append(source)
        sources = [source for source in found if applier.is_suspended or not source.is_suspended]
        if any(_is_sync(each) and each.destination_cluster_id == applier.destination_cluster_id for each in sources):
            continue
        missing.append(f"{part.kind} {part.name}")
        suspended |= {source.display_name for source in found if source.is_suspended}
        unused = [source for source in sources if source.destination_cluster_id not in other_destinations]
        is_certain = is_certain or not any(_may_reach_same_cluster(source, applier) for source in unused)
    if not missing or applier.manifest is None:
        return

    folder = os.path.normpath(f"{entry.folder}/{needed.folder}")
    text = (
        f"{applier.display_name} syncs its pools, but nothing in git syncs {needed.title} to the same destination, so "
        f"{needed.consequence}. Missing: {join_truncated(missing)}. Commit an Application or a Flux "
        f"Kustomization for {folder} (docs/gitops.md); or, if `install` applies the gate, set `bundle: true`"
    )
    if foreign_urls:
        text += f". The repoURL {join_truncated(sorted(foreign_urls))} is not that of the pools"
    if suspended:
        text += f". {join_truncated(sorted(suspended))} has `suspend: true`, and so syncs nothing"
    if not is_certain:
        text += ". Ignore this if a source that verify cannot follow syncs it, and `doctor` finds the gate"
    make_finding = make_error if is_certain else make_warning
    yield make_finding("gate", f"Cluster {entry}", applier.manifest.place("kind"), text)


def _find_foreign_urls(tree: Tree, source: Applier, applier: Applier) -> set[str]:
    """Return the source's repository URLs if it shares none with the applier of the pools.

    Without a git remote, each Application is read from this checkout, whichever repository it names.
    """
    urls, pool_urls = _named_urls(source), _named_urls(applier)
    is_placeholder = any("{{" in url for url in urls | pool_urls)
    if tree.has_known_url or is_placeholder or not pool_urls or urls & pool_urls:
        return set()
    return urls


def _named_urls(applier: Applier) -> set[str]:
    return {normalize_repo_url(url) for url in repo_urls(applier.manifest) if url} if applier.manifest else set()


def _describe_gate(entry: ClusterEntry) -> _Installation:
    parts = (
        _GatePart(POLICY.name, policy_name(entry.namespace)),
        _GatePart(f"{POLICY.name}Binding", binding_name(entry.namespace, entry.name)),
        _GatePart(ROLLOUT_PERMIT.name, permit_name(entry.name), entry.namespace),
        _GatePart("CustomResourceDefinition", crd.NAME),
    )
    return _Installation("its gate", GATE_FOLDER, "a commit may replace all machines at once", parts)


def _find_sources(tree: Tree, part: _GatePart) -> Iterator[Applier]:
    """Yield the deployed appliers of this object."""
    for applier, item in tree.find_by_name(part.name):
        if applier.is_deployed and item.kind == part.kind and may_be_same_namespace(item.namespace, part.namespace):
            yield applier


def _may_reach_same_cluster(source: Applier, applier: Applier) -> bool:
    if source.manifest is None:  # such a folder counts as deployed if an applier that was not read may refer to it
        return True
    destinations = {_named_destination(source), _named_destination(applier)}
    return len(destinations) == 1 or any("{{" in destination for destination in destinations)


def _named_destination(applier: Applier) -> str:
    """Return the destination as the manifests name it, without the guessed management cluster in front of it."""
    return applier.destination_cluster_id.removeprefix(f"{applier.root_folder} ").strip()
