"""The `verify` rules for the release of the Talos control-plane provider that the repository installs.

`rules.gate` reports a release that cannot be gated.
"""

from collections.abc import Iterator

from guards.kube.capi.control_planes.talos import TALOS
from workflows.gitops.appliers.model import Applier
from workflows.gitops.clusters.providers import (
    component_of,
    find_installed_provider,
    find_unknown_releases,
    list_talos_installations,
)
from workflows.gitops.findings import VerifyFinding, make_error, make_warning
from workflows.gitops.objects import Object
from workflows.gitops.tree import Tree


def check_known_releases(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield a warning for each object that installs a newer release than the known ones."""
    findings = (
        make_warning("unread", installer, installer.place("spec"), f"{answer}; read its release notes")
        for applier, manifest in _control_planes(tree)
        for installer, answer in find_unknown_releases(tree, applier, manifest)
    )
    yield from dict.fromkeys(findings)


def check_served_versions(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield an error for each control plane at an API version that the installed release does not serve."""
    for applier, manifest in _control_planes(tree):
        for provider in find_installed_provider(tree, applier):
            installations = list_talos_installations(tree, applier)
            explain = component_of(provider).explain_unserved
            reasons = [explain(each.version, manifest.version) if each.version else "" for each in installations]
            if all(reasons):
                installer, _, version = installations[0]
                text = f"{reasons[0]}, but {installer} installs {version}: the API server rejects the object"
                yield make_error("provider-version", manifest, manifest.place("apiVersion"), text)


def _control_planes(tree: Tree) -> Iterator[tuple[Applier, Object]]:
    for applier, manifest in tree.checked_objects:
        if manifest.is_kind(TALOS.kind) or manifest.is_kind(TALOS.template):
            yield applier, manifest
