"""The run parameter `canary`: a JSON object that gives each pool's soak time and when to wait for approval.

The key `""` holds the defaults. In this example, the pool `gpu` soaks longer, and waits after its first machine:

    {"": {"soak": "5m"}, "workers/gpu": {"soak": "1h", "afterFirstMachine": true}}
"""

from datetime import timedelta
from functools import cache
from typing import Annotated

from pydantic import BaseModel, BeforeValidator, ConfigDict, TypeAdapter
from pydantic.alias_generators import to_camel

from guards.shared.durations import parse_duration

_DEFAULTS_KEY = ""


class Canary(BaseModel):
    """The soak time and approval points of one pool, or the defaults of a Cluster."""

    model_config = ConfigDict(frozen=True, extra="forbid", alias_generator=to_camel, defer_build=True)

    soak: Annotated[timedelta, BeforeValidator(lambda value: parse_duration(str(value)))] = timedelta(0)
    after_first_machine: bool = False
    """Whether the run waits for approval after it has replaced the pool's first machine."""
    before_workers: bool = False
    """Whether the run waits for approval before it starts on the workers."""


def pool_key(scope: str, name: str) -> str:
    """Return the key of a pool's soak and approval settings: `workers/NAME` or `control-plane`."""
    return f"{scope}/{name}" if scope == "workers" else scope


@cache
def parse_canary(text: str) -> dict[str, Canary]:
    """Parse the `canary` parameter into settings by pool key. Raise ValueError if it is invalid."""
    return TypeAdapter(dict[str, Canary]).validate_json(text) if text else {}


def canary_settings_for(text: str, scope: str = "", name: str = "") -> Canary:
    """Return a pool's settings from the run parameter `text`, or the defaults if it has none or no pool is given."""
    by_pool = parse_canary(text)
    return by_pool.get(pool_key(scope, name)) or by_pool.get(_DEFAULTS_KEY) or Canary.model_construct()
