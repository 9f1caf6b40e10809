"""Reject hooks that conflict with each other in the config file.

All clusters share one WorkflowTemplate, with a single list of hooks for each phase. Within a phase, a name must
therefore mean the same hook everywhere, and no two pools may list hooks in opposite orders.
"""

from collections.abc import Iterator
from typing import NamedTuple

from guards.shared.hooks import Phase
from workflows.site.forms import KeyPath, raise_validation_errors
from workflows.site.hook_levels import (
    all_hook_sections,
    merge_phase_hooks,
)
from workflows.site.hooks import Hook
from workflows.site.keys import SiteKeys
from workflows.site.storage_expansion import cluster_storage_entries


class _Definition(NamedTuple):
    """A hook, and where the config file defines it."""

    path: KeyPath
    hook: Hook


def require_valid_hooks(site: SiteKeys) -> None:
    """Raise a ValidationError if the hooks in the config file conflict.

    They conflict if a name is listed twice or has two different definitions, or if clusters or pools list the hooks of
    one phase in contradictory orders.
    """
    raise_validation_errors([*_find_definition_conflicts(site), *_find_order_conflicts(site)])


def _find_definition_conflicts(site: SiteKeys) -> Iterator[tuple[KeyPath, str]]:
    """Yield the path of each conflicting hook, with its error message."""
    first_definitions: dict[tuple[Phase, str], _Definition] = {}
    storage_names: set[str] = set()
    for cluster in site.clusters:
        storage_names.update(entry.name for entry in cluster_storage_entries(site, cluster))

    for path, level in all_hook_sections(site):
        for phase, index, hook in level.each():
            hook_path = (*path, phase.value, index)
            original = first_definitions.setdefault((phase, hook.name), _Definition(hook_path, hook))
            earlier_names = [earlier.name for earlier in level.of(phase)[:index]]

            if hook.name in storage_names:
                yield hook_path, f"{hook.name} is the name of a step that `storage` adds; rename the hook"
            elif hook.after_storage and phase is not Phase.AFTER_MACHINE:
                yield hook_path, f"afterStorage is only for afterMachine hooks; remove it from {hook.name}"
            elif hook.name in earlier_names:
                yield hook_path, f"{hook.name} is listed more than once; give each {phase} hook its own name"
            elif dict(hook) != dict(original.hook):
                cause = f"{hook.name} is defined differently at {_format_path(original.path)}"
                yield hook_path, f"{cause}; hooks add up, so rename one of them"


def _find_order_conflicts(site: SiteKeys) -> Iterator[tuple[KeyPath, str]]:
    for phase in Phase:
        try:
            merge_phase_hooks(site, phase)
        except ValueError as error:
            yield (), str(error)


def _format_path(path: KeyPath) -> str:
    """Return a path in the form `clusters[0].hooks`."""
    segments = [f"[{key}]" if isinstance(key, int) else f".{key}" for key in path]
    return "".join(segments).removeprefix(".")
