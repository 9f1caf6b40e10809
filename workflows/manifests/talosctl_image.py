"""Choose the talosctl image with which runs validate a Talos configuration. It must be new enough to know all keys."""

import re
from collections.abc import Iterable

from guards.judge.talos.releases import KUBERNETES_RANGE_BY_TALOS
from workflows.site import Cluster, Image, Site
from workflows.site.sections.clusters import iter_pool_entries
from workflows.site.sections.pools import find_installer_image

Release = tuple[int, int, int]
TESTED_RELEASE: Release = (1, 12, 6)
_INSTALLER = re.compile(r".*installer[^:@]*:(v[\d.]+)(?:@.*)?")
_RELEASE = re.compile(r"v?(\d{1,4})\.(\d{1,4})(?:\.(\d{1,4}))?")


def talosctl_image(site: Site) -> Image | None:
    """Return the one image for all clusters. None if the precondition is off, or no gated cluster can use Talos."""
    configured = site.preconditions.talosctl
    clusters = [cluster for cluster in site.enforced if site.preconditions_of(cluster).talosctl]
    if not (configured and clusters):
        return None
    tag = configured.tag or format_image_tag(map(_release_of_pools, clusters))
    return Image(name=configured.name, tag=tag, digest=configured.digest)


def _release_of_pools(cluster: Cluster) -> Release:
    pools = [entry.pool for entry in iter_pool_entries(cluster)]
    installers = [_INSTALLER.fullmatch(find_installer_image(pool.strategic_patches)) for pool in pools]
    return newest_release(
        installed=[match[1] for match in installers if match], contracts=[pool.talos_version or "" for pool in pools]
    )


def newest_release(installed: Iterable[str], contracts: Iterable[str]) -> Release:
    """Return the newest Talos among the versions that a cluster installs and its values of `talosVersion`.

    If no installed version is known, assume the one that this project is tested with. `talosVersion` alone is
    unreliable, because it often stays unchanged through many upgrades.
    """
    releases = _parse_releases(installed) or [TESTED_RELEASE]
    return max(releases + _parse_releases(contracts))


def _parse_releases(versions: Iterable[str]) -> list[Release]:
    """Return those versions that are of a known minor release of Talos. Another may have no talosctl image."""
    matches = filter(None, map(_RELEASE.fullmatch, versions))
    releases = [(int(match[1]), int(match[2]), int(match[3] or 0)) for match in matches]
    return [release for release in releases if release[:2] in KUBERNETES_RANGE_BY_TALOS]


def format_image_tag(releases: Iterable[Release]) -> str:
    """Return the talosctl image tag, such as v1.12.6, for the newest of these Talos versions."""
    return "v{}.{}.{}".format(*max(releases))
