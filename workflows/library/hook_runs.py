"""Run a hook's exported program on this machine, for the user's unit tests.

`export` turns a `@script` function into an Argo script template, whose program reads its arguments from the
environment. `run_hook` builds that template and does Argo's part: it fills in the inputs and starts the program.
"""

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
from guards.shared.argo.hooks import Phase
from guards.shared.messages.text import short_repr
from workflows.manifests.hooks import step_image
from workflows.manifests.hooks.program import VALUES_ENV_VAR
from workflows.manifests.hooks.templates import ENCODED_VALUES_INPUT, load_hook_template
from workflows.manifests.hooks.values import SAMPLE_VALUES_BY_PHASE, is_always_empty
from workflows.manifests.metadata import Manifest
from workflows.site import Hook, Site, SiteError
from workflows.site.added_hooks import as_hook
from workflows.site.hook_levels import merge_phase_hooks
from workflows.site.model import as_site

_INPUT_TAG = re.compile(r"\{\{ *inputs\.parameters\.(?P<name>[\w-]+) *\}\}")
"""An Argo tag such as `{{inputs.parameters.machine}}`."""
# Runs the file `script` with some packages hidden: a module that is None in sys.modules cannot be imported.
_LAUNCHER = (
    "import runpy, sys; sys.modules.update(dict.fromkeys({hidden})); runpy.run_path('script', run_name='__main__')"
)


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
    site = as_site(site)
    overrides = dict(values or {})
    hook = _find_hook(site, phase, name)
    _require_settable(hook, Phase(phase), overrides)

    # The entries of `with` are part of the exported template, whereas the run's values are its inputs.
    constants = {key: overrides.get(key, text) for key, text in hook.with_.items()}
    hook_under_test = hook.model_copy(update={"with_": constants})
    script = load_hook_template(site, Phase(phase), hook_under_test).get("script", {})

    inputs = dict.fromkeys(hook.values, "")  # a value without a sample in this phase stays empty
    inputs.update(SAMPLE_VALUES_BY_PHASE[Phase(phase)])
    for key, text in overrides.items():
        if key not in constants:
            inputs[key] = text
    encoded_inputs = base64.b64encode(json.dumps(inputs).encode()).decode()
    tag_values = inputs | constants | {ENCODED_VALUES_INPUT: encoded_inputs}
    variables = _resolve_environment(script, tag_values)
    if VALUES_ENV_VAR not in variables:  # every template of a @script function sets it
        raise SiteError(f"{phase} hook {hook.name} is not a @script function, so only a pod can run it")

    hidden_packages: list[str] = []
    if script["image"] == site.image.reference:  # the packages of any other image are unknown
        hidden_packages = _packages_missing_from_image()
    variables.update(env or {})
    return _execute(script["source"], variables, hidden_packages, timeout=hook.seconds)


def _require_settable(hook: Hook, phase: Phase, values: Mapping[str, str]) -> None:
    """Raise SiteError unless each of the values is a string that a real run could pass to the hook in this phase."""
    settable = [name for name in hook.values if not is_always_empty(name, phase)]
    settable += hook.with_
    for key, value in values.items():
        if key not in settable:
            raise SiteError(f"{phase} hook {hook.name} never gets {key}; it gets {', '.join(settable)}")
        if not isinstance(value, str):
            raise SiteError(f"{phase} hook {hook.name} gets only strings; pass {key} as {short_repr(str(value))}")


def _resolve_environment(script: Manifest, inputs: Mapping[str, str]) -> dict[str, str]:
    """Return the script's environment variables, with the inputs filled in as Argo does."""

    def fill_in(tag: re.Match[str]) -> str:
        return inputs.get(tag["name"], tag.group())  # an unknown tag stays as it is

    variables = {}
    for variable in script.get("env", []):
        if "value" in variable:  # only a cluster can resolve a `valueFrom`
            variables[variable["name"]] = _INPUT_TAG.sub(fill_in, variable["value"])
    return variables


def _execute(source: str, variables: dict[str, str], hidden_packages: list[str], timeout: int) -> HookResult:
    """Run the program in a new Python process, in an empty folder and with a minimal environment."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "script").write_text(source, encoding="utf-8")
        environment = {"HOME": folder, "PYTHONUTF8": "1", "PYTHONUNBUFFERED": "1"}
        for key in ("PATH", "SYSTEMROOT"):  # Python on Windows needs SYSTEMROOT
            if key in os.environ:
                environment[key] = os.environ[key]

        process = subprocess.run(  # noqa: S603 - the user's own hook
            [sys.executable, "-c", _LAUNCHER.format(hidden=hidden_packages)],
            cwd=folder,
            env=environment | variables,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            timeout=timeout,
        )
    return HookResult(process.returncode, process.stdout.removesuffix("\n"), process.stderr)


def _find_hook(site: Site, phase: str, selector: str | Callable[..., object] | Hook) -> Hook:
    """Return the hook that a name, a `@script` function or a Hook selects. Raises SiteError."""
    if isinstance(selector, str):
        return _find_hook_by_name(site, phase, selector)
    if phase not in set(Phase):
        raise SiteError(f"phase is {short_repr(phase)}, expected one of {', '.join(Phase)}")

    # Prefer the config's entry for this function, because the entry has the hook's `with` and its other settings.
    entries = [hook for hook in merge_phase_hooks(site, Phase(phase)) if _runs_function(site, hook, selector)]
    if len(entries) > 1:
        names = ", ".join(hook.name for hook in entries)
        raise SiteError(f"the {phase} hooks {names} all run that function. Next: pass one of these names")
    if entries:
        return entries[0]
    try:
        return as_hook(selector)
    except ValueError as error:
        raise SiteError(f"run_hook: {error}") from error


def _find_hook_by_name(site: Site, phase: str, name: str) -> Hook:
    known_hooks = []
    for hook_phase in Phase:
        for hook in merge_phase_hooks(site, hook_phase):
            if (hook_phase.value, hook.name) == (phase, name):
                return hook
            known_hooks.append(f"{hook_phase} {hook.name}")
    raise SiteError(f"there is no {phase} hook {name}; the hooks: {', '.join(known_hooks) or 'none'}")


def _runs_function(site: Site, hook: Hook, function: object) -> bool:
    """Return whether the hook runs this function, which it may reference directly or as `FILE:NAME`."""
    if not isinstance(hook.python, str):
        return hook.python is function
    if not callable(function):
        return False

    file, _, function_name = hook.python.rpartition(":")
    code = getattr(inspect.unwrap(function), "__code__", None)
    if code is None or code.co_name != function_name:
        return False
    return Path(code.co_filename).resolve() == (site.hook_files.folder / file).resolve()


@cache
def _packages_missing_from_image() -> list[str]:
    missing = set()
    for name in ("workflows", *packages_distributions()):
        is_public_module = re.fullmatch(r"[A-Za-z]\w*", name)
        is_compiled_helper = name.endswith("__mypyc")  # a package that the image does have may import it
        if is_public_module and not is_compiled_helper and not step_image.may_have_module(name):
            missing.add(name)
    return sorted(missing)
