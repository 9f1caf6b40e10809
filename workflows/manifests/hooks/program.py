"""Turn a hook's function into a program that runs without the rest of its file, and receives its values as text.

Hera's inline constructor pastes parameters into the source and parses them as JSON: `1.10` becomes 1.1, and a quote
ends the literal. This program decodes them from one environment variable instead.

For `def silence(node, minutes)` and `with: {minutes: "30"}`, the program is that definition followed by the call
`silence(node=values["node"], minutes='30')`. A *value*, such as `node`, comes from the run. A *constant*, such as
`minutes`, comes from `with` in the config file. All arguments are strings, passed by keyword.
"""

import ast
import dis
import inspect
import re
import textwrap
from annotationlib import Format, ForwardRef
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import suppress
from types import CodeType, NoneType, UnionType
from typing import Annotated, Any, Union, get_args, get_origin

from guards.shared.argo.hooks import DRY_RUN_INPUT, HOOK_INPUTS
from guards.shared.messages.text import did_you_mean
from workflows.manifests.user_code_error import UserCodeError

VALUES_ENV_VAR = "ROLLOUT_VALUES"
"""The environment variable that passes a hook its input values (machine, pool and so on) as base64-encoded JSON."""
_EPILOGUE = """

def _run_hook(hook):
    import base64, json, os

    values = json.loads(base64.b64decode(os.environ["{variable}"]))
    stdout = open(os.dup(1), "w", encoding="utf-8")
{redirect}    result = hook({arguments})
    if result is not None:
        print(result if isinstance(result, str) else json.dumps(result), file=stdout)
    stdout.close()


_run_hook({name})
"""
"""The end of a generated script, which calls the user's function and prints its result."""
_REDIRECT_STDOUT = "    os.dup2(2, 1)  # only the return value is the result; other output goes to the log\n"

_PROLOGUE = "from __future__ import annotations\n\n\n"  # so that the script does not need the annotations' imports
_BLOCK_HEADER = "if True:\n"  # a line without effect, below which indented code is valid

_TYPO_SIMILARITY = 0.86
"""The string similarity above which a hook's parameter name is reported as a misspelt built-in input.

The value catches `prepard` (for `prepared`), but allows names such as `rook_namespace` and `mode`.
"""

_UNSAFE_SEQUENCE = re.compile(r"\{\{|\$\$")
"""Argo reads `{{` as a tag, and passes the source in an environment variable, where Kubernetes reduces `$$` to `$`."""


def build_hook_program(
    function: Callable[..., Any], constants: Mapping[str, str], values: Collection[str] = HOOK_INPUTS
) -> str:
    """Return a Python program that calls the function and prints what it returns. Raises `UserCodeError`.

    `constants` is the hook's `with` mapping. `values` names what a run passes to the hook.
    """
    function = inspect.unwrap(function)
    text, node = _read_definition(function)
    _require_self_contained(function, text, node)
    _require_text_keywords(function, constants, values)

    arguments = ""
    for argument in _format_arguments(function, constants, values):
        arguments += f"\n        {argument},"
    if arguments:
        arguments += "\n    "  # the closing parenthesis gets a line of its own
    epilogue = _EPILOGUE.format(
        variable=VALUES_ENV_VAR,
        redirect=_REDIRECT_STDOUT if find_return_values(node) else "",
        arguments=arguments,
        name=node.name,
    )
    return _escape_source(_PROLOGUE + text + epilogue)


def _format_arguments(
    function: Callable[..., Any], constants: Mapping[str, str], values: Collection[str]
) -> Iterator[str]:
    """Yield the source text of each keyword argument in the call of the function."""
    parameters = signature_of(function).parameters
    for name in HOOK_INPUTS:
        if accepts_keyword(function, name):
            yield f'{name}=values["{name}"]'
    if DRY_RUN_INPUT in values:  # only a drill passes this value
        yield f'{DRY_RUN_INPUT}=values.get("{DRY_RUN_INPUT}", "")'
    for name, text in constants.items():
        if name in parameters:
            yield f"{name}={text!a}"
        elif accepts_keyword(function, name):  # through `**kwargs`; a key such as `max-wait` is not a valid keyword
            yield f"**{{{name!a}: {text!a}}}"


def find_return_values(node: ast.AST) -> list[ast.expr]:
    """Return the values that a function itself, not one nested in it, returns, except `None`."""
    if isinstance(node, ast.Return):
        if node.value is None or ast.unparse(node.value) == "None":
            return []
        return [node.value]
    values = []
    for child in ast.iter_child_nodes(node):
        if not isinstance(child, ast.FunctionDef | ast.AsyncFunctionDef):
            values += find_return_values(child)
    return values


