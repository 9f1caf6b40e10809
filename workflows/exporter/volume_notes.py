"""The warnings of `export` about entries of `volumes` that contradict what is known of their driver.

`data: external` tells runs that a driver's data survives the wipe of a machine. For a driver that keeps its data on
the machines' own disks, such as Longhorn's, that is probably a mistake which could lose data.
"""

from collections.abc import Iterator

from guards.shared.volumes import Data
from guards.storage.unguarded.drivers import CephLocations, identify_backend
from guards.storage.volumes import VolumeSource
from workflows.site import Site
from workflows.site.volume_levels import volume_declarations


def external_volume_warnings(site: Site) -> Iterator[str]:
    """Yield a warning for each driver that is declared external, but usually stores its data on the machines.

    That is not an error, because a machine's disks can themselves be on a storage network.
    """
    drivers = set()
    for cluster in site.enforced:
        for declaration in volume_declarations(site, cluster):
            if declaration.data is not Data.EXTERNAL:
                continue
            if declaration.driver and _stores_data_on_machines(declaration.driver):
                drivers.add(declaration.driver)

    for driver in sorted(drivers):
        yield (
            f"warning: volumes calls the driver {driver} external, but it usually keeps its data on the machines. "
            "Runs do not wait for that data. Next: use a `storage` entry or a check instead (docs/storage.md)"
        )


def _stores_data_on_machines(driver: str) -> bool:
    """Judge a driver by its name alone, because `export` cannot read the cluster."""
    backend = identify_backend(VolumeSource(driver=driver), frozenset(), CephLocations())
    return not backend.can_be_external()
