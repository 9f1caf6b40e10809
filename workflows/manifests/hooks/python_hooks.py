"""Build the Argo template of a `python` hook.

The hook names either a function with Hera's `@script()` decorator, or a complete Hera template such as a Container. A
complete template is exported as it is. A function is copied into a standalone program (see `program`), which
becomes the source of an inline script.

Hera has a second way to run a function, its *runner*, which imports the user's file in the pod. Hooks never use it,
because the image would need both Hera and that file. A function that was written for the runner is converted to an
inline script, or rejected if it depends on a feature of the runner.
"""

import inspect
import re
from annotationlib import Format, get_annotations
from collections.abc import Callable
from copy import copy
from pathlib import Path
from typing import Annotated, Any, get_args, get_origin

from hera.shared import global_config
from hera.workflows import (
    Artifact,
    InlineScriptConstructor,
    Input,
    Output,
    Parameter,
    RunnerScriptConstructor,
    Script,
    Volume,
    models,
)
from hera.workflows.protocol import Templatable

from workflows.manifests.argo.isolated import Workflow, build_template, isolate_hera_context
from workflows.manifests.hooks.imports import require_importable
from workflows.manifests.hooks.program import build_hook_program, resolve_annotation
from workflows.manifests.metadata import Manifest
from workflows.manifests.user_code import UserCodeLoader
from workflows.manifests.user_code_error import UserCodeError
from workflows.site.sections.hooks import Hook

_NO_RUNNER_MESSAGE = "a hook does not use Hera's runner, which needs Hera and the hook's file in the image"
_STANDARD_STEP_IMAGE = re.compile(r"/guards:\d+\.\d+\.\d+(@|$)")
"""The step image under the name and tag that the installation guide gives it."""


class PythonHookLoader:
    """A builder of `python` hook templates that imports each file only once.

    `image` is the default for hooks that set none.
    """

    def __init__(self, folder: Path, image: str) -> None:
        self._files = UserCodeLoader(folder, image)
        self._image = image

    @isolate_hera_context
    def load(self, hook: Hook) -> tuple[Manifest, Any]:
        """Return the Argo template of a `python` hook and the hook's function. Raises `UserCodeError`.

        The second value is None if the hook is not a Python function.
        """
        is_from_file = isinstance(hook.python, str)
        user_object = self._files.load_attribute(hook.python) if is_from_file else hook.python
        definition = _unwrap_script(user_object)
        if not (isinstance(definition, Script) and callable(definition.source)):  # a complete template
            template = _build_manifest(definition)
            self._require_imports(template, has_explicit_image=False)
            return template, None

        function = definition.source
        script = _as_inline_script(definition, function, hook)
        # A file is imported with our image as Hera's default. A function that was passed through the Python API was
        # decorated earlier, so it has the default of the calling program.
        if not is_from_file and _has_default_image(definition):
            script.image = self._image

        template = _build_manifest(script)
        self._require_imports(template, has_explicit_image=_decorator_sets_image(definition))
        return template, function

    def _require_imports(self, template: Manifest, *, has_explicit_image: bool) -> None:
        """Raise `UserCodeError` if the template's script is certain to fail on an import.

        Only the modules of the standard step image are known. If the hook's author has set an image in the decorator
        (`has_explicit_image`), or the step image has an unusual name or tag, it may have further packages.
        """
        image = template.get("script", {}).get("image")
        uses_default_image = image == self._image and not has_explicit_image
        in_step_image = uses_default_image and bool(_STANDARD_STEP_IMAGE.search(self._image))
        require_importable(template, in_step_image=in_step_image)


def _as_inline_script(definition: Script, function: Callable[..., Any], hook: Hook) -> Script:
    """Return a copy of a Script whose source is a standalone program that calls the function."""
    script = copy(definition)
    is_for_runner = isinstance(script.constructor, RunnerScriptConstructor)
    try:
        _require_plain_signature(function)
        script.source = build_hook_program(function, hook.with_, hook.values)
    except UserCodeError as error:
        if is_for_runner:
            raise UserCodeError(f"{_NO_RUNNER_MESSAGE}; {error.cause}", error.advice) from error
        raise
    if is_for_runner:
        script.args = None  # Hera has set them to start its runner

    script.constructor = InlineScriptConstructor()
    return script


