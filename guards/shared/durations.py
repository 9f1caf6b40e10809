"""Parse and format durations in Go and Kubernetes syntax: `90s`, `5m`, `1h30m`, `1.5h`."""

import re
from datetime import timedelta

_SECONDS_PER_UNIT = {"h": 3600, "m": 60, "s": 1}
_NUMBER_AND_UNIT = re.compile(r"(\d+(?:\.\d+)?)(h|ms|m|s)")
_NUMBER = r"\d{1,6}(?:\.\d{1,9})?"
_PARAMETER_SYNTAX = re.compile(rf"({_NUMBER}h)?({_NUMBER}m)?({_NUMBER}s)?")


def parse_duration(text: str) -> timedelta:
    """Parse a duration parameter such as `1h30m`, `1.5h` or `0s`. The unit is required.

    If the text is invalid, raise a ValueError that shows the correct syntax.
    """
    if text.replace(".", "", 1).isdecimal():
        raise ValueError(f"{text!r} is not a duration with a unit: write {text}s, {text}m or {text}h")
    if not text or not _PARAMETER_SYNTAX.fullmatch(text):
        form = "h, m and s in this order, each with up to 6 digits"
        raise ValueError(f"{text!r} is not a duration in {form}: write for example 30s, 1.5h or 1h30m")

    duration = timedelta(seconds=parse_go_seconds(text))
    if duration.microseconds:
        raise ValueError(f"{text!r} is not a whole number of seconds: write {int(duration.total_seconds()) + 1}s")
    return duration


def parse_go_seconds(text: str) -> float:
    """Return the seconds in a Go duration such as `10m0s`, `1.5h`, `20ms` or `0`. Raise ValueError if it is invalid."""
    parts = _NUMBER_AND_UNIT.findall(text)
    is_fully_parsed = bool(parts) and "".join(number + unit for number, unit in parts) == text
    if text != "0" and not is_fully_parsed:
        raise ValueError(f"{text[:40]!r} is not a duration like 10m0s")
    return sum(float(number) * (0.001 if unit == "ms" else _SECONDS_PER_UNIT[unit]) for number, unit in parts)


def format_duration(value: timedelta) -> str:
    """Format a duration in whole seconds: `1h30m`, `45m`, `1h0m12s`, `0s`."""
    seconds = max(0, int(value.total_seconds()))
    parts: list[str] = []
    for unit, unit_seconds in _SECONDS_PER_UNIT.items():
        count, seconds = divmod(seconds, unit_seconds)
        is_between_units = bool(parts) and seconds > 0
        if count or is_between_units:  # `1h40s` is easily misread as `1h40m`
            parts.append(f"{count}{unit}")
    return "".join(parts) or "0s"
