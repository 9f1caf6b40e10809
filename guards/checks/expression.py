"""CEL expressions over one Kubernetes object. The library takes 10 MiB, so it is imported on first use.

CEL returns only true or false. To tell the operator why a check fails, this module also searches the expression's text
for the fields that it reads, and reports their values, as in `status.phase="Degraded"`. A list or a map has no single
value that explains a failure, so the entries that are likely to are picked out. They have three shapes:

    status.ceph.details=[MON_DOWN,OSD_DOWN]       a map of codes that each have a message
    status.instancesStatus.failed=[db-2]          a list of names within a map
    status.conditions[Ready]=False(DiskFull)      a condition that the expression names, and that is not True
"""

import json
import re
from collections.abc import Collection, Iterator
from datetime import datetime
from functools import lru_cache

from guards.kube.ports import Object
from guards.shared.messages.text import printable

_MAX_VALUE_CHARS = 60
_MAX_ERROR_CHARS = 200
_FIELD = re.compile(r"(?<![\w.])object((?:\.[A-Za-z_]\w*\b(?!\())+)")  # `object.status.phase`, without a method call
_LITERAL = re.compile(r"""(['"])(.*?)\1""")
_STATUS_CODE = re.compile(r"^[A-Z_]+: (ERROR: )?(<input>:)?")  # such as `INVALID_ARGUMENT: ERROR: <input>:`
_BARE_FIELD = re.compile(r"undeclared reference to '\.?((?:status|spec|metadata)\b[\w.]*)'")
"""The compiler's error for a common mistake: `status.phase` in place of `object.status.phase`."""

_MAX_DEPTH = 3  # levels to search for conditions below a field, which reaches `status.diskStatus.DISK.conditions`


class CelMissing(Exception):
    """The CEL library is not installed, so no expression can be compiled or evaluated."""

    CAUSE = "cel-expr-python is not installed, and needs Python 3.14 (docs/compatibility.md#without-cel)"
    COMMAND = "pipx reinstall --python 3.14 --fetch-python=missing capi-rollout"

    def __init__(self) -> None:
        super().__init__(f"{self.CAUSE}. Next: {self.COMMAND}")


class Expression:
    """A type-checked expression with the variables `object` and `now`. Raises ValueError if it is invalid."""

    def __init__(self, text: str) -> None:
        try:
            from cel_expr_python import cel
        except ImportError as error:
            raise CelMissing from error

        variables = {"object": cel.Type.Map(cel.Type.STRING, cel.Type.DYN), "now": cel.Type.TIMESTAMP}
        self._environment = cel.NewEnv(variables=variables)
        try:
            self._program = self._environment.compile(text)
        except RuntimeError as error:
            message = f"not valid CEL: {_error_message(error)}"
            bare_field = _BARE_FIELD.search(str(error))
            if bare_field:
                message += f"; fields start at `object`: write object.{bare_field[1]}"
            raise ValueError(message) from error

        return_type = self._program.return_type()
        if return_type not in (cel.Type.BOOL, cel.Type.DYN):
            raise ValueError(f"the expression returns {return_type.name().lower()}, expected a boolean")

        self._bool_type = cel.Type.BOOL
        self._error_type = cel.Type.ERROR
        field_paths = [path.removeprefix(".") for path in _FIELD.findall(text)]
        self._field_paths = tuple(dict.fromkeys(field_paths))  # without duplicates
        self._literals = frozenset(literal for _, literal in _LITERAL.findall(text))
        self._has_variables = bool(re.search(rf"\b({'|'.join(variables)})\b", text))

    def explain_failure(self, manifest: Object, now: datetime) -> str | None:
        """Return None if the expression is true for the object, otherwise the error, or the reasons and values read."""
        try:
            result = self._program.eval(data={"object": manifest, "now": now})
        except (RuntimeError, ValueError, OverflowError) as error:
            return f"error: {_error_message(error)}"

        if result.type() == self._error_type:
            return f"error: {_error_message(result.value())}"
        if result.type() != self._bool_type:
            return f"the result is a {result.type().name().lower()}, not a boolean"
        if result.value() is True:
            return None
        return self._explain(manifest) or "false"

    def _explain(self, manifest: Object) -> str:
        """Describe the fields that the expression reads in this object, to show why the result is false."""
        parts: list[str] = []
        for path in self._field_paths:
            # If an expression reads both `object.status` and `object.status.phase`, only the phase is reported.
            is_parent = any(other.startswith(f"{path}.") for other in self._field_paths)
            if not is_parent:
                parts += _extract_reasons(path, _value_at(manifest, path), self._literals)
        parts.append(self.format_values(manifest))
        return " ".join(part for part in parts if part)

    def is_never_true(self) -> bool:
        """Return whether the expression can never be true, whatever the values of `object` and `now`."""
        # Evaluate without any variables. An error then proves nothing if the expression reads one of them.
        result = self._program.eval(data={})
        if result.type() == self._error_type:
            return not self._has_variables
        return result.value() is not True

    def format_values(self, manifest: Object) -> str:
        """Format the object's scalar fields that the expression refers to, such as `status.phase="Ready"`."""
        pairs = []
        for path in self._field_paths:
            value = _value_at(manifest, path)
            if isinstance(value, str | int | float):
                value_text = json.dumps(value, ensure_ascii=False)
                pairs.append(f"{path}={printable(value_text, _MAX_VALUE_CHARS)}")
        return " ".join(pairs)


@lru_cache(maxsize=256)
def find_compile_error(text: str) -> str | None:
    """Return the compiler's error; None if the expression is valid."""
    try:
        Expression(text)
    except ValueError as error:
        return str(error)
    return None


def _value_at(value: object, path: str) -> object:
    for key in path.split("."):
        value = value.get(key) if isinstance(value, dict) else None
    return value


def _error_message(error: object) -> str:
    first_line = str(error).partition("\n")[0]
    return printable(_STATUS_CODE.sub("", first_line), _MAX_ERROR_CHARS)


def _extract_reasons(path: str, value: object, literals: Collection[str]) -> Iterator[str]:
    """Yield the reasons in `value`, which is the content of the field at `path`.

    `literals` are the string literals of the expression. Only conditions of these types are reported.
    """
    if isinstance(value, dict) and value:
        if all(isinstance(entry, dict) and "message" in entry for entry in value.values()):
            yield f"{path}={_format_list(sorted(value))}"
        for key, entry in value.items():
            is_list_of_names = isinstance(entry, list) and all(isinstance(name, str) for name in entry)
            if entry and is_list_of_names:
                yield f"{path}.{printable(key, 60)}={_format_list(entry)}"
    yield from _unmet_conditions(path, value, literals, _MAX_DEPTH)


def _unmet_conditions(path: str, value: object, literals: Collection[str], depth: int) -> Iterator[str]:
    """Yield the conditions within `value` whose type is in `literals`, and whose status is not True."""
    if isinstance(value, dict) and depth:
        for key, entry in value.items():
            yield from _unmet_conditions(f"{path}.{key}", entry, literals, depth - 1)
    elif isinstance(value, list):
        for condition in value:
            if not isinstance(condition, dict) or str(condition.get("type")) not in literals:
                continue
            if condition.get("status", "True") != "True":
                reason = f"({condition['reason']})" if condition.get("reason") else ""
                yield printable(f"{path}[{condition['type']}]={condition['status']}{reason}", 160)


def _format_list(names: list[str]) -> str:
    return printable(f"[{','.join(names)}]", 200)