def _unwrap_script(definition: object) -> object:
    """Return the Hera Script behind a function that is decorated with `@script`. Anything else is returned as it is."""
    if not (inspect.isfunction(definition) and hasattr(definition, "wrapped_function")):
        return definition
    if getattr(definition, "__wrapped__", None) is not definition.wrapped_function:
        raise UserCodeError("it has a decorator besides @script, which would not be exported", "remove that decorator")
    with Workflow(name="hook") as workflow:
        definition()  # here the call only adds the Script to the Workflow
    return workflow.templates[0]


def _require_plain_signature(function: Callable[..., Any]) -> None:
    """Raise `UserCodeError` for an annotation that only Hera's runner acts on. A hook would silently ignore it."""
    advice = "use plain `str` parameters that are named after the run's values, and return the result"
    function = inspect.unwrap(function)
    for name, raw_annotation in get_annotations(function, format=Format.FORWARDREF).items():
        annotation = resolve_annotation(raw_annotation, function.__globals__)
        if problem := _describe_runner_feature(name, annotation):
            subject = "its return value" if name == "return" else f"its parameter {name}"
            raise UserCodeError(f"{subject} {problem}", advice)


def _describe_runner_feature(name: str, annotation: object) -> str | None:
    """Return why the annotation of a parameter, or of `return`, needs Hera's runner. None if it does not."""
    if inspect.isclass(annotation) and issubclass(annotation, Input | Output):
        return "is a Hera Input or Output"
    if get_origin(annotation) is not Annotated:
        return None

    _annotated_type, *markers = get_args(annotation)  # as in Annotated[str, Parameter(name="node")]
    for marker in markers:
        if isinstance(marker, Artifact):
            return "is annotated as an Artifact, which would not be read or written"
        if not isinstance(marker, Parameter):
            continue
        is_renamed = marker.name not in (None, name)
        if name != "return" and (marker.output or is_renamed):
            return f"is annotated as the Parameter {marker.name}, which it would not get"
        if marker.loads or marker.dumps:
            return "has a Parameter with `loads` or `dumps`, which would not be called"
    return None


def _has_default_image(script: Script) -> bool:
    """Return whether the script uses Hera's default image because its author specified none.

    Hera fills in the default, so `script.image` alone cannot show this. The decorator's source code is therefore
    searched for `image=` too.
    """
    builtin_config = copy(global_config)
    builtin_config.reset()
    return script.image in (global_config.image, builtin_config.image) and not _decorator_sets_image(script)


def _decorator_sets_image(script: Script) -> bool:
    """Return whether `image=` occurs in the source code above the function's `def`."""
    assert callable(script.source)
    source = inspect.getsource(script.source)
    decorators, _, _ = source.partition(f"def {script.source.__name__}")
    return "image=" in decorators


def _build_manifest(definition: object) -> Manifest:
    """Return the manifest of a Hera template. Raise `UserCodeError` if the object cannot be a hook."""
    if inspect.isclass(definition) or not isinstance(definition, models.Template | Templatable):
        advice = "decorate a function with @script(), or name an object such as hera.workflows.Container"
        raise UserCodeError(f"it is of type {type(definition).__name__}, not a Hera template", advice)
    volumes = getattr(definition, "volumes", None)  # one volume, or a list
    if any(isinstance(volume, Volume) for volume in (volumes if isinstance(volumes, list) else [volumes])):
        advice = "create the claim yourself and use ExistingVolume, or use EphemeralVolume"
        raise UserCodeError("its Volume would create a PersistentVolumeClaim for every run", advice)
    try:
        return build_template(definition)
    except Exception as error:
        raise UserCodeError(f"Hera cannot build it ({type(error).__name__}: {error})", "fix the template") from error
