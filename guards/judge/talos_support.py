"""The rules that check that the Talos of a pool's next machine supports its Kubernetes version.

The running Talos is the one that ends up on the disk, and the declared one is `talosVersion` in the TalosConfig. A
mismatch is only a warning if the Talos version is a guess, for example from the name of an image.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.successor import ConfigObject, Successor
from guards.judge.talos.generation import declared_talos_version, resolve_talos_version, talosctl_version
from guards.judge.talos.releases import TALOS_BY_PROVIDER_RELEASE, TESTED_TALOS, format_minor_version
from guards.judge.talos_images import image_tag, kubernetes_images
from guards.judge.talos_version_sources import (
    KUBERNETES_RANGE_BY_TALOS,
    TalosVersion,
    find_declared_talos,
    find_running_talos,
)
from guards.judge.versions import MAX_QUOTED_VERSION_CHARS, version_waiver_name
from guards.shared.located import YamlNode
from guards.talos.versions import MinorVersion, parse_minor_version


class _KubernetesVersion(NamedTuple):
    """A Kubernetes version that a new machine runs, and where it is set."""

    version: MinorVersion
    description: str
    config_object: ConfigObject
    yaml_node: YamlNode


def kubernetes_too_old(successor: Successor) -> Iterator[RuleFinding]:
    """Report a Kubernetes version that is older than the running or the declared Talos supports."""
    running = find_running_talos(successor)
    declared = find_declared_talos(successor)
    if running and declared and running.version < declared.version:
        # The machine runs an older Talos than declared, which may still support this Kubernetes.
        declared = replace(declared, is_certain=False)
    candidates = [talos for talos in (running, declared) if talos and talos.version in KUBERNETES_RANGE_BY_TALOS]
    candidates.sort(key=lambda talos: not talos.is_certain)  # only one is reported, so an error goes before a warning

    for kubernetes in _kubernetes_versions(successor):
        for talos in candidates:
            oldest, _ = KUBERNETES_RANGE_BY_TALOS[talos.version]
            if kubernetes.version < oldest:
                text = (
                    f"{kubernetes.description}, must be {format_minor_version(oldest)} or newer "
                    f"for {talos.description}; correct either in git"
                )
                yield _make_finding(successor, talos, kubernetes, text)
                break


def kubernetes_too_new(successor: Successor) -> Iterator[RuleFinding]:
    """Report a Kubernetes version that is newer than Talos supports.

    talosctl does not check this. The new machine does, but by then the old one has been wiped.
    """
    talos = find_running_talos(successor)
    declared = find_declared_talos(successor)
    if talos is None and declared:
        talos = replace(declared, is_certain=False)  # the machine may run a newer one
    if talos is None or talos.version not in KUBERNETES_RANGE_BY_TALOS:
        return

    _, newest = KUBERNETES_RANGE_BY_TALOS[talos.version]
    advice = "upgrade Talos too, in git"
    if not talos.is_certain:
        advice = "fine where the machines run a newer Talos than that"

    for kubernetes in _kubernetes_versions(successor):
        if kubernetes.version > newest:
            text = (
                f"{kubernetes.description}, at most {format_minor_version(newest)} is supported "
                f"by {talos.description}; {advice}"
            )
            yield _make_finding(successor, talos, kubernetes, text)


def unknown_talos(successor: Successor) -> Iterator[RuleFinding]:
    """Report as not checked each version of Talos or its bootstrap provider that the other rules' tables lack."""
    config = successor.talos_config
    if config is None:
        return

    subjects = []
    for release in sorted(successor.talos_provider_releases - TALOS_BY_PROVIDER_RELEASE.keys()):
        subjects.append(
            f"the Talos on which the bootstrap provider {release[:MAX_QUOTED_VERSION_CHARS]} is built, "
            "and whether the machines can read what it generates; read its release notes"
        )

    talos = find_running_talos(successor) or find_declared_talos(successor)
    if talos and talos.version not in KUBERNETES_RANGE_BY_TALOS:
        oldest, newest = min(KUBERNETES_RANGE_BY_TALOS), max(KUBERNETES_RANGE_BY_TALOS)
        subjects.append(
            f"which Kubernetes versions Talos {format_minor_version(talos.version)} supports; this release knows "
            f"Talos {format_minor_version(oldest)} to {format_minor_version(newest)}, so read its support matrix"
        )

    target = declared_talos_version(successor) or resolve_talos_version(successor, config)
    if target and target > max(TESTED_TALOS, talosctl_version(successor) or TESTED_TALOS):
        version = format_minor_version(target)
        subjects.append(
            f"the keys and generated documents of a configuration for Talos {version}; this release knows them up to "
            f"{format_minor_version(TESTED_TALOS)}, so validate it with talosctl {version}"
        )

    for subject in subjects:
        yield RuleFinding(RuleLevel.NOT_CHECKED, config, config.spec, subject)


def _kubernetes_versions(successor: Successor) -> Iterator[_KubernetesVersion]:
    """Yield the Kubernetes versions that Talos compares with its own: those in the tags of the component images."""
    images = kubernetes_images(successor)
    pinned = [image for image in images if image.is_explicit]
    all_pinned = bool(images) and len(pinned) == len(images)
    version = parse_minor_version(successor.version.text())
    if version and not all_pinned:
        yield _KubernetesVersion(
            version=version,
            description=f"version is {successor.version.text()[:MAX_QUOTED_VERSION_CHARS]}",
            config_object=successor.pool,
            yaml_node=successor.version,
        )
    for required in pinned:
        tag = image_tag(required.image)
        if version := parse_minor_version(tag):
            yield _KubernetesVersion(
                version=version,
                description=f"the {required.role} has the tag {tag}",
                config_object=required.config_object,
                yaml_node=required.yaml_node,
            )


def _make_finding(successor: Successor, talos: TalosVersion, kubernetes: _KubernetesVersion, text: str) -> RuleFinding:
    level = RuleLevel.ERROR if talos.is_certain else RuleLevel.WARNING
    waiver_name = version_waiver_name(successor)
    return RuleFinding(level, kubernetes.config_object, kubernetes.yaml_node, text, explicit_waiver_name=waiver_name)
