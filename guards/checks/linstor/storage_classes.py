"""Parse a StorageClass as LINSTOR's CSI driver does."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field

from guards.kube.access import Kind
from guards.kube.fields import get_str, get_str_dict, require_str
from guards.kube.ports import Object

CSI_DRIVER = "linstor.csi.linbit.com"
STORAGE_CLASS = Kind("StorageClass", "storage.k8s.io", "storageclasses", ("v1",))
_VALID_COUNT = re.compile(r"[1-9][0-9]?")


@dataclass(frozen=True, slots=True)
class StorageClass:
    """The placement that a StorageClass asks for. `StorageClass()` stands for a class that is missing or unknown."""

    replica_count: int | None = None  # None if it is unknown
    uses_drbd: bool = True
    starts_with_one_replica: bool = False  # whatever the count is, as with `placementPolicy: Balanced`
    pool_names: tuple[str, ...] = ()
    properties: Mapping[str, str] = field(default_factory=dict)


def parse_storage_class(manifest: Object) -> tuple[str, StorageClass]:
    """Return the name of a StorageClass, and its parameters as LINSTOR's CSI driver would interpret them."""
    name = require_str(manifest, "metadata", "name")
    if get_str(manifest, "provisioner") != CSI_DRIVER:
        return name, StorageClass()

    parameters = {}
    properties = {}
    counts = set()
    for key, value in get_str_dict(manifest, "parameters").items():
        if key.startswith((f"property.{CSI_DRIVER}/", "DrbdOptions/")):
            properties[key.removeprefix(f"property.{CSI_DRIVER}/")] = value
            continue
        parameter = key.removeprefix(f"{CSI_DRIVER}/").lower()  # the driver needs no prefix, and ignores the case
        parameters[parameter] = value
        if parameter in ("placementcount", "autoplace"):
            counts.add(value or "1")

    layers = parameters.get("layerlist", "drbd").lower().split()
    return name, StorageClass(
        replica_count=_replica_count(counts, parameters),
        uses_drbd="drbd" in layers,
        starts_with_one_replica=parameters.get("placementpolicy", "").lower() == "balanced",
        pool_names=tuple(parameters.get("storagepool", "").split()),
        properties=properties,
    )


def _replica_count(counts: set[str], parameters: Mapping[str, str]) -> int | None:
    """Return the number of replicas that a StorageClass asks for, or None if that is uncertain.

    `counts` holds the values of `placementCount` and its synonym `autoPlace`.
    """
    if "nodelist" in parameters or "clientlist" in parameters:  # manual placement ignores the count
        return None
    if not counts:  # the driver's default is one, but a named group may have been given its count by hand
        return None if "resourcegroup" in parameters else 1

    count, *other_counts = counts
    if other_counts or not _VALID_COUNT.fullmatch(count):  # if the synonyms disagree, the driver may use either
        return None
    return int(count)
