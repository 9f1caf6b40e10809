"""Reject config file keys that do not fit a cluster's control-plane provider."""

from guards.kube.access import TALOS_CONTROL_PLANE
from guards.kube.capi.control_planes.talos_community import TALOS_COMMUNITY
from workflows.site.clusters import Cluster, iter_pool_entries
from workflows.site.image_factory import sets_installer_image
from workflows.site.keys import SiteKeys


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
            "hosts.rebootFreed: no cluster in enforce mode has `machines: MetalMachine`; set enforce: true for a "
            "cluster on Sidero Metal, or remove the key"
        )
    _validate_shared_account(site)


def _validate_cluster_keys(site: SiteKeys, cluster: Cluster) -> None:
    adapter = site.adapter_of(cluster)
    subject = f"cluster {cluster.name}: controlPlaneProvider is {site.provider_of(cluster)}"
    is_talos = adapter is not None and adapter.kind.name == TALOS_CONTROL_PLANE.name
    if cluster.overlay and not is_talos:
        raise ValueError(f"{subject}, but only Talos manifests are generated; remove overlay")
    if cluster.control_plane_service_account and not site.service_account_of(cluster):
        raise ValueError(f"{subject}, whose gate needs no account; remove controlPlaneServiceAccount")
    if adapter and not adapter.remediable:
        max_remediations = int(cluster.parameters.get("maxRemediations", "0"))
        if max_remediations:
            raise ValueError(f"{subject}, but remediation needs Talos; remove maxRemediations")


def _validate_shared_account(site: SiteKeys) -> None:
    """Raise ValueError unless a top-level `controlPlaneServiceAccount` applies to exactly one provider.

    The account belongs to one controller, so the clusters that inherit it must all use that controller.
    """
    providers = set()
    for cluster in site.clusters:
        if site.service_account_of(cluster) and not cluster.control_plane_service_account:
            providers.add(site.provider_of(cluster))

    if site.control_plane_service_account and len(providers) != 1:
        names = " and ".join(sorted(providers)) or "no cluster"
        raise ValueError(f"controlPlaneServiceAccount applies to {names}; set it on the clusters that need it")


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
            if sets_installer_image(pool.strategic_patches):
                raise ValueError(
                    f"{subject} and a strategic patch both set machine.install.image, and only one can apply. "
                    "Remove the image from the patch; talosVersion selects the version of the factory's image"
                )
