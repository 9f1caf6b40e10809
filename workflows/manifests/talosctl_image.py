"""Choose the talosctl image with which runs validate a Talos configuration. It must be new enough to know all keys."""

import re
from collections.abc import Iterable

from guards.shared.releases import TALOS_RELEASES
from guards.shared.versions import Version, scan_version
from workflows.site import Cluster, Image, Site
from workflows.site.sections.clusters import iter_pool_entries
from workflows.site.sections.pools import find_installer_image

TESTED_RELEASE = Version(1, 12, 6)
_INSTALLER = re.compile(r".*installer[^:@]*:(v[\d.]+)(?:@.*)?")
_RELEASE = re.compile(r"v?\d{1,4}(\.\d{1,4}){1,2}")


def talosctl_image(site: Site) -> Image | None:
    """Return the one image for all clusters. None if the precondition is off, or no gated cluster can use Talos."""
    configured = site.preconditions.talosctl
    clusters = [cluster for cluster in site.enforced if site.preconditions_of(cluster).talosctl]
    if not (configured and clusters):
        return None
    tag = configured.tag or max(map(_release_of_pools, clusters)).tag
    return Image(name=configured.name, tag=tag, digest=configured.digest)


def _release_of_pools(cluster: Cluster) -> Version:
    pools = [entry.pool for entry in iter_pool_entries(cluster)]
    installers = [_INSTALLER.fullmatch(find_installer_image(pool.strategic_patches)) for pool in pools]
    return newest_release(
        installed=[match[1] for match in installers if match], contracts=[pool.talos_version or "" for pool in pools]
    )


def newest_release(installed: Iterable[str], contracts: Iterable[str]) -> Version:
    """Return the newest Talos among the versions that a cluster installs and its values of `talosVersion`.

    If no installed version is known, assume the one that this project is tested with. `talosVersion` alone is
    unreliable, because it often stays unchanged through many upgrades.
    """
    releases = _parse_releases(installed) or [TESTED_RELEASE]
    return max(releases + _parse_releases(contracts))


def _parse_releases(versions: Iterable[str]) -> list[Version]:
    """Return those versions that are of a known minor release of Talos. Another may have no talosctl image."""
    found = [scan_version(version) for version in versions if _RELEASE.fullmatch(version)]
    releases = [version if version.has_patch else Version(*version, 0) for version in found]
    return [release for release in releases if release.minor in TALOS_RELEASES]
