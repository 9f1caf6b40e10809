"""The checks that the programs which parse a patch are new enough for it: the bootstrap provider, and Talos itself."""

import re
from collections.abc import Iterator

from guards.judge.findings import Finding, Level
from guards.judge.successor import Successor
from guards.judge.talos.checks import installer
from guards.judge.talos.releases import NEW_KEYS, NEW_KINDS, label
from guards.judge.talos.rendering import Patch, Rendering, is_generated
from guards.judge.talos.reporting import about, in_patch, on_metal
from guards.shared.located import Node
from guards.talos.versions import Minor, minor

_OFFICIAL_INSTALLER = re.compile(r".*(?:siderolabs/installer|installer[\w-]*/[0-9a-f]{64}):(v1\.\d+)\.\d.*")
_UNSEEN = "the version of the Talos bootstrap provider"


def too_new_for_the_provider(successor: Successor, rendering: Rendering) -> Iterator[Finding]:
    """The provider parses a pool's patches with the Talos that it is built on, and only for a new Machine."""
    config, provider = successor.talos, successor.provider_talos
    if config is None:
        return
    own = [each for each in rendering.patches if each.of is config and not each.is_implied]
    wanted = [(since, what, at, patch) for patch in own for since, what, at in needs(patch)]
    if provider:
        for since, what, at, patch in (each for each in wanted if each[0] > provider):
            text = (
                f"{what} needs Talos {label(since)}, but the bootstrap provider is built on {label(provider)}, so a "
                "new machine gets no configuration; upgrade the provider first, or remove it"
            )
            yield in_patch(patch, at, text)
    elif wanted:
        since, what, at, _ = max(wanted, key=lambda each: each[0])
        yield Finding(Level.NOT_CHECKED, config, at, f"{_UNSEEN}; for {what} it must be built on {label(since)}")
    elif rendering.contract is None and is_generated(config) and not config.spec.text("talosVersion"):
        yield Finding(Level.NOT_CHECKED, config, config.spec, f"{_UNSEEN}, which is the default of talosVersion")


def too_new_for_the_installer(successor: Successor, rendering: Rendering) -> Iterator[Finding]:
    """The Talos that is installed knows every document that the patches add."""
    image = installer(rendering) if rendering.exact else None
    tag = _OFFICIAL_INSTALLER.fullmatch(image.text()) if image else None
    if not (tag and (version := minor(tag[1]))):
        return
    generated = rendering.steps[0].before  # those are a matter of talosVersion, which has a rule of its own
    for (kind, name), document in rendering.documents.items():
        if (since := NEW_KINDS.get(kind, version)) > version and (kind, name) not in generated:
            text = f"{kind} needs Talos {label(since)}, but the installer is of {tag[1]}; upgrade it, or remove that"
            yield on_metal(successor, about(successor, rendering, document, text))


def needs(patch: Patch) -> Iterator[tuple[Minor, str, Node]]:
    """Yield each kind and key of the patch that is new in some Talos version, with that version."""
    for document in patch.documents:
        if (kind := document.text("kind")) in NEW_KINDS:
            yield NEW_KINDS[kind], kind, document
        for path, since in NEW_KEYS.items():
            if node := document.at(*path):
                yield since, ".".join(path), node
