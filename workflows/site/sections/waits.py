"""The keys that make a run wait on purpose: `soak`, `approval` and `windows`.

The first two slow a rollout down, so that a bad change shows on the first machine. A pool's value overrides the
cluster's, which overrides the top level's. They become the run parameter `canary`, in which the empty key holds the
settings of all pools without their own:

    {"":{"soak":"10m"},"workers/gpu":{"soak":"1h","afterFirstMachine":true}}
"""

import json
from datetime import timedelta
from functools import cache
from typing import Annotated, Protocol
from zoneinfo import ZoneInfoNotFoundError, available_timezones

from pydantic import AfterValidator

from guards.shared.durations import parse_duration
from guards.shared.windows import parse_window, time_zone
from workflows.site.sections.forms import ConfigSection, Duration


def _validate_soak(text: str) -> str:
    if parse_duration(text) > timedelta(days=7):
        raise ValueError(f"{text!r} is out of range, expected 0s to 168h")
    return text


Soak = Annotated[Duration, AfterValidator(_validate_soak)]


class PoolApproval(ConfigSection):
    """The points in one pool at which a run waits for a person."""

    after_first_machine: bool | None = None
    """Wait for a person's approval after the first machine of a pool has been replaced with the new spec."""


class Approval(PoolApproval):
    """The points at which a run waits for a person."""

    before_workers: bool | None = None
    """Wait for a person's approval before each run replaces its first worker."""


class CanaryConfig(Protocol):
    """A config level that can set `soak` and `approval`: the top level, a cluster or a pool."""

    @property
    def soak(self) -> str | None: ...

    @property
    def approval(self) -> PoolApproval | None: ...


def encode_canary(site: CanaryConfig, cluster: CanaryConfig, pools: dict[str, CanaryConfig]) -> str:
    """Return a cluster's soak and approval settings as JSON, for the run parameter `canary`. Empty if it has none.

    `pools` is keyed by `control-plane` or `workers/NAME`.
    """
    cluster_settings = _explicit_settings(site) | _explicit_settings(cluster)
    settings = {"": cluster_settings}  # for the pools without their own
    for key, pool in pools.items():
        if overrides := _explicit_settings(pool):
            settings[key] = cluster_settings | overrides
    if not any(settings.values()):
        return ""
    return json.dumps(settings, separators=(",", ":"))


def _explicit_settings(level: CanaryConfig) -> dict[str, str | bool]:
    """Return the soak time and the approvals that one level sets itself."""
    settings: dict[str, str | bool] = {}
    if level.soak:
        settings["soak"] = level.soak
    if level.approval:
        settings.update(level.approval.model_dump(by_alias=True, exclude_none=True))
    return settings


def _normalize_window(text: str) -> str:
    """Validate a maintenance window, and return it with single spaces and its time zone in the correct case."""
    given_zone = parse_window(text).time_zone_name
    zone = _zones_by_lowercase_name().get(given_zone.lower(), given_zone)  # the pods' file system is case-sensitive
    if zone.lower() == "localtime":
        raise ValueError(f"{text!r}: {zone} is another time zone in a pod than here, expected one like Europe/Berlin")
    try:
        time_zone(zone)
    except ZoneInfoNotFoundError as error:
        raise ValueError(f"{text!r}: unknown time zone {zone}, expected one like Europe/Berlin") from error

    text = " ".join(text.split())
    if zone == given_zone:
        return text
    return f"{text.rpartition(' ')[0]} {zone}"


@cache
def _zones_by_lowercase_name() -> dict[str, str]:
    return {name.lower(): name for name in available_timezones()}


WindowText = Annotated[str, AfterValidator(_normalize_window)]