def _read_definition(function: Callable[..., Any]) -> tuple[str, ast.FunctionDef]:
    """Return the hook function's source code without its decorator, and its syntax tree.

    The source is copied from the file, so its comments and formatting are kept.
    """
    try:
        lines, _ = inspect.getsourcelines(function)
        # A nested function is indented, so it can be parsed only inside a block.
        is_indented = lines[0][0].isspace()
        if is_indented:
            lines = [_BLOCK_HEADER, *lines]
        outer = ast.parse("".join(lines)).body[0]
    except (OSError, TypeError, SyntaxError) as error:
        raise UserCodeError(f"its source cannot be read ({error})", "define it with `def` in a file") from error

    node = outer.body[0] if isinstance(outer, ast.If) else outer
    if not isinstance(node, ast.FunctionDef) or inspect.isgeneratorfunction(function):
        raise UserCodeError("it is a lambda, a coroutine or a generator", "use an ordinary function")
    if len(node.decorator_list) > 1:
        raise UserCodeError("it has a decorator besides @script, which would not be exported", "remove that decorator")

    lines_from_def = lines[node.lineno - 1 :]
    text = "".join(lines_from_def).rstrip() + "\n"
    if not is_indented:
        return text, node

    # Removing the indentation can change a multi-line string. In that case, the function stays inside the block.
    node.decorator_list = []
    original_tree = ast.dump(ast.Module([node], []))
    dedented = textwrap.dedent(text)
    if _parses_to(dedented, original_tree):
        return dedented, node
    return _BLOCK_HEADER + text, node


def _require_self_contained(function: Callable[..., Any], text: str, node: ast.FunctionDef) -> None:
    code = compile(_PROLOGUE + text, "<hook>", "exec")
    external_names = sorted(_find_external_names(function, code) - {node.name})
    if external_names:
        raise UserCodeError(
            f"it uses {', '.join(external_names)} from outside the function, but only the function is exported",
            "move the imports and definitions into the function, or pass constants in `with`. "
            "A module that the step image lacks also needs @script(image=...)",
        )


def _find_external_names(function: Callable[..., Any], code: CodeType) -> set[str]:
    """Return the names that the compiled code takes from the function's module or from an enclosing function."""
    outer_names = {*function.__globals__, *function.__code__.co_freevars}
    outer_names.discard("__name__")  # the generated program has its own

    loaded_names: set[str] = set()
    stored_names: set[str] = set()
    for instruction in dis.get_instructions(code):
        if instruction.opname in ("LOAD_GLOBAL", "LOAD_NAME"):
            loaded_names.add(instruction.argval)
        elif instruction.opname == "STORE_NAME":
            stored_names.add(instruction.argval)

    external_names = (loaded_names - stored_names) & outer_names
    for constant in code.co_consts:
        if isinstance(constant, CodeType):  # the body of a nested function or class
            external_names |= _find_external_names(function, constant)
    return external_names


def require_matching_parameters(
    parameters: Mapping[str, bool], constants: Collection[str], values: Collection[str] = HOOK_INPUTS
) -> None:
    """Raise `UserCodeError` if a hook function's parameters do not match the values that it would receive.

    Each key under `with` in the hook's config must be a parameter of the function. A parameter that receives no value
    must have a default, and its name must not look like a misspelling of a value that the run provides.

    `parameters` maps each parameter name to whether it is required. `constants` holds the keys under `with`.
    """
    unsupplied_names = [name for name in parameters if name not in (*values, *constants)]
    for key in constants:
        if key not in parameters:
            hint = did_you_mean(key, unsupplied_names).rstrip("?")
            raise UserCodeError(f"it has no parameter {key}{hint}", "correct or remove the key in `with`")

    for name in unsupplied_names:
        undeclared_values = (value for value in HOOK_INPUTS if value not in parameters)
        hint = did_you_mean(name, undeclared_values, _TYPO_SIMILARITY).rstrip("?")
        is_required = parameters[name]
        if is_required:
            raise UserCodeError(
                f"its parameter {name} is not a value of the run, is not in `with`, and has no default{hint}",
                f"add it to `with`, give it a default, or rename it to one of {', '.join(HOOK_INPUTS)}",
            )
        if hint:
            raise UserCodeError(
                f"its parameter {name} is not a value of the run and would always keep its default{hint}",
                "correct the name; if it is intended, set it in `with`",
            )


