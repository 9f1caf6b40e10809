"""The form in which Cluster API compares a v1beta2 KubeadmConfigSpec.

Two manifests can differ in their text and still be equal to the controller, which then replaces no machine. The Go
types drop most empty values, and the control plane ignores some fields. The functions here repeat those steps on
plain data.

Sources: PrepareKubeadmConfigsForDiff and ComputeDesiredKubeadmConfig in Cluster API 1.14.
"""

from itertools import product
from typing import Any

from guards.shared.versions import Version, parse_minor_version
from workflows.gitops.edits.values import (
    FieldPath,
    dict_at,
    format_field_path,
    list_at,
    normalize_duration,
    value_at,
    with_defaults,
    with_value,
)

KubeadmConfigSpec = dict[str, Any]

CLUSTER_CONFIG = "clusterConfiguration"
INIT_CONFIG = "initConfiguration"
JOIN_CONFIG = "joinConfiguration"
HEALTH_TIMEOUT_PATH = ("timeouts", "controlPlaneComponentHealthCheckSeconds")
_NOT_COMPARED = (
    (CLUSTER_CONFIG, "controlPlaneEndpoint"),
    (JOIN_CONFIG, "discovery"),
    (INIT_CONFIG, *HEALTH_TIMEOUT_PATH),
    (JOIN_CONFIG, *HEALTH_TIMEOUT_PATH),
)
_DEFAULT_PULL_POLICY = {"nodeRegistration": {"imagePullPolicy": "IfNotPresent"}}
_EARLIER_DEFAULTS = {"format": "cloud-config", INIT_CONFIG: _DEFAULT_PULL_POLICY, JOIN_CONFIG: _DEFAULT_PULL_POLICY}
"""The defaults that webhooks filled in before Cluster API 1.11. Adding or removing one replaces no machine."""
ARGUMENT_KEYS = ("extraArgs", "kubeletExtraArgs")

_HEALTH_IN_V1BETA1 = (CLUSTER_CONFIG, "apiServer", "timeoutForControlPlane")
_DISCOVERY_IN_V1BETA1 = (JOIN_CONFIG, "discovery", "timeout")
_NOT_IN_V1BETA2 = (
    *product((CLUSTER_CONFIG, INIT_CONFIG, JOIN_CONFIG), ("apiVersion", "kind")),
    *((CLUSTER_CONFIG, field) for field in ("networking", "kubernetesVersion", "clusterName")),
    ("useExperimentalRetryJoin",),
    _HEALTH_IN_V1BETA1,
    _DISCOVERY_IN_V1BETA1,
)
_FALSE_IS_ABSENT = {"readOnly", "append", "strict", "unsafeSkipCAVerification", "insecureSkipTLSVerify"}
"""The booleans that are not pointers in v1beta1."""


def normalize_config(config: Any) -> Any:
    """Return the configuration without the differences that its Go type, or Cluster API's comparison, does not keep."""
    return drop_empty_fields(with_defaults(dict_at(config), _EARLIER_DEFAULTS))


def drop_empty_fields(value: Any, name: str = "") -> Any:
    """Return the value without the empty fields that Go would omit. `name` is the value's key in its parent."""
    if isinstance(value, list):
        if name in ARGUMENT_KEYS:  # an argument keeps an empty value
            return list(value)
        return [drop_empty_fields(child) for child in value]
    if not isinstance(value, dict):
        return value
    fields = {key: drop_empty_fields(child, key) for key, child in value.items()}
    return {key: child for key, child in fields.items() if not _is_absent(key, child)}


def _is_absent(name: str, value: object) -> bool:
    """Return whether a field with this value means the same to Cluster API as a missing field."""
    if value == []:
        return name != "taints"  # without the field, kubeadm taints a control-plane Node
    if value == {}:
        return name != "valueFrom"  # this field is a pointer in Go, so empty differs from absent
    if value in (0, "0"):
        return name in ("bindPort", "divisor")  # in any other field, an explicit zero counts as a value
    return value in (None, "")


def comparable_machine_config(config: KubeadmConfigSpec, version: str, *, ran_init: bool) -> Any:
    """Return what the control plane compares for its first machine, which ran `kubeadm init`, or for any other."""
    for path in _NOT_COMPARED:
        config = with_value(config, path, None)
    unused_section = JOIN_CONFIG if ran_init else INIT_CONFIG
    return with_value(drop_in_place_fields(config, version), (unused_section,), None)


def drop_in_place_fields(config: KubeadmConfigSpec, version: str) -> Any:
    """Return the part of a control plane's configuration that only a new machine can get."""
    # For these Kubernetes versions, Cluster API turns this feature gate on unless the configuration sets it.
    minor_version = parse_minor_version(version)
    if minor_version and Version(1, 31) <= minor_version < Version(1, 36):
        config = with_defaults(config, {CLUSTER_CONFIG: {"featureGates": {"ControlPlaneKubeletLocalMode": True}}})
    # The control plane updates CoreDNS in the running cluster.
    return normalize_config(with_value(config, (CLUSTER_CONFIG, "dns"), None))


