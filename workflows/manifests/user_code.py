"""Import the Python files that the config file names. No other module executes a file of the user's."""

import linecache
import sys
import traceback
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout
from importlib.machinery import ModuleSpec, SourceFileLoader
from importlib.util import module_from_spec
from pathlib import Path
from threading import RLock
from types import ModuleType
from typing import Any

from hera.shared import global_config

from guards.shared.files import read_limited
from guards.shared.messages.text import did_you_mean, printable
from workflows.manifests.user_code_error import UserCodeError

_USER_CODE_LOCK = RLock()
_MAX_ERROR_CHARS = 400


class UserCodeLoader:
    """The user's Python files in one folder, each imported only once.

    While their code runs, Hera's default image is `image`.
    """

    def __init__(self, folder: Path, image: str) -> None:
        self._folder = folder
        self._image = image
        self._modules: dict[Path, ModuleType] = {}

    def load_attribute(self, location: str) -> Any:
        """Return what `FILE:ATTRIBUTE` names. Raises `UserCodeError`."""
        file, _, name = location.rpartition(":")
        attributes = vars(self._load_module(file))
        if name not in attributes:
            hint = did_you_mean(name, list(attributes))
            raise UserCodeError(f"{file} defines no {name}{hint}".rstrip("?"), "correct the name after the colon")
        return attributes[name]

    def call(self, location: str, argument: object) -> object:
        """Call the function `FILE:ATTRIBUTE` in the same environment as its file's import. Raises `UserCodeError`."""
        function = self.load_attribute(location)
        module = self._load_module(location.rpartition(":")[0])
        try:
            with _user_environment(module, self._image):
                return function(argument)
        except (Exception, SystemExit) as error:
            where = _error_location(error, Path(str(module.__file__)))
            cause = f"{where} raised {type(error).__name__}: {printable(str(error), _MAX_ERROR_CHARS)}"
            raise UserCodeError(cause, "fix the function") from error

    def _load_module(self, file: str) -> ModuleType:
        path = (self._folder / file).absolute()
        if path not in self._modules:
            self._modules[path] = _import_file(path, self._image)
        return self._modules[path]


def _import_file(path: Path, image: str) -> ModuleType:
    """Execute a Python file and return it as a module. Raises `UserCodeError`, with the line that failed."""
    try:
        source = read_limited(path)
    except OSError as error:
        advice = "correct the path, which is relative to the config file"
        raise UserCodeError(f"{path} cannot be read ({error.strerror})", advice) from error

    # Python 3.15 warns about a traceback through a module that has no loader.
    loader = SourceFileLoader(f"capi_rollout_hook_{path.stem}", str(path))
    module = module_from_spec(ModuleSpec(loader.name, loader))
    module.__file__ = str(path)
    linecache.cache.pop(str(path), None)  # the file may have changed since an earlier import
    try:
        with _user_environment(module, image):
            exec(compile(source, path, "exec", dont_inherit=True), vars(module))  # noqa: S102 - leaves no __pycache__
    except (Exception, SystemExit) as error:
        where = _error_location(error, path)
        advice = "fix the file; imports that only the pod needs belong inside the function"
        if isinstance(error, ImportError):
            advice += ", with @script(image=...) if the step image lacks them"
        if isinstance(error, TypeError) and str(error).startswith("script() takes 0 positional"):
            raise UserCodeError(f"{where} has @script without parentheses", "write @script()") from error
        raise UserCodeError(f"importing {where} raised {type(error).__name__}: {error}", advice) from error
    return module


def _error_location(error: BaseException, path: Path) -> str:
    """Return FILE:LINE of the innermost frame in the user's file, or only the file if the traceback has none."""
    lines = [frame.lineno for frame in traceback.extract_tb(error.__traceback__) if frame.filename == str(path)]
    return f"{path}:{lines[-1]}" if lines else str(path)


@contextmanager
def _user_environment(module: ModuleType, image: str) -> Iterator[None]:
    """Set up the process-wide state in which user code runs, for one thread at a time. Its output goes to stderr."""
    folder = Path(str(module.__file__)).parent
    with _USER_CODE_LOCK, _fresh_hera_config(image), _sibling_imports(module, folder), redirect_stdout(sys.stderr):
        yield


@contextmanager
def _fresh_hera_config(image: str) -> Iterator[None]:
    """Give a hook file a fresh Hera `global_config` while it is imported, and restore the caller's afterwards."""
    saved_config = dict(vars(global_config))
    global_config.reset()  # Hera's modules have imported the object itself, so only its content can be replaced
    global_config.image = image
    try:
        yield
    finally:
        global_config.reset()
        vars(global_config).update(saved_config)


@contextmanager
def _sibling_imports(module: ModuleType, folder: Path) -> Iterator[None]:
    """Let the user's file import the modules beside it.

    They are unloaded afterwards, because another folder may have modules with the same names.
    """
    saved_path = list(sys.path)
    saved_modules = set(sys.modules)
    saved_bytecode_flag = sys.dont_write_bytecode

    sys.path.insert(0, str(folder))
    sys.modules[module.__name__] = module
    sys.dont_write_bytecode = True
    try:
        yield
    finally:
        sys.path[:] = saved_path
        sys.dont_write_bytecode = saved_bytecode_flag
        for name in set(sys.modules) - saved_modules:
            if _is_imported_from(name, folder):
                del sys.modules[name]


def _is_imported_from(module_name: str, folder: Path) -> bool:
    """Return whether a loaded module, or its top-level package, lies directly in the folder."""
    file_name = getattr(sys.modules[module_name], "__file__", None)  # a built-in module has none
    file = Path(file_name or "")
    package = module_name.partition(".")[0]
    return file.parent == folder or file.is_relative_to(folder / package)