def _require_text_keywords(function: Callable[..., Any], constants: Mapping[str, str], values: Collection[str]) -> None:
    """Raise `UserCodeError` unless the function can take its values as keyword arguments of type `str`."""
    parameters = signature_of(function).parameters
    for name, parameter in parameters.items():
        if parameter.kind in (parameter.POSITIONAL_ONLY, parameter.VAR_POSITIONAL):
            raise UserCodeError(f"its parameter {name} is positional", "declare it so that it can be passed by keyword")
        gets_a_value = name in (*values, *constants) or parameter.kind is parameter.VAR_KEYWORD
        if gets_a_value and isinstance(parameter.annotation, ForwardRef):
            raise UserCodeError(f"the annotation of its parameter {name} has an undefined name", "annotate it as str")
        if gets_a_value and not _is_string_annotation(parameter.annotation, function.__globals__):
            type_name = inspect.formatannotation(parameter.annotation)
            raise UserCodeError(
                f"its parameter {name} is annotated as {type_name}, but it receives text, "
                'and even "false" or "0" is true',
                "annotate it as str, and convert it inside the function",
            )


def signature_of(function: Callable[..., Any]) -> inspect.Signature:
    """Return the signature of a user's function, whose annotations may name what only a type checker imports."""
    return inspect.signature(function, annotation_format=Format.FORWARDREF)


def accepts_keyword(function: Callable[..., Any], name: str) -> bool:
    """Return whether the function takes this keyword argument, by name or through `**kwargs`."""
    parameters = signature_of(function).parameters
    return name in parameters or any(parameter.kind is parameter.VAR_KEYWORD for parameter in parameters.values())


def inspect_parameters(function: Callable[..., Any]) -> dict[str, bool]:
    """Map the name of each of the function's parameters, except `**kwargs`, to whether it is required."""
    is_required_by_name = {}
    for name, parameter in signature_of(function).parameters.items():
        if parameter.kind is not parameter.VAR_KEYWORD:
            is_required_by_name[name] = parameter.default is parameter.empty
    return is_required_by_name


def resolve_annotation(annotation: Any, names: dict[str, Any]) -> Any:
    """Return the value of an annotation that is quoted, or postponed by a __future__ import, if it has one."""
    if isinstance(annotation, str):
        with suppress(Exception):
            return eval(annotation, dict(names))  # noqa: S307 - the file has been executed already
    return annotation


def _is_string_annotation(annotation: Any, names: dict[str, Any]) -> bool:
    """Return whether a type annotation is absent, `str`, an optional `str`, `Any` or `object`."""
    annotation = resolve_annotation(annotation, names)
    if get_origin(annotation) is Annotated:
        return _is_string_annotation(get_args(annotation)[0], names)
    if get_origin(annotation) in (Union, UnionType):
        return all(member is NoneType or _is_string_annotation(member, names) for member in get_args(annotation))
    return annotation in (inspect.Parameter.empty, str, Any, object)


def _escape_source(source: str) -> str:
    """Rewrite each `{{` and `$$` in Python source, because Argo and Kubernetes would alter them.

    Several other spellings are tried, such as `{ {` or an escape sequence. The first that leaves the syntax tree
    unchanged is used. The hook's image may have a Python before 3.12, which allows no backslash in an f-string's field.
    """
    tree = ast.dump(ast.parse(source))
    backslash_count = _count_backslashes_in_fields(source)
    while match := _UNSAFE_SEQUENCE.search(source):
        before = source[: match.start()]
        after = source[match.end() :]
        for spelling in _spellings(source[match.start()]):
            rewritten = before + spelling + after
            if _parses_to(rewritten, tree) and _count_backslashes_in_fields(rewritten) == backslash_count:
                source = rewritten
                break
        else:
            line = source.splitlines()[before.count("\n")].strip()
            raise UserCodeError(f"Argo would rewrite {match[0]} in `{line}`", "write it without the doubled character")
    return source


def _count_backslashes_in_fields(source: str) -> int:
    fields = (node.value for node in ast.walk(ast.parse(source)) if isinstance(node, ast.FormattedValue))
    return sum((ast.get_source_segment(source, field) or "").count("\\") for field in fields)


def _spellings(char: str) -> Iterator[str]:
    """Yield other ways to write a doubled character in Python source. Which one is right depends on where it is."""
    escape = f"\\x{ord(char):02x}"
    yield f"{char} {char}"  # code or a comment
    yield char + escape  # a string
    yield escape  # a literal brace in an f-string
    for quote in ('"', "'", '"""', "'''"):  # a raw string is split in two
        for prefix in ("r", "rb", "rf"):
            yield f"{char}{quote} {prefix}{quote}{char}"
        yield f'{quote} "{char}" rf{quote}'  # a literal brace in a raw f-string


def _parses_to(source: str, tree: str) -> bool:
    """Return whether the source is valid Python whose `ast.dump` equals `tree`."""
    with suppress(SyntaxError):
        return ast.dump(ast.parse(source)) == tree
    return False
