"""Report sources that `verify` cannot read, and builds that override a namespace or need a git-ignored file.

An object's *applier* is the Argo CD Application, Flux object or plain folder that applies it.
`applier.manifest` is that Application or Flux object, and None for a folder.
"""

from collections.abc import Iterator

from guards.core.wording import join_truncated
from guards.kube.access import CLUSTER
from guards.shared.cli_hints import cli_hint
from workflows.verify import shell
from workflows.verify.appliers.model import Applier, ExternalSource
from workflows.verify.findings import VerifyFinding, make_error, make_warning
from workflows.verify.objects import group_pairs
from workflows.verify.rules import topology
from workflows.verify.tree import Tree
from workflows.yamls.located import SourceLocation, YamlNode

UNSUPPORTED_APPLIER_KINDS = frozenset(
    {
        ("helm.cattle.io", "HelmChart"),
        ("fleet.cattle.io", "GitRepo"),
        ("fleet.cattle.io", "Bundle"),
        ("fluxcd.controlplane.io", "ResourceSet"),
    }
)
"""The (group, kind) of the k3s, Fleet and Flux operator resources that deploy manifests.

`verify` does not read the manifests that they deploy.
"""
TOOL_NAME = "capi-rollout"
"""The text that occurs in the name of every Kubernetes object that this tool installs, in particular its Roles."""


def check_forced_namespaces(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield an error for each `namespace:` that moves a checked object, or one of this tool, to another namespace."""
    relevant_overrides = []
    for applier in tree.checked_appliers:
        for build in applier.builds:
            for override in build.namespace_overrides:
                if override.manifest.is_checked_kind or TOOL_NAME in override.manifest.name:
                    relevant_overrides.append(override)

    overrides_by_place = group_pairs((override.namespace_node.place, override) for override in relevant_overrides)
    for overrides in overrides_by_place.values():
        unique_names = list(dict.fromkeys(str(override.manifest) for override in overrides))
        yield _namespace_finding(overrides[0].namespace_node, unique_names)


def _namespace_finding(namespace: YamlNode, names: list[str]) -> VerifyFinding:
    text = (
        f"`{namespace.value}` is forced on {join_truncated(names)}, must not be: "
        "permissions and references would point to another namespace; write metadata.namespace into each object instead"
    )
    return make_error("namespace", namespace.place.path, namespace.place, text)


def check_cluster_classes(tree: Tree) -> Iterator[VerifyFinding]:
    """Warn about each Cluster whose pools cannot be fully derived from its ClusterClass."""
    for applier, manifest in tree.checked_objects:
        if manifest.is_kind(CLUSTER) and (node := manifest.root.at("spec", "topology")):
            for reason in topology.explain_unverified(tree, applier, manifest):
                text = f"its control plane and MachineDeployments are made from a ClusterClass, and {reason}"
                command = cli_hint("plan", shell.name_or_placeholder(manifest.name, "CLUSTER"))
                yield make_warning("unread", manifest, node.place, text, next=command)


def check_external_sources(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield warnings about manifests that Argo CD or Flux applies from outside this repository.

    To avoid hundreds of warnings, they are grouped by kind: for example, one warning covers all HelmReleases.
    """
    unsupported = [
        ExternalSource(referrer=manifest, description="what it makes", node=manifest.root)
        for manifest in tree.raw_objects
        if (manifest.group, manifest.kind) in UNSUPPORTED_APPLIER_KINDS
    ]
    unread_sources = [*tree.external_sources, *unsupported]
    sources_by_kind = group_pairs((source.referrer.kind, source) for source in unread_sources)
    for kind, sources in sources_by_kind.items():
        first_source = sources[0]
        examples = join_truncated([f"{source.referrer.name}: {source.description}" for source in sources])
        text = f"{kind} applies what is not in this tree ({examples}), and verify does not read it"
        yield make_warning(
            "unread", first_source.referrer, first_source.node.place, text, next=first_source.next_command
        )


def check_git_ignored_files(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield an error for each build that needs a git-ignored file, because the build would fail in any other clone.

    Two kinds of file may be git-ignored: Helm charts, which are fetched, and the secret inputs of a build that a user
    applies by hand.
    """
    if not tree.is_trackable(tree.folder):
        return  # git ignores the whole folder

    for applier in tree.checked_appliers:
        for build in applier.builds:
            # A plain folder is applied by hand, so only the files of its objects must be in git.
            needed_paths = build.file_paths if applier.manifest else {manifest.file_path for manifest in build.objects}
            if ignored_paths := sorted(path for path in needed_paths if _is_missing_in_other_clones(tree, path)):
                yield _ignored_files_finding(tree, applier, build.folder, ignored_paths)


def _is_missing_in_other_clones(tree: Tree, path: str) -> bool:
    return not tree.is_trackable(path) and not tree.charts.find_chart_folder(path)


def _ignored_files_finding(tree: Tree, applier: Applier, folder: str, ignored_paths: list[str]) -> VerifyFinding:
    kustomization = tree.document_cache.read_kustomization(folder)
    place = kustomization.place if kustomization else SourceLocation(ignored_paths[0], 1)
    text = f"needs {join_truncated(ignored_paths)}, which git ignores, must be in git: no other clone can build it"
    command = f"git check-ignore -v {shell.quote_path(ignored_paths[0])}"
    return make_error("build", applier.display_name, place, text, next=command)
