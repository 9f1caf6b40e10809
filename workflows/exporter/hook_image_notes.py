"""Warn about a Python hook that imports a module, or runs a program, that its image may lack.

Such a hook works on its author's computer, and fails in its pod. The *step image* is this project's own image, which
hooks use by default, and whose contents are known. For any other image, only two mistakes are recognized: importing a
file that lies beside the hook, and importing a third-party package in the official Python image.
"""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

from workflows.exporter.hook_expressions import calls_with_arguments, leading_text, trace_origins
from workflows.manifests import step_image
from workflows.manifests.hook_imports import (
    CUSTOM_IMAGE_ADVICE,
    find_imports,
    parse_script,
)
from workflows.manifests.import_needs import ImportNeed
from workflows.manifests.metadata import Manifest
from workflows.site import Site
from workflows.site.hooks import Hook

_OFFICIAL_PYTHON_IMAGE = re.compile(r"(docker\.io/)?(library/)?python([:@].*)?")
_UNAVAILABLE_PROGRAMS = re.compile(
    r"\s*(argo|aws|ceph|clusterctl|curl|etcdctl|flux|git|helm|jq|kubectl|ssh|talosctl|wget)(\s|$)"
)
"""Commands that start a program which hooks often want, and which the step image lacks."""
_STARTS_A_PROCESS = re.compile(r"run|call|check_call|check_output|[Pp]open|system")


def missing_module_warnings(site: Site, hook: Hook, template: Manifest) -> Iterator[str]:
    """Warn about each import that the hook's image may not be able to satisfy."""
    folder = site.hook_files.folder
    if isinstance(hook.python, str):
        file = hook.python.rpartition(":")[0]  # the setting is FILE:FUNCTION
        folder = (folder / file).parent

    image = template.get("script", {}).get("image", "")
    for imported in find_imports(template):
        if imported.requirement_level is ImportNeed.OPTIONAL:
            continue
        if image == site.image.reference:
            cause = _why_not_in_step_image(imported.module_name)
        else:
            cause = _why_not_in_other_image(imported.module_name, image, folder)
        if cause:
            yield f"it imports {imported.module_name}, {cause}. Next: {CUSTOM_IMAGE_ADVICE}"


def _why_not_in_step_image(module: str) -> str:
    """Return a clause that says why the step image may lack the module, or "" if it has the module."""
    package = module.partition(".")[0]
    if package in step_image.BUILD_DEPENDENT_MODULES:
        return "which only some builds of the step image have"
    if not step_image.may_have_module(module):
        return "which the step image lacks"
    return ""


def _why_not_in_other_image(module: str, image: str, hook_folder: Path) -> str:
    """Return a clause that says why the hook's own image may lack the module, or "" if no reason is known."""
    package = module.partition(".")[0]  # empty for a relative import
    if step_image.is_standard_module(module) or package in step_image.BUILD_DEPENDENT_MODULES:
        return ""
    if not package or _is_local_package(package, hook_folder):
        return "but no file beside the hook is exported"
    if _OFFICIAL_PYTHON_IMAGE.fullmatch(image):
        return f"which {image} may lack"
    return ""


def _is_local_package(package: str, folder: Path) -> bool:
    return (folder / f"{package}.py").exists() or any((folder / package).glob("*.py"))


def missing_program_warnings(site: Site, template: Manifest) -> Iterator[str]:
    """Warn about a call such as `subprocess.run(["kubectl", ...])` in a hook that uses the step image."""
    script = parse_script(template)
    if not script or template["script"].get("image") != site.image.reference:
        return

    for call in calls_with_arguments(script):
        function_name = ast.unparse(call.func).rpartition(".")[2]
        if not _STARTS_A_PROCESS.fullmatch(function_name):
            continue
        for command in trace_origins(call.args[0], script):
            if isinstance(command, ast.List | ast.Tuple) and command.elts:
                command = command.elts[0]  # the executable, without its arguments
            if match := _UNAVAILABLE_PROGRAMS.match(leading_text(command)):
                yield f"it runs {match[1]}, which the step image lacks. Next: {CUSTOM_IMAGE_ADVICE}"
