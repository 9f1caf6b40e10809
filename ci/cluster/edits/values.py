"""Valid values for the fields of a CRD schema."""

from typing import Any

Schema = dict[str, Any]
Path = tuple[str | int, ...]

_PATCH = "machine:\n  sysctls:\n    vm.swappiness: '{}'\n"
SAMPLES: dict[str, tuple[Any, Any]] = {
    "advertiseAddress": ("127.0.0.2", "127.0.0.3"),
    "apiServerEndpoint": ("127.0.0.1:9", "127.0.0.2:9"),
    "bindPort": (7443, 8443),
    "caCertificateValidityPeriodDays": (3000, 3001),
    "certificateAuthorityData": ("b25l", "dHdv"),
    "certificateValidityPeriodDays": (300, 301),
    "configPatches.op": ("add", "replace"),
    "configPatches.path": ("/machine/env", "/machine/sysfs"),
    "configPatches.value": ({"one": "1", "two": "2"}, {"one": "2"}),
    "controlPlaneEndpoint": ("127.0.0.1:9", "127.0.0.2:9"),
    "divisor": ("1Mi", "1Gi"),
    "dns.imageTag": ("v1.11.1", "v1.11.3"),
    "effect": ("NoSchedule", "PreferNoSchedule"),
    "encryptionAlgorithm": ("RSA-2048", "RSA-4096"),  # in-memory machines cannot use other keys
    "generateType": ("controlplane", "worker"),
    "local.imageTag": ("3.6.4-0", "3.6.5-0"),
    "machineNaming.template": ("one-{{ .random }}", "two-{{ .random }}"),
    "machineNamingStrategy.template": ("one-{{ .random }}", "two-{{ .random }}"),
    "matchExpressions.operator": ("NotIn", "In"),
    "partitionType": ("Linux", "LVM"),
    "source": ("MachineName", "InfrastructureName"),
    "startupDuration": ("3s", "5s"),
    "startupJitter": ("0.1", "0.3"),
    "strategicPatches": (_PATCH.format(1), _PATCH.format(2)),
    "rolloutStrategy.type": ("RollingUpdate", "OnDelete"),
    "talosVersion": ("v1.11", "v1.10"),
    "token": ("abcdef.0123456789abcdef", "ghijkl.0123456789abcdef"),
    "version": ("v1.35.0", "v1.35.1"),
}
"""Two values for each field whose schema admits more than its controller does, by the end of the field's path."""
_DURATIONS = ("Timeout", "Period", "timeout", "timeoutForControlPlane", "ttl")
"""The endings of the names of v1beta1 fields that hold a Go duration."""

DEFAULTS: dict[str, tuple[Any, ...]] = {
    "bindPort": (6443,),
    "caCertPath": ("/etc/kubernetes/pki/ca.crt",),
    "certificatesDir": ("/etc/kubernetes/pki",),
    "clusterConfiguration.featureGates": ({"ControlPlaneKubeletLocalMode": True},),
    "configRef.apiVersion": ("bootstrap.cluster.x-k8s.io/v1beta2",),
    "infrastructureRef.apiVersion": ("infrastructure.cluster.x-k8s.io/v1beta2",),
    "infrastructureTemplate.apiVersion": ("infrastructure.cluster.x-k8s.io/v1beta1",),
    "dataDir": ("/var/lib/etcd",),
    "divisor": ("1",),
    "maxSurge": (1, "0%"),
    "maxUnavailable": ("34%",),
    "timeoutForControlPlane": ("4m0s",),
    "version": ("1.35.0",),
}
"""Documented defaults that no schema states, and other spellings of a value."""

_EMPTY: dict[str, Any] = {"string": "", "integer": 0, "boolean": False, "array": [], "object": {}}


def by_ending(table: dict[str, Any], path: Path) -> Any:
    """Return the table's entry for the last two names in the path, or for the last one. None if it has neither."""
    names = [each for each in path if isinstance(each, str)]
    return table.get(".".join(names[-2:]), table.get(names[-1]))


def is_duration(schema: Schema, path: Path) -> bool:
    return schema.get("type") == "string" and str(path[-1]).endswith(_DURATIONS)


def empty(schema: Schema) -> Any:
    return _EMPTY.get(schema.get("type", ""), 0 if "x-kubernetes-int-or-string" in schema else {})


def scalars(schema: Schema, path: Path) -> tuple[Any, ...]:
    """Return two or more valid values of a field that has no fields of its own, or all if there are few."""
    if found := by_ending(SAMPLES, path) or schema.get("enum"):
        return tuple(found)
    if is_duration(schema, path):
        return "1m30s", "2m0s"
    if schema.get("format") == "date-time":
        return "2001-01-01T00:00:00Z", "2099-01-01T00:00:00Z"
    if values := schema.get("additionalProperties"):
        one, two = scalars(values, (*path, "*"))
        return {"one": one, "two": two}, {"one": two, "two": two}
    least = max(schema.get("minimum", 1), 1)
    return {"string": ("one", "two"), "boolean": (True, False)}.get(schema.get("type", ""), (least, least + 1))


def smallest(schema: Schema, path: Path, variant: int = 0) -> Any:
    """Return a valid value with as few fields as possible. Different variants differ in every scalar."""
    if "items" in schema:
        return [smallest(schema["items"], (*path, 0), variant)]
    if fields := schema.get("properties"):
        names = [*schema.get("required", ()), *(["layout"] if "layout" in fields else [])] or list(fields)[:1]
        return {name: smallest(fields[name], (*path, name), variant) for name in names}
    values = scalars(schema, path)
    return values[variant % len(values)]
