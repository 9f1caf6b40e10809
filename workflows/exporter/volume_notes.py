"""The warnings of `export` about lines of `volumes` that contradict what is known of their driver."""

from collections.abc import Iterator

from guards.shared.volumes import Data
from guards.storage.unguarded.drivers import Cephs, backend_of
from guards.storage.volumes import Source
from workflows.site import Site
from workflows.site.volume_levels import declarations_of


def doubtful_volumes(site: Site) -> Iterator[str]:
    """Yield a warning for each driver that is declared external, but usually stores its data on the machines.

    That is not an error, because a machine's disks can themselves be on a storage network.
    """
    drivers = set()
    for cluster in site.enforced:
        for declaration in declarations_of(site, cluster):
            if declaration.data is Data.EXTERNAL and declaration.driver and _is_on_the_machines(declaration.driver):
                drivers.add(declaration.driver)
    for driver in sorted(drivers):
        yield (
            f"warning: volumes calls the driver {driver} external, but it usually keeps its data on the machines. "
            "Runs do not wait for that data. Next: use a `storage` entry or a check instead (docs/storage.md)"
        )


def _is_on_the_machines(driver: str) -> bool:
    return not backend_of(Source(driver=driver), frozenset(), Cephs()).can_be_external()
