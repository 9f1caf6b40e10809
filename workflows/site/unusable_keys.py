"""Reject the keys that a cluster cannot use, because it is in watch mode or because of its control-plane provider."""

from collections.abc import Iterator

from pydantic import ValidationError
from pydantic.alias_generators import to_camel
from pydantic_core import InitErrorDetails

from guards.kube.access import TALOS_CONTROL_PLANE
from guards.kube.capi.control_planes.talos_community import TALOS_COMMUNITY
from workflows.site.keys import SiteKeys
from workflows.site.sections.clusters import Cluster, iter_pool_entries
from workflows.site.sections.forms import ConfigSection, KeyPath, make_validation_error
from workflows.site.sections.pools import find_installer_image

ENFORCE_ONLY_KEYS = ("soak", "approval", "storage", "volumes", "checks", "hooks", "max_concurrent_clusters")
"""The config file keys (in snake case) that watch mode rejects, at the top, cluster or pool level.

The safeguards, such as `protect`, are on by default, so `enforce: false` simply turns them off with the gate.
"""


def validate_enforce_only_keys(site: SiteKeys) -> None:
    """Raise a ValidationError that lists every key that watch mode cannot honor."""
    errors: list[InitErrorDetails] = []
    if not site.enforced:
        errors += _section_errors(site, path=(), subject="every cluster")

    watch_mode_clusters = {index: cluster for index, cluster in enumerate(site.clusters) if not site.enforces(cluster)}
    for index, cluster in watch_mode_clusters.items():
        subject = f"cluster {cluster.name}"
        errors += _section_errors(cluster, ("clusters", index), subject)
        for entry in iter_pool_entries(cluster):
            errors += _section_errors(entry.pool, ("clusters", index, *entry.key_path), subject)

    for index, cluster in watch_mode_clusters.items():
        if not cluster.trigger:  # without a gate, Cluster API would still roll out, and no run would watch
            path = ("clusters", index, "trigger")
            errors.append(_needs_enforce_error(path, cluster.trigger, subject=f"cluster {cluster.name}"))

    if errors:
        raise ValidationError.from_exception_data("Site", errors)


def _section_errors(section: ConfigSection, path: KeyPath, subject: str) -> Iterator[InitErrorDetails]:
    """Yield an error for each enforce-only key that a section sets. `subject` names what has `enforce: false`."""
    for key in ENFORCE_ONLY_KEYS:
        if value := getattr(section, key, None):  # not every level has every key
            yield _needs_enforce_error((*path, to_camel(key)), value, subject)


def _needs_enforce_error(path: KeyPath, value: object, subject: str) -> InitErrorDetails:
    text = f"{subject} has enforce: false, so no run can hold a machine; remove one of the keys (docs/watch-mode.md)"
    return make_validation_error(path, text, value)


def validate_provider_keys(site: SiteKeys) -> None:
    """Raise ValueError for a key that a cluster's control-plane provider cannot use."""
    for cluster in site.clusters:
        _validate_cluster_keys(site, cluster)

    adapters = [site.adapter_of(cluster) for cluster in site.clusters]
    can_remediate = any(adapter.remediable for adapter in adapters if adapter)
    if site.remediation.enabled and not can_remediate:
        raise ValueError("remediation.enabled: remediation needs Talos, which no cluster uses; remove the key")

    if site.hosts.reboot_freed and not any(map(site.reboots_hosts, site.clusters)):
        raise ValueError(
            "hosts.rebootFreed: no cluster has both `machines: MetalMachine` and a gate; remove the key, or remove "
            "enforce: false from a cluster on Sidero Metal"
        )


def _validate_cluster_keys(site: SiteKeys, cluster: Cluster) -> None:
    adapter = site.adapter_of(cluster)
    subject = f"cluster {cluster.name}: controlPlaneProvider is {site.provider_of(cluster)}"
    is_talos = adapter is not None and adapter.kind.name == TALOS_CONTROL_PLANE.name
    if cluster.overlay and not is_talos:
        raise ValueError(f"{subject}, but only Talos manifests are generated; remove overlay")
    if adapter and not adapter.remediable:
        max_remediations = int(cluster.parameters.get("maxRemediations", "0"))
        if max_remediations:
            raise ValueError(f"{subject}, but remediation needs Talos; remove maxRemediations")


def require_supported_image_factory(site: SiteKeys) -> None:
    """Raise ValueError if a pool's `imageFactory` cannot take effect."""
    for cluster in site.clusters:
        for entry in iter_pool_entries(cluster):
            pool = entry.pool
            if not (pool.image_factory and pool.image_factory.spec):
                continue  # unset, or turned off with `imageFactory: {}`

            subject = f"cluster {cluster.name}, pool {pool.name}: imageFactory"
            if site.adapter_of(cluster) is not TALOS_COMMUNITY:
                raise ValueError(
                    f"{subject} needs controlPlaneProvider: {TALOS_COMMUNITY.provider}, not "
                    f"{site.provider_of(cluster)}. Set that key if you run the community providers, or remove "
                    "imageFactory; `imageFactory: {}` in a pool overrides `defaults`"
                )
            if find_installer_image(pool.strategic_patches):
                raise ValueError(
                    f"{subject} and a strategic patch both set machine.install.image, and only one can apply. "
                    "Remove the image from the patch; talosVersion selects the version of the factory's image"
                )
