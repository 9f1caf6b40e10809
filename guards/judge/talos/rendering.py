"""Predict the Talos configuration of a pool's next machine, without running talosctl.

The bootstrap provider generates a configuration and applies the pool's patches. Sidero Metal then applies those of the
ServerClass and of the Server. A `RenderedConfig` imitates this. It keeps the documents before and after each patch, so
that a faulty value can be traced to the patch that set it.

Sources: reconcileGenerate and genConfigs of the bootstrap provider, and the metadata server of Sidero Metal.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace

from guards.judge.successor import NO_LOCATION, ConfigObject, Successor
from guards.judge.talos.generation import generated_documents, is_generated, resolve_talos_version
from guards.judge.talos.json6902 import UnpredictablePatch
from guards.judge.talos.merging import MAIN_DOCUMENT, Documents, apply_talos_patch
from guards.judge.talos.patch_sources import Patch, provider_patches, read_patches
from guards.shared.located import YamlNode
from guards.talos.versions import MinorVersion


@dataclass(frozen=True, slots=True, repr=False)
class PatchStep:
    """The documents of a configuration before and after one patch."""

    patch: Patch
    before: Documents
    after: Documents


@dataclass(frozen=True, slots=True, repr=False)
class RenderedConfig:
    """The known part of a machine's Talos configuration, with the history of its patches."""

    target_talos_version: MinorVersion | None
    """The Talos version that the configuration is generated for. None if it is not generated, or that is unknown."""
    documents: Documents
    """What the patches set, and the few generated values that rules depend on."""
    patch_steps: tuple[PatchStep, ...] = ()
    is_exact: bool = True
    """False if a patch could not be followed, so that `documents` may be wrong."""
    server: ConfigObject | None = None
    """The Server whose patches `render_per_server` has added."""

    @property
    def main_document(self) -> YamlNode:
        return self.documents.get(MAIN_DOCUMENT) or YamlNode({}, NO_LOCATION)

    @property
    def patches(self) -> list[Patch]:
        return [step.patch for step in self.patch_steps]

    def find_source_patch(self, node: YamlNode) -> Patch | None:
        """Return the patch that gave the configuration this value; None for a generated value."""
        for step in self.patch_steps:
            if _contains(step.after, node):
                return None if _contains(step.before, node) else step.patch
        return None

    def before_patch(self, index: int) -> "RenderedConfig":
        """Return the rendering before the patch at `index`."""
        return replace(self, documents=self.patch_steps[index].before, patch_steps=self.patch_steps[:index])

    def with_patches(self, patches: Iterator[Patch]) -> "RenderedConfig":
        """Return this rendering after further patches. A patch that cannot be applied makes the result inexact."""
        steps = list(self.patch_steps)
        documents = self.documents
        is_exact = self.is_exact

        for patch in patches:
            before = documents
            if patch.parse_error is not None:
                is_exact = False
            try:
                for document in patch.documents:
                    documents = apply_talos_patch(documents, document)
            except (UnpredictablePatch, RecursionError):
                is_exact = False
            steps.append(PatchStep(patch, before, documents))
        return replace(self, documents=documents, patch_steps=tuple(steps), is_exact=is_exact)


def render_config(successor: Successor) -> RenderedConfig:
    """Return the configuration, without the patches of any Server but `successor.assumed_server`."""
    return successor.cached(_render)


def render_per_server(successor: Successor) -> list[RenderedConfig]:
    """Return the configuration for each Server that is at hand."""
    return successor.cached(_render_on_servers)


def _render(successor: Successor) -> RenderedConfig:
    config = successor.talos_config
    talos_version = None
    if config and is_generated(config):
        talos_version = resolve_talos_version(successor, config)

    rendering = RenderedConfig(talos_version, generated_documents(talos_version))
    if config:
        rendering = rendering.with_patches(provider_patches(successor, config, talos_version))
    if successor.server_class:
        rendering = rendering.with_patches(read_patches(successor, successor.server_class))
    if successor.assumed_server:
        rendering = rendering.with_patches(read_patches(successor, successor.assumed_server))
    return rendering


def _render_on_servers(successor: Successor) -> list[RenderedConfig]:
    base = render_config(successor)
    renderings = []
    for server in successor.candidate_servers or ():
        rendering = base.with_patches(read_patches(successor, server))
        renderings.append(replace(rendering, server=server))
    return renderings


def _contains(documents: Documents, target: YamlNode) -> bool:
    """Return whether this very YamlNode, and not merely an equal value, is part of the documents."""
    pending = list(documents.values())
    while pending:
        node = pending.pop()
        if node is target:
            return True
        pending += node.entries().values()
        pending += node.items()
    return False
