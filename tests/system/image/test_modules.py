"""The list of the step image's modules agrees with the files that the image is built from."""

import re
import sys
from importlib.metadata import files

import pytest

from ci.image import build, conda
from workflows.manifests.hooks import step_image


def test_libraries_are_those_of_the_lock_file() -> None:
    locked = re.findall(r"^([\w.-]+)==", build.LOCK.read_text(), re.MULTILINE)
    assert list(step_image.MODULES_BY_DISTRIBUTION) == locked, "update workflows/manifests/hooks/step_image.py"


@pytest.mark.parametrize("library", step_image.MODULES_BY_DISTRIBUTION)
def test_modules_of_each_library_are_those_that_it_installs(library: str) -> None:
    if library == "cel-expr-python" and sys.version_info[:2] > step_image.PYTHON_VERSION:
        pytest.skip("CEL has no wheel for this Python")
    code = (each.parts for each in files(library) or () if each.suffix in (".py", ".so", ".pyd"))
    names = (parts[:2] if parts[0] == "google" else parts[:1] for parts in code)
    installed = {".".join(part.partition(".")[0] for part in name) for name in names}
    assert {name for name in installed if name and "__mypyc" not in name} == set(
        step_image.MODULES_BY_DISTRIBUTION[library].split()
    )


def test_python_version_and_removed_folder_are_those_of_the_recipe() -> None:
    assert (".".join(map(str, step_image.PYTHON_VERSION)), step_image.OMITTED_PACKAGE) == (
        conda.PYTHON,
        build.UNUSED.replace("/", "."),
    )


@pytest.mark.skipif(
    sys.version_info[:2] != step_image.PYTHON_VERSION, reason="needs the Python version of the step image"
)
def test_standard_library_is_that_of_the_images_python() -> None:
    assert {name for name in sys.stdlib_module_names if not name.startswith("_")} == step_image.STANDARD_MODULES
