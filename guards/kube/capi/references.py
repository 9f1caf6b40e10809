"""Parse object references from any Cluster API version into one form.

Cluster API treats two references as equal if their group, kind and name match.
"""

from guards.kube.fields import get_str
from guards.kube.ports import Object
from guards.shared.values import Reference


def parse_reference(item: Object, *path: str) -> Reference:
    """Parse a ContractVersionedObjectReference (`apiGroup`) or an ObjectReference (`apiVersion`)."""
    group, _, version = get_str(item, *path, "apiVersion").rpartition("/")
    return Reference(
        group=get_str(item, *path, "apiGroup") or group,
        kind=get_str(item, *path, "kind"),
        name=get_str(item, *path, "name"),
        api_version=version,
    )


def describe_mismatch(actual: Reference, desired: Reference) -> str:
    """Describe two differing references, as in `MetalMachineTemplate a, wanted MetalMachineTemplate b`.

    The API groups are included if nothing else differs.
    """
    if (actual.kind, actual.name) != (desired.kind, desired.name):
        return f"{actual}, wanted {desired}"
    return f"{actual.kind_and_group} {actual.name}, wanted {desired.kind_and_group} {desired.name}"
