"""The config keys `soak` and `approval`, and their conversion to the run parameter `canary`."""

import json
from datetime import timedelta
from typing import Annotated, Protocol

from pydantic import AfterValidator

from guards.shared.durations import parse_duration
from workflows.site.forms import Duration, Part


def _usable_soak(text: str) -> str:
    if parse_duration(text) > timedelta(days=7):
        raise ValueError(f"{text!r} is out of range, expected 0s to 168h")
    return text


Soak = Annotated[Duration, AfterValidator(_usable_soak)]


class PoolApproval(Part):
    after_first_machine: bool | None = None
    """Wait for a person's approval after the first machine of a pool has been replaced with the new spec."""


class Approval(PoolApproval):
    before_workers: bool | None = None
    """Wait for a person's approval before each run replaces its first worker."""


class Level(Protocol):
    """A config level that can set `soak` and `approval`: the top level, a cluster or a pool."""

    @property
    def soak(self) -> str | None: ...

    @property
    def approval(self) -> PoolApproval | None: ...


def canary_parameter(site: Level, cluster: Level, pools: dict[str, Level]) -> str:
    """Return a cluster's merged soak and approval settings as JSON, for the run parameter `canary`. Empty if none are
    set.

    `pools` is keyed by `control-plane` or `workers/NAME`.
    """
    shared = _given(site) | _given(cluster)
    settings = {"": shared} | {key: shared | own for key, pool in pools.items() if (own := _given(pool))}
    return json.dumps(settings, separators=(",", ":")) if any(settings.values()) else ""


def _given(level: Level) -> dict[str, str | bool]:
    stops = level.approval.model_dump(by_alias=True, exclude_none=True) if level.approval else {}
    return ({"soak": level.soak} if level.soak else {}) | stops
