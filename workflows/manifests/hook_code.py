"""Build the Argo template of a `python` hook."""

import inspect
import re
from collections.abc import Callable
from copy import copy
from pathlib import Path
from typing import Annotated, Any, get_args, get_origin

from hera.shared import global_config
from hera.workflows import Artifact, InlineScriptConstructor, Parameter, RunnerScriptConstructor, Script, models
from hera.workflows.io._io_mixins import InputMixin, OutputMixin

from workflows.manifests.hook_imports import require_importable
from workflows.manifests.hook_source import Unusable, evaluated, program
from workflows.manifests.isolated import isolated
from workflows.manifests.metadata import Manifest
from workflows.manifests.user_code import UserFiles
from workflows.site.hooks import Hook

_NO_RUNNER = "a hook does not use Hera's runner, which needs Hera and the hook's file in the image"
_AS_DOCUMENTED = re.compile(r"/guards:\d+\.\d+\.\d+(@|$)")
"""The step image under the name and tag that the installation guide gives it."""


class Loader:
    """A builder of `python` hook templates that imports each file only once.

    `image` is the default for hooks that set none.
    """

    def __init__(self, folder: Path, image: str) -> None:
        self._files = UserFiles(folder, image)
        self._image = image

    @isolated
    def load(self, hook: Hook) -> tuple[Manifest, Any]:
        """Return the Argo template of a `python` hook and the hook's function. Raises Unusable.

        The second value is None if the hook is not a Python function.
        """
        from_file = isinstance(hook.python, str)
        definition = _unwrapped(self._files.attribute(hook.python) if from_file else hook.python)
        if not (isinstance(definition, Script) and callable(definition.source)):
            return self._importable(_built(definition), names_image=False), None
        function = definition.source
        script = copy(definition)
        is_for_runner = isinstance(script.constructor, RunnerScriptConstructor)
        try:
            _require_plain_signature(function)
            script.source = program(function, hook.with_, hook.values)
        except Unusable as error:
            if is_for_runner:
                raise Unusable(f"{_NO_RUNNER}; {error.cause}", error.advice) from error
            raise
        if is_for_runner:
            script.args = None
        script.constructor = InlineScriptConstructor()
        if not from_file and _has_default_image(definition):
            script.image = self._image
        return self._importable(_built(script), names_image=_names_image(definition)), function

    def _importable(self, template: Manifest, *, names_image: bool) -> Manifest:
        """Return the template. An author who names the step image, or has renamed it, may have added packages to it."""
        is_default = template.get("script", {}).get("image") == self._image and not names_image
        require_importable(template, in_step_image=is_default and bool(_AS_DOCUMENTED.search(self._image)))
        return template


def _unwrapped(definition: Any) -> Any:
    """Return the Hera Script object behind a function that is decorated with `@script`.

    Hera does not expose that object, so it is taken from the function's closure.
    """
    if not (inspect.isfunction(definition) and hasattr(definition, "wrapped_function")):
        return definition
    for cell in definition.__closure__ or ():
        if isinstance(cell.cell_contents, Script):
            return cell.cell_contents
    raise Unusable("it has a decorator besides @script, which would not be exported", "remove that decorator")


def _require_plain_signature(function: Callable[..., Any]) -> None:
    """Raise Unusable for an annotation that only Hera's runner would act on, and that would silently do nothing."""
    advice = "use plain `str` parameters that are named after the run's values, and return the result"
    function = inspect.unwrap(function)
    for name, written in inspect.get_annotations(function).items():
        annotation = evaluated(written, function.__globals__)
        subject = "its return value" if name == "return" else f"its parameter {name}"
        if inspect.isclass(annotation) and issubclass(annotation, InputMixin | OutputMixin):
            raise Unusable(f"{subject} is a Hera Input or Output", advice)
        marks = get_args(annotation)[1:] if get_origin(annotation) is Annotated else ()
        for mark in marks:
            if isinstance(mark, Artifact):
                raise Unusable(f"{subject} is annotated as an Artifact, which would not be read or written", advice)
            if isinstance(mark, Parameter) and name != "return" and (mark.output or mark.name not in (None, name)):
                raise Unusable(f"{subject} is annotated as the Parameter {mark.name}, which it would not get", advice)
            if isinstance(mark, Parameter) and (mark.loads or mark.dumps):
                raise Unusable(f"{subject} has a Parameter with `loads` or `dumps`, which would not be called", advice)


def _has_default_image(script: Script) -> bool:
    """Return whether the script uses Hera's default image because its author specified none.

    Hera fills in the default, so `script.image` alone cannot show this. The decorator's source code is therefore
    searched for `image=` too.
    """
    return script.image in (global_config.image, type(global_config)().image) and not _names_image(script)


def _names_image(script: Script) -> bool:
    assert callable(script.source)
    return "image=" in inspect.getsource(script.source).partition(f"def {script.source.__name__}")[0]


def _built(definition: Any) -> Manifest:
    if inspect.isclass(definition) or not (
        isinstance(definition, models.Template) or hasattr(definition, "_build_template")
    ):
        advice = "decorate a function with @script(), or name an object such as hera.workflows.Container"
        raise Unusable(f"it is of type {type(definition).__name__}, not a Hera template", advice)
    if hasattr(definition, "_build_persistent_volume_claims") and definition._build_persistent_volume_claims():
        advice = "create the claim yourself and use ExistingVolume, or use EphemeralVolume"
        raise Unusable("its Volume would create a PersistentVolumeClaim for every run", advice)
    try:
        template = definition if isinstance(definition, models.Template) else definition._build_template()
        return template.model_dump(mode="json", by_alias=True, exclude_none=True)
    except Exception as error:
        raise Unusable(f"Hera cannot build it ({type(error).__name__}: {error})", "fix the template") from error
