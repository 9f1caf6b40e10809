"""Detect Talos patches that are valid alone but fail in combination or for a given talosVersion.

`talosctl` finds the remaining errors.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace

from workflows.talos.patches import TESTED, Fault, minor
from workflows.yamls.located import Node

Path = tuple[str, ...]

GENERATED = {"HostnameConfig": (1, 12), "KubeletConfig": (1, 14)}
"""Kind -> the first talosVersion whose generated configuration has such a document."""
SUPERSEDED: dict[Path, str] = {
    ("machine", "network", "hostname"): "HostnameConfig",
    ("machine", "features", "stableHostname"): "HostnameConfig",
    ("machine", "kubelet"): "KubeletConfig",
    ("machine", "install"): "UnattendedInstallConfig",
}
"""Configuration fields that Talos rejects if a document of the mapped kind is also present."""
INSTALLER: Path = ("machine", "install", "image")
_RETIRED_INSTALLER = re.compile(r"ghcr\.io/siderolabs/installer:(v\d.*)")


@dataclass(frozen=True, slots=True)
class Configuration:
    """A machine configuration after some patches, reduced to what the checks need."""

    documents: Mapping[tuple[str, str], str]
    """The origin of each document other than the main one, by (kind, name)."""
    uncertain: frozenset[str] = frozenset()
    """Kinds that only a newer bootstrap provider generates."""
    fields: Mapping[Path, Node] = field(default_factory=dict)

    @classmethod
    def generated(cls, talos_version: str) -> "Configuration":
        """Return the configuration before any patch."""
        version = minor(talos_version) or TESTED
        origin = f"talosVersion {talos_version}" if talos_version else "the default talosVersion"
        return cls(
            {(kind, ""): f"generated for {origin}" for kind, since in GENERATED.items() if version >= since},
            frozenset(kind for kind, since in GENERATED.items() if since > TESTED),
        )

    def refuses(self, document: Node) -> Iterator[Fault]:
        """Yield a fault if this is a JSON6902 patch that cannot be applied now."""
        if document.items() and self.documents:
            (kind, _), origin = next(iter(self.documents.items()))
            yield (
                document,
                f"Talos refuses JSON6902 patches for a configuration of several documents, and this one has a {kind} "
                f"({origin}): new machines get no configuration. Write it as a mapping in strategicPatches",
            )

    def patched(self, document: Node) -> "Configuration":
        """Return the configuration after one document of a strategic merge patch."""
        if kind := document.text("kind"):
            key = kind, document.text("name")
            if document.text("$patch") == "delete":
                return replace(self, documents={each: origin for each, origin in self.documents.items() if each != key})
            documents = {key: "added by a patch", **self.documents}
            return replace(self, documents=documents, uncertain=self.uncertain - {kind})
        fields = dict(self.fields)
        for path in (*SUPERSEDED, INSTALLER):
            node, absent = document.nearest(*path)
            if node.text("$patch") == "delete" or (not absent and node.value is False):
                fields.pop(path, None)
            elif not absent and node.value not in (None, ""):
                fields[path] = node
        return replace(self, fields=fields)

    def errors(self) -> Iterator[Fault]:
        """Yield the faults that prevent a machine from starting. Call it after all patches are applied."""
        yield from self._conflicts(uncertain=False)
        image = self.fields.get(INSTALLER)
        tag = _RETIRED_INSTALLER.fullmatch(image.text()) if image else None
        if image and tag and (minor(tag[1]) or (0, 0)) >= (1, 14):
            yield image, f"{image.text()} is not published: from v1.14 on, use an installer of the Talos Image Factory"

    def warnings(self) -> Iterator[Fault]:
        """Yield the faults that prevent a machine from starting only under a newer bootstrap provider."""
        for node, text in self._conflicts(uncertain=True):
            yield node, f"with a bootstrap provider built on Talos 1.14 or newer, {text}"

    def _conflicts(self, *, uncertain: bool) -> Iterator[Fault]:
        for path, kind in SUPERSEDED.items():
            origin = self.documents.get((kind, ""))
            if origin and path in self.fields and (kind in self.uncertain) is uncertain:
                yield (
                    self.fields[path],
                    f"Talos refuses {'.'.join(path)} beside a {kind} ({origin}). "
                    f"Move the setting into that document, or remove the {kind} with `$patch: delete`",
                )
