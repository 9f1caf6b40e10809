"""A manifest's spec as the API server stores it: after the mutating webhook, the defaults and the conversion.

Controllers compare stored specs, not manifests. For example, a webhook turns `version: 1.33.1` into `v1.33.1`, so
adding the `v` in git changes nothing. Both versions of a manifest are brought into this form before they are compared.

The Talos providers compare Go values, not YAML. For example, adding `data: ''` changes nothing.
"""

import json
from typing import Any

from guards.kube.access import CLUSTER
from guards.shared.naming import CLUSTER_LABEL
from workflows.gitops.edits import kubeadm
from workflows.gitops.edits.kubeadm import from_v1beta1
from workflows.gitops.edits.schema import apply_schema_defaults, get_spec_schema
from workflows.gitops.edits.values import dict_at, value_at, with_defaults, with_value
from workflows.gitops.objects import Object

KUBEADM_CONFIG_PATHS = {
    "KubeadmControlPlane": ("kubeadmConfigSpec",),
    "KubeadmControlPlaneTemplate": ("template", "spec", "kubeadmConfigSpec"),
    "KubeadmConfigTemplate": ("template", "spec"),
}
"""Where in its spec each kind has a KubeadmConfigSpec."""
_VERSION_PATHS = {
    "KubeadmControlPlane": ("version",),
    "TalosControlPlane": ("version",),
    "MachineDeployment": ("template", "spec", "version"),
}
_ROLLING_UPDATE = {"type": "RollingUpdate"}
_DEFAULT_ROLLOUT = {"rollout": {"strategy": _ROLLING_UPDATE | {"rollingUpdate": {"maxSurge": 1}}}}
_TALOS_CONFIG_PATHS = {
    "TalosConfigTemplate": ("template", "spec"),
    "TalosControlPlaneTemplate": ("template", "spec", "controlPlaneConfig"),
}
_TALOS_TEMPLATE_DEFAULTS = {
    "rolloutStrategy": _DEFAULT_ROLLOUT["rollout"]["strategy"],
    "remediation": {"maxRetry": 3, "retryPeriodSeconds": 300, "minHealthyPeriodSeconds": 3600},
}
"""What the webhook fills in before it compares two TalosControlPlaneTemplates. `remediation` is the community's."""
_TEMPLATE_ROLLOUT_PATH = ("template", "spec", "rollout")
_LABELS = {CLUSTER_LABEL: "any"}  # the webhook adds it; its value here stands in for the cluster's name
_DEFAULT_SELECTOR = {"selector": {"matchLabels": _LABELS}, "template": {"metadata": {"labels": _LABELS}}}
_ADDED_BY_WEBHOOK: dict[tuple[str, str], dict[str, Any]] = {
    ("KubeadmControlPlane", "v1beta2"): _DEFAULT_ROLLOUT,
    ("MachineDeployment", "v1beta2"): _DEFAULT_ROLLOUT | _DEFAULT_SELECTOR,
    ("MachineDeployment", "v1beta1"): {"strategy": _ROLLING_UPDATE} | _DEFAULT_SELECTOR,
}
"""The fields that a webhook adds before the schema is checked."""


def is_cluster_api_object(manifest: Object) -> bool:
    """Return whether the object's API group is cluster.x-k8s.io or one of its subdomains."""
    return f".{manifest.group}".endswith(f".{CLUSTER.group}")


