"""Import a `python` hook and build its Argo template. No other module executes the user's code."""

import inspect
import linecache
import re
import sys
import traceback
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout
from copy import copy
from pathlib import Path
from threading import RLock
from types import ModuleType
from typing import Any

from hera.shared import global_config
from hera.workflows import InlineScriptConstructor, RunnerScriptConstructor, Script, models

from workflows.manifests.hook_imports import require_importable
from workflows.manifests.hook_source import Unusable, program
from workflows.manifests.isolated import isolated
from workflows.manifests.metadata import Manifest
from workflows.site.hooks import Hook
from workflows.yamls.hints import did_you_mean

_IMPORTING = RLock()

_AS_DOCUMENTED = re.compile(r"/guards:\d+\.\d+\.\d+(@|$)")
"""The step image under the name and tag that the installation guide gives it."""


class Loader:
    """A builder of `python` hook templates that imports each file only once.

    `image` is the default for hooks that set none.
    """

    def __init__(self, folder: Path, image: str) -> None:
        self._folder, self._image = folder, image
        self._modules: dict[Path, ModuleType] = {}

    @isolated
    def load(self, hook: Hook) -> tuple[Manifest, Any]:
        """Return the Argo template of a `python` hook and the hook's function. Raises Unusable.

        The second value is None if the hook is not a Python function.
        """
        from_file = isinstance(hook.python, str)
        found = _unwrapped(self._attribute(hook.python) if from_file else hook.python)
        if not (isinstance(found, Script) and callable(found.source)):
            return self._importable(_built(found), names_image=False), None
        function, script = found.source, copy(found)
        script.source = program(function, hook.with_, hook.values)
        if isinstance(script.constructor, RunnerScriptConstructor):
            script.args = None
        script.constructor = InlineScriptConstructor()
        if not from_file and _has_default_image(found):
            script.image = self._image
        return self._importable(_built(script), names_image=_names_image(found)), function

    def _importable(self, template: Manifest, *, names_image: bool) -> Manifest:
        """Return the template. An author who names the step image, or has renamed it, may have added packages to it."""
        is_default = template.get("script", {}).get("image") == self._image and not names_image
        require_importable(template, in_step_image=is_default and bool(_AS_DOCUMENTED.search(self._image)))
        return template

    def _attribute(self, location: str) -> Any:
        file, _, name = location.rpartition(":")
        path = (self._folder / file).absolute()
        if path not in self._modules:
            self._modules[path] = _imported(path, self._image)
        known = vars(self._modules[path])
        if name not in known:
            hint = did_you_mean(name, list(known))
            raise Unusable(f"{file} defines no {name}{hint}".rstrip("?"), "correct the name after the colon")
        return known[name]


def _imported(path: Path, image: str) -> ModuleType:
    try:
        source = path.read_bytes()
    except OSError as error:
        advice = "correct the path, which is relative to the config file"
        raise Unusable(f"{path} cannot be read ({error.strerror})", advice) from error
    module = ModuleType(f"capi_rollout_hook_{path.stem}")
    module.__file__ = str(path)
    linecache.cache.pop(str(path), None)
    try:
        with _IMPORTING, _fresh_hera(image), _as_a_script(module, path.parent), redirect_stdout(sys.stderr):
            exec(compile(source, path, "exec", dont_inherit=True), vars(module))  # noqa: S102 - leaves no __pycache__
    except (Exception, SystemExit) as error:
        lines = [each.lineno for each in traceback.extract_tb(error.__traceback__) if each.filename == str(path)]
        where = f"{path}:{lines[-1]}" if lines else path
        advice = "fix the file; imports that only the pod needs belong inside the function"
        if isinstance(error, ImportError):
            advice += ", with @script(image=...) if the step image lacks them"
        if isinstance(error, TypeError) and str(error).startswith("script() takes 0 positional"):
            raise Unusable(f"{where} has @script without parentheses", "write @script()") from error
        raise Unusable(f"importing {where} raised {type(error).__name__}: {error}", advice) from error
    return module


@contextmanager
def _fresh_hera(image: str) -> Iterator[None]:
    """Give a hook file a fresh Hera `global_config` while it is imported, and restore the caller's afterwards."""
    before = vars(global_config)
    global_config.__dict__ = vars(type(global_config)())
    global_config.image = image
    try:
        yield
    finally:
        global_config.__dict__ = before


@contextmanager
def _as_a_script(module: ModuleType, folder: Path) -> Iterator[None]:
    """Let the hook file import sibling modules, and unload them afterwards, because another folder may use the same
    names.
    """
    path, loaded, no_bytecode = list(sys.path), set(sys.modules), sys.dont_write_bytecode
    sys.path.insert(0, str(folder))
    sys.modules[module.__name__], sys.dont_write_bytecode = module, True
    try:
        yield
    finally:
        sys.path[:], sys.dont_write_bytecode = path, no_bytecode
        for name in set(sys.modules) - loaded:
            file = Path(getattr(sys.modules[name], "__file__", None) or "")
            if file.parent == folder or file.is_relative_to(folder / name.partition(".")[0]):
                del sys.modules[name]


def _unwrapped(found: Any) -> Any:
    """Return the Hera Script object behind a function that is decorated with `@script`.

    Hera does not expose that object, so it is taken from the function's closure.
    """
    if not (inspect.isfunction(found) and hasattr(found, "wrapped_function")):
        return found
    cells = (cell.cell_contents for cell in found.__closure__ or ())
    if (script := next((each for each in cells if isinstance(each, Script)), None)) is None:
        raise Unusable("it has a decorator besides @script, which would not be exported", "remove that decorator")
    return script


def _has_default_image(script: Script) -> bool:
    """Return whether the script uses Hera's default image because its author specified none.

    Hera fills in the default, so `script.image` alone cannot show this. The decorator's source code is therefore
    searched for `image=` too.
    """
    return script.image in (global_config.image, type(global_config)().image) and not _names_image(script)


def _names_image(script: Script) -> bool:
    assert callable(script.source)
    return "image=" in inspect.getsource(script.source).partition(f"def {script.source.__name__}")[0]


def _built(found: Any) -> Manifest:
    if inspect.isclass(found) or not (isinstance(found, models.Template) or hasattr(found, "_build_template")):
        advice = "decorate a function with @script(), or name an object such as hera.workflows.Container"
        raise Unusable(f"it is of type {type(found).__name__}, not a Hera template", advice)
    if hasattr(found, "_build_persistent_volume_claims") and found._build_persistent_volume_claims():
        advice = "create the claim yourself and use ExistingVolume, or use EphemeralVolume"
        raise Unusable("its Volume would create a PersistentVolumeClaim for every run", advice)
    try:
        template = found if isinstance(found, models.Template) else found._build_template()
        return template.model_dump(mode="json", by_alias=True, exclude_none=True)
    except Exception as error:
        raise Unusable(f"Hera cannot build it ({type(error).__name__}: {error})", "fix the template") from error
