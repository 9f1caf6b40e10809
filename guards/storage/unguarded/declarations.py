"""Find the declaration that applies to a volume, and decide what it allows. No I/O.

A declaration is a line in rollout.yaml that selects volumes by driver, by StorageClass or by both:

    volumes:
      - {driver: nfs, data: external}
      - {storageClass: scratch, data: disposable}
      - {driver: io.openebs.csi-mayastor, check: mayastor}
"""

from collections.abc import Mapping

from guards.shared.preconditions import is_waived
from guards.shared.volumes import Data, VolumeDeclaration
from guards.storage.unguarded.drivers import NFS_IN_CLUSTER, Replicas
from guards.storage.unguarded.model import BoundVolume
from guards.storage.unguarded.policy import VolumePolicy, VolumeSelector


def declaration_for(
    bound: BoundVolume, lines: Mapping[VolumeSelector, VolumeDeclaration], policy: VolumePolicy
) -> VolumeDeclaration | None:
    """Return the most specific line that selects the volume. None also if that line's check does not exist."""
    matching_lines = [lines[selector] for selector in _matching_selectors(bound) if selector in lines]
    if not matching_lines:
        return None
    line = matching_lines[0]
    if line.data or line.check in policy.cluster_check_names:
        return line
    return None


def deciding_selectors(bound: BoundVolume, lines: Mapping[VolumeSelector, VolumeDeclaration]) -> list[VolumeSelector]:
    """Return the selectors with which a line would apply to the volume, because no existing line is more specific."""
    selectors = []
    for selector in _matching_selectors(bound):
        selectors.append(selector)
        if selector in lines:
            break
    return selectors


def _matching_selectors(bound: BoundVolume) -> list[VolumeSelector]:
    """Return every selector that matches the volume, the most specific one first."""
    # A volume of `nfs.csi.k8s.io` matches both that name and its backend's name, `nfs`. If the cluster itself serves
    # the volume, it matches only NFS_IN_CLUSTER, so that a line about a file server does not cover it.
    source_driver = bound.volume.source.driver
    drivers = [bound.backend.driver]
    if bound.backend.driver not in (NFS_IN_CLUSTER, source_driver):
        drivers.insert(0, source_driver)

    storage_class = bound.volume.storage_class
    selectors = [VolumeSelector(driver, storage_class) for driver in drivers]
    selectors.append(VolumeSelector(storage_class=storage_class))
    selectors += [VolumeSelector(driver=driver) for driver in drivers]
    return selectors


def may_be_lost(bound: BoundVolume, policy: VolumePolicy) -> bool:
    """Return whether the config file declares a node-local volume disposable, or waives its loss."""
    declaration = declaration_for(bound, policy.declarations_by_selector, policy)
    if declaration and declaration.data:
        return declaration.data is Data.DISPOSABLE  # external data outlives the machine, whatever is waived
    return is_waived(policy.waivers, "local-volume", bound.key)


def releases_its_machine(bound: BoundVolume, declaration: VolumeDeclaration | None) -> bool:
    """Return whether this line of `volumes` allows the machine that has a node-local volume to be removed."""
    if declaration is None or is_unprotected_single_replica(bound, declaration):
        return False
    if declaration.check and bound.volume.is_retained:
        return False
    if declaration.data is Data.DISPOSABLE or declaration.storage_class is not None:
        return True
    # A storage system may pin a volume that has one replica. It is healthy until its machine is wiped, so a line about
    # the whole system does not cover that volume.
    return not bound.backend.is_known_to_replicate


def is_unprotected_single_replica(bound: BoundVolume, declaration: VolumeDeclaration | None) -> bool:
    """Return whether the volume may have a single replica, and only a check that cannot protect it.

    A check for a whole driver passes until the replica is wiped. A line for the volume's StorageClass is trusted,
    because with it the user states that the application keeps copies of its own. No application uses a retained volume.
    """
    if declaration is None or not declaration.check:
        return False
    has_one_replica = bound.replicas is not Replicas.SEVERAL or bound.backend.never_replicates
    return has_one_replica and (declaration.storage_class is None or bound.volume.is_retained)
