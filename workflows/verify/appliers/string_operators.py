"""The shell-style string operators that Flux supports in `postBuild` variables.

If VERSION is `v1.33`, then `${VERSION^}` is `V1.33`, `${VERSION#v}` is `1.33`, and `${VERSION:0:2}` is `v1`.
"""

from fnmatch import fnmatchcase


def apply_case_operator(value: str, case: str) -> str:
    """Apply a case operator: `^` and `,` raise and lower the first letter, `^^` and `,,` the whole value."""
    convert = str.upper if case.startswith("^") else str.lower
    if case in ("^^", ",,"):
        return convert(value)
    return convert(value[:1]) + value[1:]


def apply_string_function(value: str, function: str, argument: str) -> str:
    """Apply a shell-style string function: `:` slices, `/` replaces, `#` strips a prefix and `%` a suffix."""
    if function == ":":
        start, _, length = argument.partition(":")
        return _substring(value, start, length)
    if function[0] == "/":
        old, _, new = argument.partition("/")
        return value.replace(old, new) if function == "//" else value.replace(old, new, 1)

    lengths = list(range(1, len(value) + 1))
    if function in ("##", "%%"):  # longest match instead of shortest
        lengths.reverse()
    for size in lengths:
        if function.startswith("#") and fnmatchcase(value[:size], argument):
            return value[size:]
        if function.startswith("%") and fnmatchcase(value[-size:], argument):
            return value[:-size]
    return value


def _substring(value: str, start: str, length: str) -> str:
    """Evaluate `${NAME:start}` or `${NAME:start:length}`. Bounds that are not plain digits leave the value as it is."""
    if not start.isdecimal():
        return value
    if length and not length.isdecimal():
        return value
    rest = value[int(start) :]
    return rest[: int(length)] if length else rest
