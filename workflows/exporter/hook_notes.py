"""The warnings that `export` prints about hooks: likely mistakes, which a working hook could also contain.

A mistake that is sure to fail the hook stops the export instead (`manifests.hook_template`). A hook's *values* are the
inputs that a run gives it, such as `machine`. The value `prepared` passes the result of a `beforeMachine` hook to an
`afterMachine` hook.

The checks read the hook's exported Argo template. If the hook is a Python function, that template has a generated
script around it, and `function` is the syntax tree of the user's part. For any other hook, `function` is None.
"""

import ast
import re
from collections.abc import Iterator

from guards.shared.hooks import Phase
from workflows.exporter.hook_account_notes import account_warnings
from workflows.exporter.hook_image_notes import missing_module_warnings, missing_program_warnings
from workflows.exporter.hook_status_notes import status_warnings
from workflows.exporter.hook_value_notes import empty_value_warnings, used_values
from workflows.manifests.hook_imports import (
    UNDEFINED_NAME_ADVICE,
    find_undefined_names,
    parse_script,
)
from workflows.manifests.hook_source import find_return_values
from workflows.manifests.hook_tags import tag_warnings
from workflows.manifests.metadata import Manifest
from workflows.site import Site
from workflows.site.hook_levels import merge_phase_hooks
from workflows.site.hooks import Hook
from workflows.site.prepared_input import pools_lacking_prepared_input

_MAY_PRINT = re.compile(r"print|stdout|subprocess|\bos\.|importlib")
"""Matches code that may write to standard output, itself or through a program or module that it runs."""


def collect_hook_warnings(site: Site, templates: dict[str, Manifest]) -> Iterator[str]:
    """Yield the warnings about the user's hooks. `templates` has the exported templates by name."""
    for phase in Phase:
        for hook in merge_phase_hooks(site, phase):
            source = f" ({hook.python})" if isinstance(hook.python, str) else ""
            unique_warnings = dict.fromkeys(_hook_warnings(site, phase, hook, templates))
            for warning in unique_warnings:
                yield f"warning: {phase} hook {hook.name}{source}: {warning}"


def _hook_warnings(site: Site, phase: Phase, hook: Hook, templates: dict[str, Manifest]) -> Iterator[str]:
    template = templates[phase.template_of(hook.name)]
    function = _find_user_function(template)

    yield from missing_module_warnings(site, hook, template)
    yield from missing_program_warnings(site, template)
    yield from empty_value_warnings(site, phase, hook, function)
    for name in find_undefined_names(template):
        yield f"it uses {name}, which is not defined. Next: {UNDEFINED_NAME_ADVICE}"
    yield from tag_warnings(hook, template)
    yield from account_warnings(site, hook, template)

    if phase is Phase.AFTER_MACHINE and "prepared" in used_values(hook, function):
        yield from _missing_result_warnings(site, hook, templates)
    if function:
        # Only a `beforeMachine` hook has its result passed on, and only to `afterMachine` hooks.
        is_result_read = phase is Phase.BEFORE_MACHINE and bool(merge_phase_hooks(site, Phase.AFTER_MACHINE))
        yield from status_warnings(function, is_result_read=is_result_read)


def _find_user_function(template: Manifest) -> ast.FunctionDef | None:
    """Return the user's function in a generated script, where it precedes `_run_hook`."""
    script = parse_script(template)
    if script is None:
        return None
    functions = [node for node in ast.walk(script) if isinstance(node, ast.FunctionDef)]
    if not any(function.name == "_run_hook" for function in functions):
        return None  # the user wrote the whole script
    return next((function for function in functions if function.name != "_run_hook"), None)


def _missing_result_warnings(site: Site, hook: Hook, templates: dict[str, Manifest]) -> Iterator[str]:
    """Warn if no `beforeMachine` hook has a result for a hook that uses `prepared`."""
    pools = [pool for pool, _ in pools_lacking_prepared_input(site, hook.name)]
    if pools:
        yield f"it uses prepared, which is always empty in {pools[0]}. Next: add a beforeMachine hook named {hook.name}"

    source = _find_preparing_hook(site, hook)
    if source is None:
        return

    template = templates[Phase.BEFORE_MACHINE.template_of(source)]
    if _has_no_result(template):
        yield f"it uses prepared, but the beforeMachine hook {source} has no result. Next: return one there"


def _find_preparing_hook(site: Site, after_hook: Hook) -> str | None:
    """Return the `beforeMachine` hook that supplies `prepared`: the one of the same name, or else the only one."""
    names = [hook.name for hook in merge_phase_hooks(site, Phase.BEFORE_MACHINE)]
    if after_hook.name in names:
        return after_hook.name
    if len(names) == 1:
        return names[0]
    return None


def _has_no_result(template: Manifest) -> bool:
    """Return whether a hook evidently declares no output, returns nothing and prints nothing."""
    if "outputs" in template:
        return False
    function = _find_user_function(template)
    if function is None or find_return_values(function):
        return False
    return not _MAY_PRINT.search(ast.unparse(function))
