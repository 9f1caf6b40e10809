"""Install the step image's Python from conda-forge, because no stable Debian release has that version."""

import json
import shutil
from collections.abc import Sequence
from pathlib import Path

from ci.image.debian import CERTIFICATES, run

PYTHON = "3.14"
PREFIX = "usr/local"  # as in the Containerfile's base image
_PLATFORMS = {"amd64": "linux-64", "arm64": "linux-aarch64"}
_UNUSED_PACKAGES = ("pip", "tk", "ld_impl_", "libgomp", "_openmp_mutex", "ca-certificates")
_UNUSED_PATHS = ("include", "share/man", "share/terminfo", "lib/pkgconfig", "ssl", f"lib/python{PYTHON}/site-packages")
_SCANNED_FIELDS = ("name", "version", "build", "build_number", "subdir", "license")
"""What a scanner needs of a package's record. Other fields have the builder's paths."""


def install_python(architecture: str, root: Path, downloads: Path) -> None:
    """Install Python and its libraries below `root`. It trusts Debian's certificate authorities."""
    prefix = root / PREFIX
    run(
        *("micromamba", "create", "--yes", "--quiet", "--no-rc", "--no-pyc", "--always-copy"),
        *("--root-prefix", str(downloads), "--prefix", str(prefix), "--relocate-prefix", f"/{PREFIX}"),
        *("--platform", _PLATFORMS[architecture], "--override-channels", "--channel", "conda-forge"),
        f"python={PYTHON}",
    )
    (prefix / "conda-meta/history").unlink()
    for record in (prefix / "conda-meta").glob("*.json"):
        _trim_package(prefix, record)
    for name in _UNUSED_PATHS:
        shutil.rmtree(prefix / name, ignore_errors=True)
    for program in (prefix / "bin").iterdir():
        if program.name not in ("python", "python3", f"python{PYTHON}"):
            program.unlink()
    for library in (prefix / "lib").glob("libpython*"):  # the program is linked statically
        library.unlink()
    (prefix / "ssl").mkdir()
    (prefix / "ssl/cert.pem").symlink_to(f"/{CERTIFICATES}")
    (prefix / "ssl/certs").symlink_to(f"/{CERTIFICATES.parent}")


def _trim_package(prefix: Path, record: Path) -> None:
    """Remove an unused package. Of any other, keep the licences and a short record."""
    package = json.loads(record.read_text())
    if package["name"].startswith(_UNUSED_PACKAGES):
        for name in package["files"]:
            (prefix / name).unlink(missing_ok=True)
        record.unlink()
        return
    licences = Path(package["extracted_package_dir"], "info/licenses")
    if licences.exists():
        shutil.copytree(licences, prefix / "share/licenses" / package["name"], dirs_exist_ok=True)
    record.write_text(json.dumps({field: package.get(field) for field in _SCANNED_FIELDS}))


def python(root: Path) -> tuple[str, ...]:
    """Return the command that runs the Python in `root`, which must match the host architecture."""
    return "env", "-i", "PYTHONHASHSEED=0", str(root / PREFIX / "bin/python"), "-B"


def compile_all(interpreter: Sequence[str], root: Path, folder: str) -> None:
    """Compile a folder below `root` to bytecode that Python uses without checking the source.

    This lets a workflow step start in a third of a second.
    """
    options = f"-m compileall -q -f --invalidation-mode unchecked-hash -s {root} -p /".split()
    run(*interpreter, *options, str(root / folder))
