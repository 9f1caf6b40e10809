"""The warnings that `export` prints about hooks: likely mistakes, which a working hook could also contain.

A mistake that is sure to fail the hook stops the export instead (`manifests.hooks`). This module checks what a run
gives a hook: its ServiceAccount, and its *values*, such as `machine`. The value `prepared` passes the result of a
`beforeMachine` hook to an `afterMachine` hook. `hook_code_notes` checks what the code itself does.

The checks read the hook's exported Argo template. If the hook is a Python function, that template has a generated
script around it, and `function` is the syntax tree of the user's part. For any other hook, `function` is None.
"""

import ast
import re
from collections.abc import Iterator

from guards.shared.argo.hooks import HOOK_INPUTS, Phase
from guards.shared.naming import GUARDS_ACCOUNT
from workflows.exporter.hook_code_notes import missing_module_warnings, missing_program_warnings, status_warnings
from workflows.manifests.hooks.imports import UNDEFINED_NAME_ADVICE, find_undefined_names, parse_script
from workflows.manifests.hooks.program import find_return_values
from workflows.manifests.hooks.tags import tag_warnings
from workflows.manifests.hooks.values import format_phases_with_value, is_always_empty
from workflows.manifests.metadata import Manifest
from workflows.site import Site
from workflows.site.hook_levels import find_hook_phases, merge_phase_hooks, pools_lacking_prepared_input
from workflows.site.sections.hooks import HOOK_ACCOUNT, Hook

_MAY_PRINT = re.compile(r"print|stdout|subprocess|\bos\.|importlib")
"""Matches code that may write to standard output, itself or through a program or module that it runs."""

_EXPORT_ACCOUNT_ADVICE = "list guards under serviceAccounts"


def collect_hook_warnings(site: Site, templates: dict[str, Manifest]) -> Iterator[str]:
    """Yield the warnings about the user's hooks. `templates` has the exported templates by name."""
    for phase in Phase:
        for hook in merge_phase_hooks(site, phase):
            source = f" ({hook.python})" if isinstance(hook.python, str) else ""
            for warning in dict.fromkeys(_hook_warnings(site, phase, hook, templates)):
                yield f"warning: {phase} hook {hook.name}{source}: {warning}"


def _hook_warnings(site: Site, phase: Phase, hook: Hook, templates: dict[str, Manifest]) -> Iterator[str]:
    template = templates[phase.template_of(hook.name)]
    function = _find_user_function(template)

    yield from missing_module_warnings(site, hook, template)
    yield from missing_program_warnings(site, template)
    yield from _empty_value_warnings(site, phase, hook, function)
    for name in find_undefined_names(template):
        yield f"it uses {name}, which is not defined. Next: {UNDEFINED_NAME_ADVICE}"
    yield from tag_warnings(hook, template)
    yield from _account_warnings(site, hook, template)

    if phase is Phase.AFTER_MACHINE and "prepared" in _used_values(hook, function):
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
    if source is not None and _has_no_result(templates[Phase.BEFORE_MACHINE.template_of(source)]):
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


def _used_values(hook: Hook, function: ast.FunctionDef | None) -> list[str]:
    """Return the values that a hook reads: as parameters, from `**values`, or from a container's variables."""
    if function is None:
        text = hook.container.model_dump_json() if hook.container else ""
        return [name for name in HOOK_INPUTS if _mentions_value(text, name)]

    variables = {node.id for node in ast.walk(function) if isinstance(node, ast.Name)}
    parameters = {parameter.arg for parameter in function.args.args + function.args.kwonlyargs}
    used = variables & parameters
    if function.args.kwarg:
        lookup = rf"\b{function.args.kwarg.arg}(?:\[|\.get\()['\"](\w+)"  # values["name"] or values.get("name")
        used.update(re.findall(lookup, ast.unparse(function)))
    return [name for name in HOOK_INPUTS if name in used]