def defaulted_spec(manifest: Object) -> dict[str, Any]:
    """Return the spec after the schema's defaults and the mutating webhook, in the manifest's own API version."""
    schema = get_spec_schema(manifest.kind, manifest.version)
    webhook_adds_required = manifest.kind == "TalosControlPlane"
    spec = apply_schema_defaults(schema, dict_at(manifest.plain_data, "spec"), add_required=webhook_adds_required)
    spec = with_defaults(spec, _ADDED_BY_WEBHOOK.get((manifest.kind, manifest.version), {}))

    version_path = _VERSION_PATHS.get(manifest.kind)
    if version_path:
        version = value_at(spec, *version_path)
        if isinstance(version, str) and version[:1].isdecimal():
            spec = with_value(spec, version_path, f"v{version}")

    if manifest.kind == "KubeadmControlPlane" and manifest.control_plane_adapter:
        strategy_path = manifest.control_plane_adapter.strategy_path[1:]  # without the leading "spec"
        if dict_at(spec, *strategy_path):  # the webhook overwrites any other type
            spec = with_value(spec, (*strategy_path, "type"), "RollingUpdate")
    return dict_at(spec)


def stored_kubeadm_config(manifest: Object, old: Object | None = None) -> Any:
    """Return the object's KubeadmConfigSpec in v1beta2, when it is applied over `old`."""
    config = dict_at(defaulted_spec(manifest), *KUBEADM_CONFIG_PATHS[manifest.kind])
    if manifest.version != "v1beta1":
        return config
    old_config = stored_kubeadm_config(old) if old else None
    return from_v1beta1(config, old_config)


def comparable_spec(manifest: Object, old: Object | None = None) -> dict[str, Any]:
    """Return a template's spec in a normal form, so that two spellings of one configuration compare as equal.

    `old` is the earlier version of the template, over which `manifest` is applied.
    """
    spec = defaulted_spec(manifest)
    if manifest.kind in KUBEADM_CONFIG_PATHS:
        config = kubeadm.normalize_config(stored_kubeadm_config(manifest, old))
        spec = with_value(spec, KUBEADM_CONFIG_PATHS[manifest.kind], config)
    if manifest.kind == "KubeadmControlPlaneTemplate":
        spec = _with_template_rollout_defaults(spec, manifest.version, old)
    if manifest.kind == "TalosControlPlaneTemplate":
        spec = with_defaults(spec, {"template": {"spec": _TALOS_TEMPLATE_DEFAULTS}})
    if path := _TALOS_CONFIG_PATHS.get(manifest.kind):
        spec = with_value(spec, path, normalize_talos_config(value_at(spec, *path)))
    return spec


def _with_template_rollout_defaults(spec: dict[str, Any], version: str, old: Object | None) -> dict[str, Any]:
    if version == "v1beta1":
        # The conversion to v1beta2 adds the strategy type.
        spec = with_defaults(spec, {"template": {"spec": {"rolloutStrategy": _ROLLING_UPDATE}}})

    old_rollout = value_at(old.plain_data, "spec", *_TEMPLATE_ROLLOUT_PATH) if old else None
    if old_rollout == _DEFAULT_ROLLOUT["rollout"]:
        # Removing a `rollout` that only repeated the default does not count as an edit.
        spec = with_defaults(spec, {"template": {"spec": _DEFAULT_ROLLOUT}})
    return spec


def normalize_talos_config(config: Any) -> Any:
    """Return a TalosConfigSpec as its Go type keeps it. The providers tell an empty list from an absent one."""
    if isinstance(config, list):
        return [normalize_talos_config(child) for child in config]
    if not isinstance(config, dict):
        return config

    fields = {}
    for key, child in config.items():
        value = _normalize_patch_value(child) if key == "value" else normalize_talos_config(child)
        if value is None:
            continue
        is_pointer = key in ("value", "imageFactory")  # Go keeps an empty value behind a pointer
        if is_pointer or value not in ("", {}, False):
            fields[key] = value
    return fields


def _normalize_patch_value(value: object) -> str | None:
    """Return a patch's `value` as raw JSON. There a null field differs from an absent one, and 1.0 equals 1."""
    if value is None:
        return None
    normalized = json.loads(json.dumps(value), parse_float=_parse_number)
    return json.dumps(normalized, sort_keys=True)


def _parse_number(text: str) -> float:
    number = float(text)
    return int(number) if number.is_integer() else number
