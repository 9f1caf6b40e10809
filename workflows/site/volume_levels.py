"""Which lines of `volumes` apply to a cluster, and whether they fit the rest of the config file.

A line, or *declaration*, says what protects the volumes of one driver or StorageClass when a machine is wiped. For
example, `{driver: nfs, data: external}` says that the data is not on the machines. A line can instead name a health
check that fails until the data has all its copies.
"""

from guards.shared.text import did_you_mean
from guards.shared.volumes import VolumeDeclaration
from workflows.site.clusters import Cluster
from workflows.site.keys import SiteKeys


def volume_declarations(site: SiteKeys, cluster: Cluster) -> tuple[VolumeDeclaration, ...]:
    """Return a cluster's declarations: the top-level ones, replaced or extended by its own."""
    by_selector = {(entry.driver, entry.storage_class): entry.spec() for entry in (*site.volumes, *cluster.volumes)}
    return tuple(by_selector.values())


def require_valid_volumes(site: SiteKeys) -> None:
    """Raise ValueError for a declaration that could not protect its volumes.

    Runs read the declarations only if a precondition on volumes is enabled. A declaration's check must apply to the
    whole cluster, because a pool's check would not hold the machines of other pools.
    """
    for cluster in site.enforced:
        check_names = [check.name for check in (*site.checks, *cluster.checks)]
        for declaration in volume_declarations(site, cluster):
            if not site.preconditions.local_volumes:
                raise ValueError("volumes: runs read no volumes without preconditions.allVolumes: true; add that key")
            if declaration.check and declaration.check not in check_names:
                typo_hint = did_you_mean(declaration.check, check_names)
                advice = typo_hint or "; add it there, or move it there from its pool"
                raise ValueError(
                    f"cluster {cluster.name}: volumes names the check {declaration.check}, which is neither in the "
                    f"top-level checks nor in the cluster's{advice}"
                )
