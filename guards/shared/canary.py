"""The run parameter `canary`: a JSON object that gives each pool's soak time and when to wait for approval.

The key `""` holds the defaults. In this example, the pool `gpu` soaks longer, and waits after its first machine:

    {"": {"soak": "5m"}, "workers/gpu": {"soak": "1h", "afterFirstMachine": true}}
"""

from collections.abc import Mapping
from datetime import timedelta
from typing import Annotated

from pydantic import BaseModel, BeforeValidator, ConfigDict, TypeAdapter
from pydantic.alias_generators import to_camel

from guards.shared.durations import parse_duration
from guards.shared.values import FrozenMap

_DEFAULTS_KEY = ""


class Canary(BaseModel):
    """The soak time and approval points of one pool, or the defaults of a Cluster."""

    model_config = ConfigDict(frozen=True, extra="forbid", alias_generator=to_camel, defer_build=True)

    soak: Annotated[timedelta, BeforeValidator(lambda value: parse_duration(str(value)))] = timedelta(0)
    after_first_machine: bool = False
    """Whether the run waits for approval after it has replaced the pool's first machine."""
    before_workers: bool = False
    """Whether the run waits for approval before it starts on the workers."""


CanaryByPool = Mapping[str, Canary]
"""The settings by pool key. The empty key has the defaults."""
_BY_POOL = TypeAdapter(dict[str, Canary], config={"defer_build": True})


def pool_key(scope: str, name: str) -> str:
    """Return the key of a pool's soak and approval settings: `workers/NAME` or `control-plane`."""
    return f"{scope}/{name}" if scope == "workers" else scope


def parse_canary(text: str) -> CanaryByPool:
    """Parse the `canary` parameter. Raise ValueError if it is invalid."""
    return FrozenMap(_BY_POOL.validate_json(text) if text else {})


def canary_settings_for(by_pool: CanaryByPool, scope: str = "", name: str = "") -> Canary:
    """Return a pool's settings, or the defaults if it has none or no pool is given."""
    return by_pool.get(pool_key(scope, name)) or by_pool.get(_DEFAULTS_KEY) or Canary.model_construct()
