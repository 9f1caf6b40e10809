"""Build the image for the workflow's pods without a container engine.

It has three layers: Debian with Python, the locked libraries and the `guards` package. The tag is a hash of all inputs,
so edited code gives a new image and an old one is never run by mistake. The lower layers are cached, since they take a
minute and need the registries of Debian, conda-forge and Python. The Containerfile beside this file builds the same
content with a container engine.
"""

import hashlib
import os
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path

from ci.image import conda, debian, oci

ROOT = Path(__file__).resolve().parents[2]
LOCK = ROOT / "ci/image/requirements.lock"
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "capi-rollout" / "images"
HOME = "opt/capi-rollout"
"""The folder of the libraries and the `guards` package in the image, which is also its PYTHONPATH."""
UNUSED = "cel_expr_python/ext"
"""The folder of the CEL library's extensions, which is left out of the image: no health check can use them, and they
take 47 MB.
"""
CONFIG = {
    "User": "65532:65532",
    "WorkingDir": "/tmp",  # noqa: S108  a folder of the image
    "Env": [oci.PATH, f"PYTHONPATH=/{HOME}", "PYTHONUNBUFFERED=1", "PYTHONDONTWRITEBYTECODE=1"],
    "Cmd": ["python", "-m", "guards", "--help"],
}


@dataclass(frozen=True)
class Image:
    """A built image: its `reference` (localhost/capi-rollout-guards:<content digest>), archive and manifest digest."""

    reference: str
    archive: Path
    manifest: str


def build(source: Path = ROOT) -> Image:
    """Build the step image from `source` for this host's architecture, unless it is already cached."""
    CACHE.mkdir(parents=True, exist_ok=True)
    lower = base(debian.HOST)
    contents = [f"{path.relative_to(source)} {oci.digest(path.read_bytes())}" for path in package_files(source)]
    key = keyed(*(layer.digest for layer in lower), repr(CONFIG), *contents)
    archive, known = CACHE / f"guards-{key}.tar", CACHE / f"guards-{key}.manifest"
    reference = f"localhost/capi-rollout-guards:{key}"
    if not known.exists() or not archive.exists():
        with tempfile.TemporaryDirectory(dir=CACHE) as scratch:
            known.write_text(oci.write(archive, reference, [*lower, package(source, Path(scratch))], CONFIG))
        forget_old_archives()
    return Image(reference, archive, known.read_text())


def build_for(architectures: Iterable[str], reference: str, source: Path = ROOT) -> Image:
    """Build a multi-architecture step image with compressed layers, for a registry."""
    CACHE.mkdir(parents=True, exist_ok=True)
    archive = CACHE / "release.tar"
    with tempfile.TemporaryDirectory(dir=CACHE) as name:
        scratch = Path(name)
        top = package(source, scratch)
        images = {
            architecture: [
                layer.compressed(scratch / f"{architecture}-{place}.gz")
                for place, layer in enumerate([*base(architecture), top])
            ]
            for architecture in architectures
        }
        return Image(reference, archive, oci.write_index(archive, reference, images, CONFIG))


def keyed(*parts: str) -> str:
    return hashlib.sha256("\n".join(parts).encode()).hexdigest()[:16]


def package_files(source: Path) -> list[Path]:
    """Return the files of the `guards` package, sorted. Raise ValueError if there are none."""
    found = sorted(
        path for path in (source / "guards").rglob("*") if path.is_file() and "__pycache__" not in path.parts
    )
    if not found:
        raise ValueError(f"{source}/guards holds no file, but the step image is made of it")
    return found


def package(source: Path, scratch: Path) -> oci.Layer:
    """Build the top layer: the `guards` package and its bytecode."""
    root = scratch / "package"
    for path in package_files(source):
        target = root / HOME / path.relative_to(source)
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(path, target)
    conda.compile_all(interpreter(), root, HOME)
    return oci.layer_of_folder(root, scratch / "package.tar")


def forget_old_archives(keep: int = 5) -> None:
    """Delete all but the newest `keep` image archives, because each code change adds about 100 MB."""
    newest_first = sorted(CACHE.glob("guards-*.tar"), key=lambda path: path.stat().st_mtime_ns, reverse=True)
    for archive in newest_first[keep:]:
        archive.unlink(missing_ok=True)


def base(architecture: str) -> list[oci.Layer]:
    """Return the base layers: Debian with Python, and the locked libraries."""
    return [system_layer(architecture), library_layer(architecture)]


def cached(name: str, make: Callable[[Path], Path]) -> oci.Layer:
    """Return the cached layer of this name. If it is missing, pack it from the folder that `make` returns."""
    layer, known = CACHE / f"{name}.tar", CACHE / f"{name}.digest"
    if not known.exists() or not layer.exists():
        print(f"building {name} of the step image (about a minute, once)", file=sys.stderr, flush=True)
        with tempfile.TemporaryDirectory(dir=CACHE) as scratch:
            draft = oci.layer_of_folder(make(Path(scratch)), Path(scratch) / "layer.tar")
            draft.path.rename(layer)
            known.write_text(draft.digest)
    return oci.Layer(layer, known.read_text())


def _recipe() -> str:
    return "".join(Path(file).read_text() for file in (__file__, debian.__file__, conda.__file__))


def system_layer(architecture: str) -> oci.Layer:
    return cached(f"debian-{architecture}-{keyed(_recipe())}", lambda scratch: make_system(architecture, scratch))


def library_layer(architecture: str) -> oci.Layer:
    recipe = _recipe() + LOCK.read_text()
    return cached(f"libraries-{architecture}-{keyed(recipe)}", lambda scratch: make_libraries(architecture, scratch))


def make_system(architecture: str, scratch: Path) -> Path:
    root = scratch / "root"
    debian.unpack(debian.download(architecture, scratch / "apt"), root)
    conda.install_python(architecture, root, scratch / "conda")
    own = conda.python(root) if architecture == debian.HOST else interpreter()
    conda.compile_all(own, root, f"{conda.PREFIX}/lib/python{conda.PYTHON}")
    return root


def make_libraries(architecture: str, scratch: Path) -> Path:
    """Install the locked wheels for an architecture, and return the layer's root folder.

    Scripts are removed because they contain the builder's Python path, and so are the RECORD files that list them.
    """
    target = scratch / "root" / HOME
    debian.run(sys.executable, *pip_options(architecture, target))
    shutil.rmtree(target / "bin", ignore_errors=True)
    shutil.rmtree(target / UNUSED, ignore_errors=True)
    for listing in target.glob("*.dist-info/RECORD"):
        listing.unlink()
    conda.compile_all(interpreter(), scratch / "root", HOME)
    return scratch / "root"


def pip_options(architecture: str, target: Path) -> list[str]:
    return f"""-m pip install --quiet --disable-pip-version-check --no-compile --no-deps --require-hashes
        --only-binary :all: --python-version {conda.PYTHON} --platform manylinux2014_{debian.MACHINES[architecture]}
        --platform manylinux_2_28_{debian.MACHINES[architecture]} --target {target} --requirement {LOCK}""".split()


def interpreter() -> tuple[str, ...]:
    """Return the command for the image's own Python, so that bytecode does not depend on the builder's version."""
    layer = system_layer(debian.HOST).path
    root = layer.with_suffix("")
    if not root.exists():
        with tempfile.TemporaryDirectory(dir=CACHE) as scratch:
            draft = Path(scratch) / "root"
            draft.mkdir()
            debian.run("tar", "--extract", "--file", str(layer), "--directory", str(draft), "--no-same-owner")
            draft.rename(root)
    return conda.python(root)
