"""Convert a KubeadmConfigSpec from v1beta1 to v1beta2, as the conversion webhook of Cluster API 1.14 does.

Maps of arguments become sorted lists, durations become seconds, and obsolete fields are dropped. Two timeouts move:
for example, `discovery.timeout: 5m` becomes `timeouts.tlsBootstrapSeconds: 300`.
"""

from itertools import product
from typing import Any

from workflows.verify.edits.kubeadm import ARGUMENT_KEYS, CLUSTER_CONFIG, HEALTH_TIMEOUT_PATH, INIT_CONFIG, JOIN_CONFIG
from workflows.verify.edits.values import normalize_duration, value_at, with_value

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


def from_v1beta1(config: Any, stored: Any) -> Any:
    """Convert a v1beta1 configuration to v1beta2.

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
