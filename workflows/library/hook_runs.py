"""Run a hook's exported program on this machine, for the user's unit tests."""

import base64
import inspect
import json
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cache
from importlib.metadata import packages_distributions
from pathlib import Path

from guards.library.arguments import PhaseName, Unchecked
from guards.shared.hooks import Phase
from guards.shared.text import described
from workflows.manifests import step_image
from workflows.manifests.hook_source import VARIABLE
from workflows.manifests.hook_values import SAMPLES, is_always_empty
from workflows.manifests.hooks import ENCODED, template_of
from workflows.site import Hook, Site, SiteError
from workflows.site.hook_levels import as_hook, in_order
from workflows.site.model import as_site

_START = "import runpy, sys; sys.modules.update(dict.fromkeys({hidden})); runpy.run_path('script', run_name='__main__')"


@dataclass(frozen=True, slots=True)
class HookResult:
    """What `run_hook` saw. In a boolean context it is true only if the hook succeeded."""

    exit_code: int
    """0 if the hook succeeded."""
    result: str
    """What it returned, else what it printed: the text that becomes `prepared`."""
    log: str
    """Its other output, with the traceback of a failure."""

    def __bool__(self) -> bool:
        return self.exit_code == 0


def run_hook(
    site: Site | str | os.PathLike[str],
    phase: PhaseName | Unchecked,
    name: str | Callable[..., object] | Hook,
    values: Mapping[str, str] | None = None,
    *,
    env: Mapping[str, str] | None = None,
) -> HookResult:
    """Run the exported program of a `@script` hook once, in a local process, with sample values for its phase.

    The hook does its real work. It gets an empty folder and no mounts, and of your environment only `PATH`. A hook of
    the step image cannot import a package that the image lacks.

    Args:
        phase: The phase as in the config file, such as `beforeMachine`.
        name: The name of a hook in the config, or a `@script` function or `Hook`, which need not be in it.
        values: Replaces sample values and entries of `with`. With `drill: true`, it may set `dry_run`.
        env: Further environment variables, such as a test's `KUBECONFIG`.

    Raises:
        SiteError: There is no such hook, `export` would reject it, or a run never gives it one of the `values`.
        TimeoutExpired: The hook exceeded its `timeout`. This is the exception of `subprocess`.
    """
    site, given = as_site(site), dict(values or {})
    hook = _hook(site, phase, name)
    name = hook.name
    settable = [*(each for each in hook.values if not is_always_empty(each, Phase(phase))), *hook.with_]
    for key, value in given.items():
        if key not in settable:
            raise SiteError(f"{phase} hook {name} never gets {key}; it gets {', '.join(settable)}")
        if not isinstance(value, str):
            raise SiteError(f"{phase} hook {name} gets only strings; pass {key} as {described(str(value))}")
    constants = {key: given.pop(key, text) for key, text in hook.with_.items()}
    script = template_of(site, Phase(phase), hook.model_copy(update={"with_": constants})).get("script", {})
    variables = {each["name"]: each["value"] for each in script.get("env", []) if "value" in each}
    if VARIABLE not in variables:
        raise SiteError(f"{phase} hook {name} is not a @script function, so only a pod can run it")
    inputs = dict.fromkeys(hook.values, "") | SAMPLES[Phase(phase)] | given
    inputs |= constants | {ENCODED: base64.b64encode(json.dumps(inputs).encode()).decode()}
    for key, text in variables.items():
        variables[key] = re.sub(r"\{\{ *inputs\.parameters\.([\w-]+) *\}\}", lambda m: inputs.get(m[1], m[0]), text)
    hidden = _not_in_step_image() if script["image"] == site.image.reference else []
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "script").write_text(script["source"], encoding="utf-8")
        own = {"HOME": folder, "PYTHONUTF8": "1", "PYTHONUNBUFFERED": "1"}
        own |= {key: os.environ[key] for key in ("PATH", "SYSTEMROOT") if key in os.environ}  # Windows needs the second
        done = subprocess.run(  # noqa: S603 - the user's own hook
            [sys.executable, "-c", _START.format(hidden=hidden)],
            cwd=folder,
            env=own | variables | dict(env or {}),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            timeout=hook.seconds,
        )
    return HookResult(done.returncode, done.stdout.removesuffix("\n"), done.stderr)


def _hook(site: Site, phase: str, given: str | Callable[..., object] | Hook) -> Hook:
    known = {(each.value, hook.name): hook for each in Phase for hook in in_order(site, each)}
    if isinstance(given, str):
        if (phase, given) not in known:
            raise SiteError(f"there is no {phase} hook {given}; the hooks: {', '.join(map(' '.join, known)) or 'none'}")
        return known[phase, given]
    if phase not in set(Phase):
        raise SiteError(f"phase is {described(phase)}, expected one of {', '.join(Phase)}")
    # An entry of the config has the hook's `with` and its other settings.
    entries = [hook for hook in in_order(site, Phase(phase)) if _runs(site, hook, given)]
    if len(entries) > 1:
        names = ", ".join(hook.name for hook in entries)
        raise SiteError(f"the {phase} hooks {names} all run that function. Next: pass one of these names")
    try:
        return entries[0] if entries else as_hook(given)
    except ValueError as error:
        raise SiteError(f"run_hook: {error}") from error


def _runs(site: Site, hook: Hook, function: object) -> bool:
    if not isinstance(hook.python, str):
        return hook.python is function
    file, _, attribute = hook.python.rpartition(":")
    code = getattr(inspect.unwrap(function), "__code__", None) if callable(function) else None
    if code is None or code.co_name != attribute:
        return False
    return Path(code.co_filename).resolve() == (site.hook_files.folder / file).resolve()


@cache
def _not_in_step_image() -> list[str]:
    """Return the installed packages that the step image lacks."""
    public = (name for name in ("workflows", *packages_distributions()) if re.fullmatch(r"[A-Za-z]\w*", name))
    return sorted({name for name in public if not (step_image.may_have(name) or name.endswith("__mypyc"))})
