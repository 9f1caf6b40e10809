"""The warnings that `export` prints about hooks: likely mistakes, which a working hook could also contain."""

import ast
import re
from collections.abc import Iterator
from textwrap import shorten

from guards.shared.hooks import VALUES, Phase
from workflows.exporter.hook_account_notes import account_warnings
from workflows.manifests import step_image
from workflows.manifests.hook_imports import DEFINE, OWN_IMAGE, Need, imports_of, program_of, undefined_names
from workflows.manifests.hook_source import returned
from workflows.manifests.hook_tags import tag_warnings
from workflows.manifests.hook_values import is_always_empty, phases_with
from workflows.manifests.metadata import Manifest
from workflows.site import Site
from workflows.site.hook_levels import in_order, phases_of, unprepared
from workflows.site.hooks import Hook

_PLAIN_PYTHON = re.compile(r"(docker\.io/)?(library/)?python([:@].*)?")
_PROGRAMS = re.compile(r"\s*(argo|aws|ceph|clusterctl|curl|etcdctl|flux|git|helm|jq|kubectl|ssh|talosctl|wget)(\s|$)")
"""Commands that start a program which hooks often want, and which the step image lacks."""
_STATUS_TYPE = re.compile(r"bool|int")
_STATUS_CALL = re.compile(r"bool|all|any|isinstance|(os\.)?system|(subprocess\.)?(call|run)|\w*(Error|Exception|Exit)")
_STATUS_WORD = re.compile(r"\s*(false|error|fail(ed|ure)?|abort(ed)?|unsafe|unhealthy|not (ok|ready|safe))\b", re.I)
_MAY_PRINT = re.compile(r"print|stdout|subprocess|\bos\.|importlib")
_STATUS_KEYS = ("ok", "success", "error", "failed")


def notes(site: Site, templates: dict[str, Manifest]) -> Iterator[str]:
    """Yield the warnings about the user's hooks. `templates` has the exported templates by name."""
    for phase in Phase:
        for hook in in_order(site, phase):
            template = templates[phase.template_of(hook.name)]
            function = _function(template)
            found = [*_modules(site, hook, template), *_programs(site, template), *_empty(site, phase, hook, function)]
            found += (f"it uses {name}, which is not defined. Next: {DEFINE}" for name in undefined_names(template))
            found += tag_warnings(hook, template)
            found += account_warnings(site, hook, template)
            if phase is Phase.AFTER_MACHINE and "prepared" in _used_values(hook, function):
                found += _unprepared(site, hook, templates)
            if function:
                is_read = phase is Phase.BEFORE_MACHINE and bool(in_order(site, Phase.AFTER_MACHINE))
                found += _statuses(function, is_read=is_read)
            where = f" ({hook.python})" if isinstance(hook.python, str) else ""
            yield from (f"warning: {phase} hook {hook.name}{where}: {text}" for text in dict.fromkeys(found))


def _function(template: Manifest) -> ast.FunctionDef | None:
    """Return the user's function in a generated program, where it precedes `_run_hook`."""
    program = program_of(template)
    found = [each for each in ast.walk(program) if isinstance(each, ast.FunctionDef)] if program else []
    own = [each for each in found if each.name != "_run_hook"]
    return own[0] if own and len(own) < len(found) else None


def _modules(site: Site, hook: Hook, template: Manifest) -> Iterator[str]:
    file = hook.python.rpartition(":")[0] if isinstance(hook.python, str) else "any.py"
    folder = (site.hook_files.folder / file).parent
    image = template.get("script", {}).get("image", "")
    for module in (each.module for each in imports_of(template) if each.need is not Need.OPTIONAL):
        top = module.partition(".")[0]
        if image == site.image.reference and top in step_image.OF_SOME_BUILDS:
            cause = "which only some builds of the step image have"
        elif image == site.image.reference:
            cause = "" if step_image.may_have(module) else "which the step image lacks"
        elif step_image.is_standard(module) or top in step_image.OF_SOME_BUILDS:
            cause = ""
        elif not top or (folder / f"{top}.py").exists() or any((folder / top).glob("*.py")):
            cause = "but no file beside the hook is exported"
        else:
            cause = f"which {image} may lack" if _PLAIN_PYTHON.fullmatch(image) else ""
        if cause:
            yield f"it imports {module}, {cause}. Next: {OWN_IMAGE}"


def _programs(site: Site, template: Manifest) -> Iterator[str]:
    program = program_of(template)
    if not program or template["script"].get("image") != site.image.reference:
        return
    for call in (each for each in ast.walk(program) if isinstance(each, ast.Call) and each.args):
        if re.fullmatch(r"run|call|check_call|check_output|[Pp]open|system", ast.unparse(call.func).rpartition(".")[2]):
            for command in _origins(call.args[0], program):
                first = command.elts[0] if isinstance(command, ast.List | ast.Tuple) and command.elts else command
                if found := _PROGRAMS.match(_leading_text(first)):
                    yield f"it runs {found[1]}, which the step image lacks. Next: {OWN_IMAGE}"


def _used_values(hook: Hook, function: ast.FunctionDef | None) -> list[str]:
    """Return the values that a hook reads: as parameters, from `**values`, or from a container's variables."""
    if function is None:
        text = hook.container.model_dump_json() if hook.container else ""
        return [name for name in VALUES if re.search(rf"ROLLOUT_{name.upper()}\b|inputs\.parameters\.{name}\b", text)]
    used = {each.id for each in ast.walk(function) if isinstance(each, ast.Name)}
    used &= {each.arg for each in (*function.args.args, *function.args.kwonlyargs)}
    if function.args.kwarg:
        used |= {*re.findall(rf"\b{function.args.kwarg.arg}(?:\[|\.get\()['\"](\w+)", ast.unparse(function))}
    return [name for name in VALUES if name in used]


