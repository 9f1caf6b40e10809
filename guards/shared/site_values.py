"""Parse the parameter `siteValues`, which carries each cluster's settings from `rollout.yaml` to the pods.

One WorkflowTemplate serves all clusters, so their settings cannot be its defaults. They are passed as one YAML text:

    defaults:
      deadline: "48h"
    default/homelab:
      enforce: "true"
"""

import json
from functools import lru_cache
from typing import Any

from pydantic import TypeAdapter
from pydantic.alias_generators import to_snake

from guards.shared.check_specs import escape_substitutions

DEFAULTS_KEY = "defaults"  # at the top level, for all clusters; under `canary`, for all pools
ALL_POOLS_KEY = "all"  # under `hooks`, for the hooks that apply to every pool
_WILDCARD_KEY = ""  # what both become when parsed; no cluster or pool can have this name

_SITE_VALUES = TypeAdapter(dict[str, dict[str, str]])


@lru_cache(maxsize=4)
def read_site_values(text: str) -> dict[str, dict[str, str]]:
    """Parse the `siteValues` parameter, which carries the run parameters from the config file. Raises ValueError.

    Return each cluster's values under the key NAMESPACE/NAME, and the defaults for all clusters under "". `text` is the
    YAML that `export` writes.
    """
    import yaml  # slow to import

    from guards.shared.yaml_reading import SAFE_LOADER

    try:
        document = yaml.load(text, SAFE_LOADER)  # noqa: S506 - a SafeLoader
        by_cluster = {}
        for cluster, settings in document.items():
            key = _WILDCARD_KEY if cluster == DEFAULTS_KEY else cluster
            by_cluster[key] = {name: _to_parameter_text(name, value) for name, value in settings.items()}
        return _SITE_VALUES.validate_python(by_cluster, strict=True)
    except (yaml.YAMLError, AttributeError, TypeError, RecursionError) as error:
        # AttributeError and TypeError come from valid YAML of the wrong shape, such as a list of clusters.
        raise ValueError(str(error)) from error


def _to_parameter_text(name: str, value: object) -> object:
    """Convert a list or mapping, such as `checks`, to the text of that run parameter. Leave other values unchanged."""
    match name, value:
        case "windows", list():
            return "; ".join(value)
        case "canary", dict():
            return _encode_canary(value)
        case "hooks", dict():
            return _encode_hooks(value)
        case "storage" | "volumes", list():
            entries = [_with_snake_case_keys(entry) for entry in value]
            return _to_compact_json(entries)
        case "checks", list():  # the same text as `encode_checks`; Parameters validates it
            checks = [_with_snake_case_keys(check) for check in value]
            return escape_substitutions(json.dumps(checks))
    return value


def _encode_canary(canary: dict[str, Any]) -> str:
    """Return the run parameter `canary`, in which each pool's settings include the defaults."""
    defaults = canary.get(DEFAULTS_KEY, {})
    by_pool = {}
    for pool, settings in canary.items():
        key = _WILDCARD_KEY if pool == DEFAULTS_KEY else pool
        by_pool[key] = defaults | settings
    return _to_compact_json(by_pool)


def _encode_hooks(hooks: dict[str, Any]) -> str:
    by_pool = {}
    for pool, phases in hooks.items():
        key = _WILDCARD_KEY if pool == ALL_POOLS_KEY else pool
        by_pool[key] = phases
    return _to_compact_json(by_pool)


def _to_compact_json(value: object) -> str:
    return json.dumps(value, separators=(",", ":"))


def _with_snake_case_keys(entry: dict[str, Any]) -> dict[str, Any]:
    """Convert an entry's keys from camelCase to snake_case, including those in a check's nested `source`."""
    converted = {}
    for key, value in entry.items():
        if key == "source":
            value = _with_snake_case_keys(value)
        converted[to_snake(key)] = value
    return converted
