"""What a `storage` entry expands to."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from importlib import import_module

from guards.shared.check_specs import Check
from guards.shared.hooks import Phase
from guards.shared.storage import Entry
from guards.shared.workload_access import Grant


@dataclass(frozen=True, slots=True)
class Step:
    """A storage step, which runs as a hook."""

    summary: str
    """What it does, in a few words for `plan`."""
    changes: bool = False
    """Whether it gets the kubeconfig that may change the storage system, besides the read-only one."""


@dataclass(frozen=True, slots=True)
class Profile:
    checks: tuple[Check, ...]
    steps: Mapping[Phase, Step] = field(default_factory=dict)
    waivers: tuple[str, ...] = ()
    """Waivers for the PodDisruptionBudgets that the system's operator lifts by itself."""
    reads: tuple[Grant, ...] = ()
    """What the read-only account needs, besides the objects of `checks`."""
    changes: tuple[Grant, ...] = ()
    """What the account of the steps that change something needs."""
    tested: str = ""
    """How far the system was tested, if not completely. Shown wherever it is offered."""


def profile_of(entry: Entry) -> Profile:
    found: Profile = import_module(f"guards.storage.{entry.kind}.profile").profile(entry)
    return found
