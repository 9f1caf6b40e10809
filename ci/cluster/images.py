"""Build and cache the auxiliary container images of the test cluster: pause, Argo's executor and talosctl."""

import re
import subprocess
import tempfile
from pathlib import Path

from ci.cluster.argo import executor_image
from ci.cluster.settings import BIN, CACHE, ClusterError, pins
from ci.image import oci

IMAGES = CACHE / "images"
PAUSE = "localhost/pause:capi-rollout-1"
TALOSCTL = "localhost/talosctl"
PAUSE_SOURCE = r"""
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>
static void quit(int s) { (void)s; _exit(0); }
static void reap(int s) { (void)s; while (waitpid(-1, 0, WNOHANG) > 0) {} }
int main(void) { signal(SIGINT, quit); signal(SIGTERM, quit); signal(SIGCHLD, reap); for (;;) pause(); }
"""


def archives() -> list[Path]:
    """Return the image archives to import, building any that are missing."""
    IMAGES.mkdir(parents=True, exist_ok=True)
    return [pause_archive(), executor_archive()]


def pause_archive() -> Path:
    """Return the archive of the pause image, building it if needed. It holds a pod's namespaces and reaps children."""
    archive = IMAGES / f"{PAUSE.rpartition(':')[2]}-pause.tar"
    if not archive.exists():
        with tempfile.TemporaryDirectory(dir=IMAGES) as scratch:
            program = Path(scratch) / "pause"
            command = ["cc", "-O2", "-static", "-x", "c", "-", "-o", str(program)]
            done = subprocess.run(command, input=PAUSE_SOURCE, capture_output=True, text=True, check=False)
            if done.returncode:
                raise ClusterError(f"{' '.join(command)}: {done.stderr.strip()}; next: scripts/install --cluster")
            single_program(archive, PAUSE, "pause", program, "/pause")
    return archive


def executor_archive() -> Path:
    """Return the archive of Argo's executor image, one static binary, building it if needed."""
    archive = IMAGES / f"executor-{pins()['ARGO_WF_VERSION']}.tar"
    if not archive.exists():
        single_program(archive, executor_image(), "bin/argoexec", BIN / "argoexec", "argoexec")
    return archive


def talosctl_archive() -> Path:
    """Return the archive of a talosctl image, building it if needed.

    Like the official image, it has only /talosctl, plus the dynamic loader that the conda-forge build needs.
    """
    archive = IMAGES / f"talosctl-{pins()['TALOSCTL_VERSION']}.tar"
    if not archive.exists():
        with tempfile.TemporaryDirectory(dir=IMAGES) as scratch:
            files = {"talosctl": (BIN / "talosctl").read_bytes()}
            if loader := re.search(rb"/(lib\w*/ld-linux[\w.-]+)", files["talosctl"][:4096]):
                files[loader[1].decode()] = Path(loader[0].decode()).read_bytes()
            layer = oci.layer_of_files(files, Path(scratch) / "layer.tar", mode=0o755)
            oci.write(archive, f"{TALOSCTL}:{pins()['TALOSCTL_VERSION']}", [layer], {"Entrypoint": ["/talosctl"]})
    return archive


def single_program(archive: Path, reference: str, name: str, program: Path, entrypoint: str) -> None:
    """Write an image archive with one program and a world-writable /tmp, as in distroless images.

    Argo's executor writes a step's manifest to /tmp.
    """
    with tempfile.TemporaryDirectory(dir=IMAGES) as scratch:
        layer = oci.layer_of_files({name: program.read_bytes()}, Path(scratch) / "layer.tar", mode=0o755)
        tmp = Path(scratch, "root/tmp")
        tmp.mkdir(parents=True)
        tmp.chmod(0o1777)
        base = oci.layer_of_folder(tmp.parent, Path(scratch) / "base.tar")
        oci.write(archive, reference, [base, layer], {"Entrypoint": [entrypoint]})