def find_changed_arguments(new: Any, old: Any, path: FieldPath) -> list[FieldPath]:
    """Turn the path of a difference in a list of arguments into one path for each changed argument.

    For example, `extraArgs[2].value` becomes `extraArgs.audit-log-path`, which also fits v1beta1, where arguments are a
    map. The result is empty if only their order differs. A path outside such a list is returned as the only item.
    """
    list_path = argument_list_path(path)
    if not list_path:
        return [path]

    arguments = _arguments_by_name(new, list_path)
    old_arguments = _arguments_by_name(old, list_path)
    if not arguments and not old_arguments:
        return [list_path]
    return [(*list_path, name) for name in arguments | old_arguments if arguments.get(name) != old_arguments.get(name)]


def _arguments_by_name(config: Any, path: FieldPath) -> dict[str, Any]:
    return {str(value_at(argument, "name")): argument for argument in list_at(config, *path)}


def argument_list_path(path: FieldPath) -> FieldPath:
    """Return the part of `path` up to a list of arguments such as `extraArgs`. Empty if it is in no such list."""
    for index, key in enumerate(path):
        if key in ARGUMENT_KEYS:
            return path[: index + 1]
    return ()


def describe_reordering(path: FieldPath, old_version: str) -> str:
    remedy = "sort them by name, as v1beta1 did" if old_version == "v1beta1" else "restore it"
    return f"{format_field_path(argument_list_path(path))} differ only in their order; {remedy}"


def convert_init_to_join(config: KubeadmConfigSpec, desired: KubeadmConfigSpec) -> Any:
    """Return the first machine's configuration with its init settings rewritten as join settings.

    Cluster API keeps that machine if the result matches the `desired` configuration.
    """
    shared_keys = ("timeouts", "patches", "skipPhases", "nodeRegistration")
    join = {key: value_at(config, INIT_CONFIG, key) for key in shared_keys}
    join["controlPlane"] = {"localAPIEndpoint": value_at(config, INIT_CONFIG, "localAPIEndpoint")}
    join["caCertPath"] = value_at(desired, JOIN_CONFIG, "caCertPath")  # the init settings have no such field
    return with_value(config, (JOIN_CONFIG,), join)


def from_v1beta1(config: Any, stored: Any) -> Any:
    """Convert a v1beta1 configuration to v1beta2, as the conversion webhook does.

    Maps of arguments become sorted lists, durations become seconds, and obsolete fields are dropped. Two timeouts move:
    for example, `discovery.timeout: 5m` becomes `timeouts.tlsBootstrapSeconds: 300`.

    `stored` is the configuration that it replaces. v1beta1 has no `timeouts`, so the conversion keeps the stored ones.
    """
    converted = _convert_fields(config)
    for part in (INIT_CONFIG, JOIN_CONFIG):
        converted = with_value(converted, (part, "timeouts"), value_at(stored, part, "timeouts"))

    converted = _with_moved_timeouts(converted, config)
    for path in _NOT_IN_V1BETA2:
        converted = with_value(converted, path, None)
    return converted


def _with_moved_timeouts(converted: Any, config: Any) -> Any:
    """Copy the two timeouts of the v1beta1 `config` to their places under `timeouts`."""
    health_timeout = normalize_duration(value_at(config, *_HEALTH_IN_V1BETA1))
    discovery_timeout = normalize_duration(value_at(config, *_DISCOVERY_IN_V1BETA1))
    if health_timeout is not None:
        converted = with_value(converted, (INIT_CONFIG, *HEALTH_TIMEOUT_PATH), health_timeout)
    if discovery_timeout is not None:
        converted = with_value(converted, (JOIN_CONFIG, "timeouts", "tlsBootstrapSeconds"), discovery_timeout)
    if health_timeout is not None or discovery_timeout is not None:
        converted = with_value(converted, (JOIN_CONFIG, *HEALTH_TIMEOUT_PATH), health_timeout)
    return converted


def _convert_fields(value: Any, name: str = "") -> Any:
    """Recursively convert the v1beta1 fields whose shape differs in v1beta2. `name` is the value's key.

    For example, `extraArgs: {v: "2"}` becomes `[{name: v, value: "2"}]`, and `ttl: 1m` becomes `ttlSeconds: 60`.
    """
    if isinstance(value, list):
        return [_convert_fields(item) for item in value]
    if not isinstance(value, dict):
        return value
    if name in ARGUMENT_KEYS:
        return [{"name": key, "value": value[key]} for key in sorted(value) if value[key] is not None]

    fields = {}
    for key, child in value.items():
        is_absent = key in _FALSE_IS_ABSENT and not child
        if not is_absent:
            fields[key] = _convert_fields(child, key)
    if "ttl" in fields:
        fields["ttlSeconds"] = normalize_duration(fields.pop("ttl"))
    return fields
