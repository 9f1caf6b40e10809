"""Write the per-cluster settings as block-style YAML, for the steps' `siteValues` input. `guards.flags` parses it.

The document has one entry with the defaults, and one for each cluster that has settings of its own:

    default/homelab:
      enforce: "true"
      workerOrder: storage,gpu

The parameter `canary` holds the config keys `soak` and `approval` of each pool.
"""

import json
from collections.abc import Collection, Mapping
from functools import lru_cache
from typing import Any

from pydantic.alias_generators import to_camel

from guards.shared.site_values import ALL_POOLS_KEY, DEFAULTS_KEY
from workflows.manifests.block_yaml import Verbatim, format_block, format_scalar

_CANARY_COMMENT = "# canary holds the keys soak and approval of the config file.\n"


def format_settings(values: Mapping[str, Mapping[str, str]], same_soak: Collection[str] = ()) -> str:
    """Return the run parameters of all clusters as YAML.

    `values` maps each cluster's NAMESPACE/NAME to its parameters. The key "" holds the defaults. The clusters in
    `same_soak` use the global soak time, which is written once and shared through a YAML anchor.
    """
    document = {}
    for cluster, parameters in values.items():
        if not parameters and len(values) > 1:
            continue  # an empty entry is written only if the document would otherwise have none
        settings = {name: _parse_parameter(name, text) for name, text in parameters.items()}
        document[cluster or DEFAULTS_KEY] = settings

    _share_soak_time([settings for cluster, settings in document.items() if cluster in same_soak])

    text = "".join(f"{line}\n" for line in format_block(document))
    if any("canary" in settings for settings in document.values()):
        return _CANARY_COMMENT + text
    return text


def _share_soak_time(clusters: list[dict[str, Any]]) -> None:
    """Change `soak: 10m` to `soak: &soak 10m` in the first cluster's settings, and to `soak: *soak` in the others."""
    canary_settings = [settings["canary"][DEFAULTS_KEY] for settings in clusters if "canary" in settings]
    if len(canary_settings) > 1:
        first, *remaining = canary_settings
        first["soak"] = Verbatim(f"&soak {format_scalar(first['soak'])}")
        for canary in remaining:
            canary["soak"] = Verbatim("*soak")


def _parse_parameter(name: str, text: str) -> Any:
    """Return the list or mapping that a parameter's text encodes, so that it can be written as readable YAML.

    In the JSON of `canary` and `hooks`, the empty key stands for all pools. It is given a readable name here.
    """
    if name == "windows":
        return text.split("; ") if text else []
    if not text:
        return text
    if name == "canary":
        return _parse_canary(text)
    if name in ("checks", "storage", "volumes"):
        return json.loads(text, object_hook=_with_camel_case_keys)
    if name == "hooks":
        return {pool or ALL_POOLS_KEY: phases for pool, phases in json.loads(text).items()}
    return text


def _parse_canary(text: str) -> dict[str, Any]:
    """Return the soak and approval settings by pool. A pool lists only the values that differ from the defaults."""
    pools = json.loads(text)
    defaults = pools.pop("")
    by_pool = {DEFAULTS_KEY: defaults}
    for pool, settings in pools.items():
        by_pool[pool] = {key: value for key, value in settings.items() if defaults.get(key) != value}
    return by_pool


_to_camel_case = lru_cache(64)(to_camel)


def _with_camel_case_keys(mapping: dict[str, Any]) -> dict[str, Any]:
    return {_to_camel_case(key): value for key, value in mapping.items()}