def _empty(site: Site, phase: Phase, hook: Hook, function: ast.FunctionDef | None) -> Iterator[str]:
    """Warn about an empty value, unless it is optional and the same code gets it in another phase."""
    required = [*hook.inputs]
    if function:
        given = function.args
        required += [each.arg for each in given.args[: len(given.args) - len(given.defaults)]]
        required += [each.arg for each, default in zip(given.kwonlyargs, given.kw_defaults, strict=True) if not default]
    for name in dict.fromkeys((*required, *_used_values(hook, function))):
        if all(is_always_empty(name, each) for each in ([phase] if name in required else phases_of(site, hook))):
            yield f"it uses {name}, which is always empty in {phase}. Next: use it only in {phases_with(name)}"


def _unprepared(site: Site, hook: Hook, templates: dict[str, Manifest]) -> Iterator[str]:
    """Warn if no `beforeMachine` hook has a result for a hook that uses `prepared`."""
    before = [each.name for each in in_order(site, Phase.BEFORE_MACHINE)]
    for pool, _ in list(unprepared(site, hook.name))[:1]:
        yield f"it uses prepared, which is always empty in {pool}. Next: add a beforeMachine hook named {hook.name}"
    if source := hook.name if hook.name in before else before[0] if len(before) == 1 else "":
        template = templates[Phase.BEFORE_MACHINE.template_of(source)]
        function = None if "outputs" in template else _function(template)
        if function and not returned(function) and not _MAY_PRINT.search(ast.unparse(function)):
            yield f"it uses prepared, but the beforeMachine hook {source} has no result. Next: return one there"


def _statuses(function: ast.FunctionDef, *, is_read: bool) -> Iterator[str]:
    """Warn about a function that seems to report failure in a way that does not fail the hook.

    If no other hook can read its result, a value that is not clearly text has no other purpose.
    """
    declared = ast.unparse(function.returns) if function.returns else ""
    values = [origin for each in returned(function) for origin in _origins(each, function)]
    suspects = [each for each in values if _is_status(each)]
    if not suspects and not re.search(r"\bstr\b", declared):
        suspects = [each for each in values if not (is_read or _is_text(each))]
    seen = f"`{shorten(ast.unparse(suspects[0]), 60)}`" if suspects else ""
    if seen := declared if values and _STATUS_TYPE.fullmatch(declared.removesuffix(" | None")) else seen:
        yield (
            f"it returns {seen}, but a hook that returns succeeds, even with False. "
            "Next: raise an exception to fail, and return only text"
        )
    for call in (each for each in ast.walk(function) if isinstance(each, ast.Call) and each.args):
        ends = ast.unparse(call.func) in ("sys.exit", "exit", "SystemExit")
        if ends and any(ast.unparse(each) == "False" for each in _origins(call.args[0], function)):
            yield "it exits with False, which is exit code 0. Next: raise an exception to fail"


def _origins(value: ast.expr, scope: ast.AST, seen: frozenset[str] = frozenset()) -> Iterator[ast.expr]:
    """Yield the expressions that a value may come from, through variables, branches and functions in `scope`."""
    earlier: list[ast.expr] = []
    match value:
        case ast.IfExp(_, first, second):
            earlier = [first, second]
        case ast.BoolOp(_, operands):
            earlier = operands
        case ast.Name(name) | ast.Call(ast.Name(name)) if name not in seen:
            seen |= {name}
            for node in ast.walk(scope):
                match node:
                    case ast.Assign([ast.Name(target)], given) | ast.AnnAssign(ast.Name(target), _, given):
                        earlier += [given] if given and target == name and isinstance(value, ast.Name) else []
                    case ast.FunctionDef(target) if target == name:
                        earlier += returned(node)
    yield from (origin for each in earlier for origin in _origins(each, scope, seen)) if earlier else [value]


def _is_status(value: ast.expr) -> bool:
    match value:
        case ast.Constant(int()) | ast.Compare() | ast.UnaryOp():
            return True
        case ast.Attribute(attr="returncode" | "ok" | "status" | "status_code"):
            return True
        case ast.Call(called):
            return bool(_STATUS_CALL.fullmatch(ast.unparse(called)))
        case ast.Tuple([first, *_]):
            return _is_status(first)
        case ast.Dict(keys):
            return any(key and _leading_text(key) in _STATUS_KEYS for key in keys)
    return bool(_STATUS_WORD.match(_leading_text(value)))


def _is_text(value: ast.expr) -> bool:
    match value:
        case ast.Constant(str() | None) | ast.JoinedStr():
            return True
        case ast.Name(name):
            return name in VALUES
        case ast.BinOp(left, _, right):
            return _is_text(left) or _is_text(right)
        case ast.Call(ast.Name(called) | ast.Attribute(attr=called)):
            return called in ("str", "dumps", "join", "format", "decode", "strip", "isoformat")
    return False


def _leading_text(value: ast.expr) -> str:
    first = value.values[0] if isinstance(value, ast.JoinedStr) and value.values else value
    return first.value if isinstance(first, ast.Constant) and isinstance(first.value, str) else ""