def _mentions_value(text: str, name: str) -> bool:
    """Return whether the text refers to a hook value, as `ROLLOUT_MACHINE` and `inputs.parameters.machine` do."""
    return bool(re.search(rf"ROLLOUT_{name.upper()}\b|inputs\.parameters\.{name}\b", text))


def _empty_value_warnings(site: Site, phase: Phase, hook: Hook, function: ast.FunctionDef | None) -> Iterator[str]:
    """Warn about a value that is always empty in the hook's phase, such as `successor` in `beforeMachine`.

    There is no warning if the parameter is optional, and the same code also runs in a phase that sets the value.
    """
    required = list(hook.inputs)
    if function:
        required += _parameters_without_default(function.args)
    for name in dict.fromkeys(required + _used_values(hook, function)):
        phases = [phase] if name in required else find_hook_phases(site, hook)
        if all(is_always_empty(name, candidate) for candidate in phases):
            advice = f"use it only in {format_phases_with_value(name)}"
            yield f"it uses {name}, which is always empty in {phase}. Next: {advice}"


def _parameters_without_default(signature: ast.arguments) -> Iterator[str]:
    first_default = len(signature.args) - len(signature.defaults)
    for parameter in signature.args[:first_default]:
        yield parameter.arg
    for parameter, default in zip(signature.kwonlyargs, signature.kw_defaults, strict=True):
        if default is None:
            yield parameter.arg


def _account_warnings(site: Site, hook: Hook, template: Manifest) -> Iterator[str]:
    """Yield a warning if the hook's ServiceAccount is not exported, or cannot serve `guards.Cluster.connect`.

    That call reads Machines, so it needs the account of `serviceAccounts: [guards]` instead of the default one.
    """
    if hook.account == GUARDS_ACCOUNT and "guards" not in site.service_accounts:
        yield f"it runs as {GUARDS_ACCOUNT}, which is not exported. Next: {_EXPORT_ACCOUNT_ADVICE}"

    program = parse_script(template)
    if program is None or not _connects_without_kubeconfig(program):
        return

    env_names = [variable["name"] for variable in template["script"].get("env", [])]
    if hook.workload_rules:
        yield (
            "it calls guards.Cluster.connect, which needs the management cluster, but workloadRules points KUBECONFIG "
            f"at the workload cluster. Next: move the call to a separate hook with serviceAccountName: {GUARDS_ACCOUNT}"
        )
    elif hook.account == HOOK_ACCOUNT and "KUBECONFIG" not in env_names:
        extra_advice = "" if "guards" in site.service_accounts else f", and {_EXPORT_ACCOUNT_ADVICE}"
        yield (
            f"it calls guards.Cluster.connect, but the ServiceAccount {HOOK_ACCOUNT} may not read Machines. "
            f"Next: give the hook serviceAccountName: {GUARDS_ACCOUNT}{extra_advice}"
        )


def _connects_without_kubeconfig(program: ast.Module) -> bool:
    """Return whether the program calls `Cluster.connect` in a way that relies on the pod's own credentials."""
    connect_names = {f"{name}.connect" for name in _cluster_class_aliases(program)}
    for node in ast.walk(program):
        if not isinstance(node, ast.Call) or ast.unparse(node.func) not in connect_names:
            continue
        if not any(keyword.arg in ("kubeconfig", "context") for keyword in node.keywords):
            return True
    return False


def _cluster_class_aliases(program: ast.Module) -> Iterator[str]:
    """Yield the names that the program's imports give to `guards.Cluster`."""
    yield "guards.Cluster"
    for node in ast.walk(program):
        if isinstance(node, ast.Import):
            for alias in node.names:
                if alias.name == "guards" and alias.asname:  # import guards as g
                    yield f"{alias.asname}.Cluster"
        elif isinstance(node, ast.ImportFrom) and node.module:
            package = node.module.partition(".")[0]
            for alias in node.names:
                if package == "guards" and alias.name in ("Cluster", "*"):  # from guards import Cluster
                    yield alias.asname or "Cluster"
