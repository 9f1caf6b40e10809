"""Run health checks as Argo CD does: Lua 5.1 with only the base, table and os libraries, and `obj` as a global.

Argo CD uses gopher-lua; this is the C implementation of the same language version. The removed libraries follow Argo
CD's list (util/lua/lua.go), so a check that needs `string` fails here as it would there.
"""

from typing import Any

from lupa.lua51 import LuaRuntime

Object = dict[str, Any]
ABSENT = ("string", "math", "io", "debug", "coroutine", "package", "require")


def health(script: str, obj: Object) -> tuple[str, str]:
    """Run a Lua health check on an object and return (status, message) as Argo CD would show them."""
    lua = LuaRuntime(register_eval=False, register_builtins=False)
    lua.execute("getmetatable('').__index = nil")
    for name in ABSENT:
        lua.globals()[name] = None
    lua.globals()["obj"] = lua.table_from(obj, recursive=True)
    found = lua.execute(script)
    return str(found["status"]), str(found["message"])
