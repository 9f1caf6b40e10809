"""The forms in which Cluster API stores and compares a KubeadmConfigSpec.

Two manifests can differ in their text and still be equal to the controller, which then replaces no machine. The API
server converts v1beta1 to v1beta2, where `extraArgs` is a sorted list instead of a map. The Go types drop most empty
values, and the control plane ignores some fields. The functions here repeat those steps on plain data.

Sources: PrepareKubeadmConfigsForDiff, ComputeDesiredKubeadmConfig and the conversion webhook in Cluster API 1.14.
"""

from itertools import product
from typing import Any

from guards.talos.versions import minor
from workflows.verify.edits.values import Path, at, dotted, entries, items, put, seconds, with_defaults

CLUSTER = "clusterConfiguration"
INIT = "initConfiguration"
JOIN = "joinConfiguration"
HEALTH_TIMEOUT = ("timeouts", "controlPlaneComponentHealthCheckSeconds")
_NOT_COMPARED = (
    (CLUSTER, "controlPlaneEndpoint"),
    (JOIN, "discovery"),
    (INIT, *HEALTH_TIMEOUT),
    (JOIN, *HEALTH_TIMEOUT),
)
_DEFAULT_PULL_POLICY = {"nodeRegistration": {"imagePullPolicy": "IfNotPresent"}}
_EARLIER_DEFAULTS = {"format": "cloud-config", INIT: _DEFAULT_PULL_POLICY, JOIN: _DEFAULT_PULL_POLICY}
"""What webhooks wrote before Cluster API 1.11. Writing them out, or dropping them, is no change."""

_HEALTH_IN_V1BETA1 = (CLUSTER, "apiServer", "timeoutForControlPlane")
_DISCOVERY_IN_V1BETA1 = (JOIN, "discovery", "timeout")
_NOT_IN_V1BETA2 = (
    *product((CLUSTER, INIT, JOIN), ("apiVersion", "kind")),
    *((CLUSTER, field) for field in ("networking", "kubernetesVersion", "clusterName")),
    ("useExperimentalRetryJoin",),
    _HEALTH_IN_V1BETA1,
    _DISCOVERY_IN_V1BETA1,
)
_FALSE_IS_ABSENT = {"readOnly", "append", "strict", "unsafeSkipCAVerification", "insecureSkipTLSVerify"}
"""The booleans that are not pointers in v1beta1."""
ARGUMENTS = ("extraArgs", "kubeletExtraArgs")


def from_v1beta1(config: Any, stored: Any) -> Any:
    """Convert a v1beta1 configuration to v1beta2.

    `stored` is the configuration that it replaces. v1beta1 has no `timeouts`, so the conversion keeps the stored ones.
    """
    converted = _convert_fields(config)
    for part in (INIT, JOIN):
        converted = put(converted, (part, "timeouts"), at(stored, part, "timeouts"))

    health_timeout = seconds(at(config, *_HEALTH_IN_V1BETA1))
    discovery_timeout = seconds(at(config, *_DISCOVERY_IN_V1BETA1))
    if health_timeout is not None:
        converted = put(converted, (INIT, *HEALTH_TIMEOUT), health_timeout)
    if discovery_timeout is not None:
        converted = put(converted, (JOIN, "timeouts", "tlsBootstrapSeconds"), discovery_timeout)
    if (health_timeout, discovery_timeout) != (None, None):
        converted = put(converted, (JOIN, *HEALTH_TIMEOUT), health_timeout)

    for path in _NOT_IN_V1BETA2:
        converted = put(converted, path, None)
    return converted


def _convert_fields(value: Any, name: str = "") -> Any:
    if isinstance(value, list):
        return [_convert_fields(item) for item in value]
    if not isinstance(value, dict):
        return value
    if name in ARGUMENTS:
        return [{"name": key, "value": value[key]} for key in sorted(value) if value[key] is not None]

    fields = {}
    for key, child in value.items():
        if child or key not in _FALSE_IS_ABSENT:
            fields[key] = _convert_fields(child, key)
    if "ttl" in fields:
        fields["ttlSeconds"] = seconds(fields.pop("ttl"))
    return fields


def typed(config: Any) -> Any:
    """Return the configuration without the differences that its Go type, or Cluster API's comparison, does not keep."""
    return without_empty(with_defaults(entries(config), _EARLIER_DEFAULTS))


def without_empty(value: Any, name: str = "") -> Any:
    """Return the value without the empty fields that Go would omit. `name` is the value's key in its parent."""
    if isinstance(value, list):
        return [child if name in ARGUMENTS else without_empty(child) for child in value]
    if not isinstance(value, dict):
        return value
    fields = {key: without_empty(child, key) for key, child in value.items()}
    return {key: child for key, child in fields.items() if not _is_absent(key, child)}


def _is_absent(name: str, value: Any) -> bool:
    if value == []:
        return name != "taints"  # without the field, kubeadm taints a control-plane Node
    if value == {}:
        return name != "valueFrom"  # a pointer in Kubernetes' own type
    return value in (None, "") or (name in ("bindPort", "divisor") and value in (0, "0"))


def of_a_machine(config: Any, version: str, *, first: bool) -> Any:
    """Return what the control plane compares for its first machine, which ran `kubeadm init`, or for any other."""
    for path in _NOT_COMPARED:
        config = put(config, path, None)
    return put(without_in_place(config, version), (JOIN if first else INIT,), None)


def without_in_place(config: Any, version: str) -> Any:
    """Return the part of a control plane's configuration that only a new machine can get."""
    # For these Kubernetes versions, Cluster API turns this feature gate on unless the configuration sets it.
    if (1, 31) <= (minor(version) or (0, 0)) < (1, 36):
        config = with_defaults(config, {CLUSTER: {"featureGates": {"ControlPlaneKubeletLocalMode": True}}})
    return typed(put(config, (CLUSTER, "dns"), None))


def by_name(new: Any, old: Any, path: Path) -> list[Path]:
    """Return the arguments behind a difference at `path`, or just that path if it is not in a list of arguments.

    The result is empty if only their order differs. An index would mean nothing to the author of a v1beta1 map.
    """
    list_path = arguments_at(path)
    if not list_path:
        return [path]

    arguments = {str(at(argument, "name")): argument for argument in items(new, *list_path)}
    old_arguments = {str(at(argument, "name")): argument for argument in items(old, *list_path)}
    if not arguments and not old_arguments:
        return [list_path]
    return [(*list_path, name) for name in arguments | old_arguments if arguments.get(name) != old_arguments.get(name)]


def arguments_at(path: Path) -> Path:
    """Return the part of `path` up to a list of arguments such as `extraArgs`. Empty if it is in no such list."""
    return next((path[: number + 1] for number, key in enumerate(path) if key in ARGUMENTS), ())


def about_the_order(path: Path, old_version: str) -> str:
    remedy = "sort them by name, as v1beta1 did" if old_version == "v1beta1" else "restore it"
    return f"{dotted(arguments_at(path))} differ only in their order; {remedy}"


def as_if_joined(config: Any, desired: Any) -> Any:
    """Return the first machine's configuration with its init settings rewritten as join settings.

    Cluster API keeps that machine if the result matches the `desired` configuration.
    """
    join = {key: at(config, INIT, key) for key in ("timeouts", "patches", "skipPhases", "nodeRegistration")}
    join["controlPlane"] = {"localAPIEndpoint": at(config, INIT, "localAPIEndpoint")}
    return put(config, (JOIN,), join | {"caCertPath": at(desired, JOIN, "caCertPath")})
