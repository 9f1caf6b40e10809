"""Build the step image's Debian root by unpacking packages, without running their maintainer scripts.

This needs neither root nor a host of the target architecture, and the same packages give the same files.
"""

import platform
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

SUITE = "bookworm"
PACKAGES = ("libc6", "ca-certificates", "libstdc++6")  # for Python, notifications and CEL
CERTIFICATES = Path("etc/ssl/certs/ca-certificates.crt")
MACHINES = {"amd64": "x86_64", "arm64": "aarch64"}
"""Maps Debian's architecture names to those of the kernel and Python."""
HOST = next((name for name, machine in MACHINES.items() if machine == platform.machine()), platform.machine())
KEYS = "/usr/share/keyrings/debian-archive-keyring.gpg"
SOURCES = f"""\
deb [signed-by={KEYS}] http://deb.debian.org/debian {SUITE} main
deb [signed-by={KEYS}] http://deb.debian.org/debian-security {SUITE}-security main
"""
WRITTEN = {  # what the scripts of the packages would have written
    "etc/passwd": "root:x:0:0:root:/:/usr/sbin/nologin\nguards:x:65532:65532::/:/usr/sbin/nologin\n",
    "etc/group": "root:x:0:\nguards:x:65532:\n",
    "etc/nsswitch.conf": "hosts: files dns\n",
}


def run(*command: str) -> str:
    """Run a command and return its stdout. Raise RuntimeError with its last lines of output if it fails."""
    try:
        done = subprocess.run(command, capture_output=True, text=True, check=False)
    except FileNotFoundError as error:
        advice = "install it, or use `docker build -f ci/image/Containerfile .`"
        raise RuntimeError(f"{command[0]} is not on PATH, but the step image needs it; next: {advice}") from error
    if done.returncode:
        tail = "\n".join((done.stdout + done.stderr).splitlines()[-15:])
        raise RuntimeError(f"{' '.join(command)} ended with {done.returncode}:\n{tail}")
    return done.stdout


def download(architecture: str, folder: Path) -> list[Path]:
    """Download the newest packages and their dependencies, with a private apt state in `folder`, and return their
    paths.
    """
    for each in ("lists/partial", "archives/partial"):
        (folder / each).mkdir(parents=True, exist_ok=True)
    (folder / "status").touch()
    (folder / "sources.list").write_text(SOURCES)
    options = f"""APT::Architecture={architecture} APT::Architectures={architecture} APT::Install-Recommends=false
        APT::Sandbox::User= Acquire::Languages=none Acquire::IndexTargets::deb::DEP-11::DefaultEnabled=false
        Dir::State={folder} Dir::State::status={folder}/status Dir::Cache={folder}
        Dir::Etc::SourceList={folder}/sources.list Dir::Etc::SourceParts=/dev/null"""
    apt = ("apt-get", "-qq", *(f"--option={option}" for option in options.split()))
    run(*apt, "update")
    run(*apt, "install", "--yes", "--download-only", *PACKAGES)
    return sorted((folder / "archives").glob("*.deb"))


def unpack(packages: Sequence[Path], root: Path) -> None:
    """Unpack the packages into `root`, keeping licences, dropping manuals, and listing them in
    status.d for scanners.
    """
    known = root / "var/lib/dpkg/status.d"
    known.mkdir(parents=True)
    for package in packages:
        run("dpkg-deb", "--extract", str(package), str(root))
        (known / package.name.partition("_")[0]).write_text(run("dpkg-deb", "--field", str(package)))
    for name in ("man", "locale", "info", "lintian"):
        shutil.rmtree(root / "usr/share" / name, ignore_errors=True)
    for path in (root / "usr/share/doc").glob("*/*"):
        if path.name != "copyright":
            path.unlink() if path.is_symlink() or path.is_file() else shutil.rmtree(path)
    for name, text in WRITTEN.items():
        (root / name).parent.mkdir(exist_ok=True)
        (root / name).write_text(text)
    authorities = sorted((root / "usr/share/ca-certificates").rglob("*.crt"))
    (root / CERTIFICATES).write_bytes(b"".join(path.read_bytes() for path in authorities))
    (root / "tmp").mkdir()
    (root / "tmp").chmod(0o1777)
