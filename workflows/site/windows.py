"""Validation of the maintenance windows in the config file, such as `sat,sun 22:00 6h Europe/Berlin`."""

from functools import cache
from typing import Annotated
from zoneinfo import ZoneInfoNotFoundError, available_timezones

from pydantic import AfterValidator

from guards.shared.window_parsing import parse_window
from guards.shared.windows import time_zone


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
    return text if zone == given_zone else f"{text.rpartition(' ')[0]} {zone}"


@cache
def _zones_by_lowercase_name() -> dict[str, str]:
    return {name.lower(): name for name in available_timezones()}


WindowText = Annotated[str, AfterValidator(_normalize_window)]
