"""The code that hooks run: where its files are, how it becomes a `Hook`, and which phases use it."""

from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from guards.shared.hooks import Phase
from guards.shared.text import short_repr
from workflows.site.hook_levels import merge_phase_hooks
from workflows.site.hooks import Hook
from workflows.site.keys import SiteKeys


@dataclass(frozen=True)
class HookFiles:
    """The folder of the `python` hook files, and whether building the template may import them."""

    folder: Path = field(default=Path(), compare=False)
    importable: bool = True


def as_hook(code: Any) -> Hook:
    """Wrap a function or a Hera template in a Hook that takes its name. A Hook is returned unchanged."""
    if isinstance(code, Hook):
        return code
    name = getattr(code, "__name__", None) or getattr(code, "name", None)
    if not isinstance(name, str):
        raise ValueError(f"{short_repr(code)} has no name; pass Hook(name=..., python=...)")
    return Hook(name=name.replace("_", "-").strip("-").lower(), python=code)


def find_hook_phases(site: SiteKeys, hook: Hook) -> list[Phase]:
    """Return the phases that list a hook's function, container or template, under any name."""
    phases = []
    for phase in Phase:
        if any(_runs_same_code(other, hook) for other in merge_phase_hooks(site, phase)):
            phases.append(phase)
    return phases


def _runs_same_code(hook: Hook, other: Hook) -> bool:
    return (hook.python, hook.container, hook.template_ref) == (other.python, other.container, other.template_ref)
