"""Validation of single machine configuration patches."""

from collections.abc import Iterator

from guards.talos.versions import Minor as Minor
from guards.talos.versions import minor as minor
from workflows.yamls.hints import did_you_mean
from workflows.yamls.located import Node

TESTED: Minor = (1, 13)
"""The Talos minor version that the tested bootstrap provider is built on.

The list of valid config fields (FIELDS) is taken from this version.
"""

VERBS = ("add", "replace", "remove", "move", "copy", "test")
"""The operations of a JSON6902 patch."""

SECTIONS = ("version", "debug", "persist", "machine", "cluster")
"""The top-level keys of the main Talos configuration document. All other documents have apiVersion and kind."""
WHOLE = ("", "/", "/machine", "/cluster")
"""JSON pointers to the whole Talos configuration and its main sections. If a patch removes one, no machine can boot."""
EMPTIED = "removes the generated configuration, so no machine could boot"
FIELDS = {
    "machine": frozenset(
        {
            *("type", "token", "ca", "acceptedCAs", "certSANs", "controlPlane", "kubelet", "pods", "network", "disks"),
            *("install", "files", "env", "time", "sysctls", "sysfs", "registries", "systemDiskEncryption", "features"),
            *("udev", "logging", "kernel", "seccompProfiles", "baseRuntimeSpecOverrides", "nodeLabels"),
            *("nodeAnnotations", "nodeTaints"),
        }
    ),
    "cluster": frozenset(
        {
            *("id", "secret", "controlPlane", "clusterName", "network", "token", "aescbcEncryptionSecret"),
            *("secretboxEncryptionSecret", "ca", "acceptedCAs", "aggregatorCA", "serviceAccount", "apiServer"),
            *("controllerManager", "proxy", "scheduler", "discovery", "etcd", "coreDNS", "externalCloudProvider"),
            *("extraManifests", "extraManifestHeaders", "inlineManifests", "adminKubeconfig"),
            *("allowSchedulingOnMasters", "allowSchedulingOnControlPlanes"),
        }
    ),
}
"""The fields that Talos allows in the `machine` and `cluster` sections of its main config document.

Source: v1alpha1_types.go of Talos v1.13.9. A test compares this table with that file.
"""

Fault = tuple[Node, str]
"""A validation error: the YAML node, and a message with the actual and the expected value."""


def faults(document: Node, talos_version: str) -> Iterator[Fault]:
    """Yield the errors in one YAML document of a Talos config patch.

    The document is either a partial machine configuration or a list of JSON6902 operations.
    """
    if not isinstance(document.value, list):
        yield from _part(document, known=(minor(talos_version) or TESTED) <= TESTED)
    elif not document.value:
        yield document, "the patch is an empty list, expected operations"
    for operation in document.items():
        yield from operation_faults(operation)


def _part(document: Node, known: bool) -> Iterator[Fault]:
    """Yield the errors in a Talos strategic merge patch.

    `known` is true if this tool has the complete list of config fields (FIELDS) for the pool's Talos version. A field
    that is not on the list is then an error.
    """
    keys = document.entries()
    if not keys:
        seen = str(document.value)[:40]
        yield document, f"the strategic patch is {seen!r}, expected a mapping of {', '.join(SECTIONS)}"
    elif "kind" in keys or "apiVersion" in keys:
        if not document.text("apiVersion") or not document.text("kind"):
            yield document, "a Talos document needs both apiVersion and kind; this patch has only one"
    elif document.text("$patch"):
        yield document, f"$patch: {document.text('$patch')} of everything {EMPTIED}"
    else:
        for key, node in keys.items():
            if key not in SECTIONS:
                wanted = f"expected {', '.join(SECTIONS)}, or apiVersion and kind"
                yield node, f"{key} is not part of a Talos configuration, {wanted}"
            elif key in FIELDS:
                yield from _section(key, node, known)


def _section(name: str, section: Node, known: bool) -> Iterator[Fault]:
    if section.text("$patch"):
        yield section, f"$patch: {section.text('$patch')} of {name} {EMPTIED}"
    elif section.value is not None and not isinstance(section.value, dict):
        yield section, f"{name} is {str(section.value)[:40]!r}, expected a mapping"
    for key, node in section.entries().items() if known else ():
        if key not in FIELDS[name] and key != "$patch":
            yield node, f"{key} is not a field of {name}{did_you_mean(key, FIELDS[name])}"


def operation_faults(entry: Node) -> Iterator[Fault]:
    """Yield the faults in one JSON6902 operation."""
    verb, path = entry.text("op"), entry.text("path")
    if verb not in VERBS or "path" not in entry.entries():
        yield entry, f"op is {verb!r}, expected {', '.join(VERBS)}, with a path"
    elif not path.startswith("/") and path:
        yield entry, f"path is {path!r}, expected one that begins with /"
    elif verb in ("add", "replace") and "value" not in entry.entries():
        yield entry, f"{verb} {path} has no value"
    elif verb == "move" and entry.at("from") and entry.text("from") in WHOLE:
        yield entry, f"move of {entry.text('from') or 'everything'} {EMPTIED}"
    elif path in WHOLE and verb in ("add", "replace", "remove", "move"):
        yield entry, f"{verb} of {path or 'everything'} {EMPTIED}"
