"""Find the installed `kustomize` or `kubectl`, and run it on a private copy."""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path

from workflows.verify.files import is_within

OFF_SWITCH_VARIABLE = "CAPI_ROLLOUT_KUSTOMIZE"
"""The environment variable that, if `off`, leaves every build to `KustomizeBuilder`."""
PROGRAMS = {"kustomize": "build", "kubectl": "kustomize"}
"""The subcommand of each program, in order of preference."""
_INVALID_KUBECONFIG = "["
"""Some kubectl wrappers ask the API server for its version, by default on localhost. An invalid file stops that."""
BUILD_TIMEOUT_SECONDS = 60
MAX_OUTPUT_BYTES = 64 * 2**20
"""The maximum size of one build's output, in bytes."""


class BuildFailed(Exception):
    """Raised if the program produces no output that can be verified. The message gives the reason."""


def find_build_command(top: str) -> Sequence[str] | None:
    """Return the command that builds a folder: empty if there is none, None if it is turned off.

    A program that the tree in `top` could have supplied is never chosen.
    """
    if os.environ.get(OFF_SWITCH_VARIABLE) == "off":
        return None
    tree = os.path.realpath(top)

    def is_outside(path: str) -> bool:
        return os.path.isabs(path) and not is_within(os.path.realpath(path), tree)

    folders = [folder for folder in os.get_exec_path() if is_outside(folder)]
    for name, subcommand in PROGRAMS.items():
        for folder in folders:
            executable = shutil.which(name, path=folder)
            if executable and is_outside(executable):  # it may be a symlink into the tree
                return executable, subcommand
    return ()


def run_build(command: Sequence[str], texts: Mapping[str, str], folder: str) -> str:
    """Write the files to a temporary folder, and return what the command prints for `folder`. Raises BuildFailed.

    Its error output is dropped, because it may quote a Secret.
    """
    name = os.path.basename(command[0])
    with tempfile.TemporaryDirectory(prefix="capi-rollout-") as scratch, tempfile.TemporaryFile() as output:
        files = {**texts, "kubeconfig": _INVALID_KUBECONFIG}
        for path, text in files.items():
            Path(scratch, path).parent.mkdir(exist_ok=True)
            Path(scratch, path).write_bytes(text.encode(errors="replace"))

        # PATH names a folder that does not exist, so that kustomize finds no other program, such as git or helm.
        environment = {"PATH": f"{scratch}/none", "HOME": scratch, "KUBECONFIG": f"{scratch}/kubeconfig"}
        try:
            exit_code = subprocess.call(  # noqa: S603
                (*command, f"./{folder}"),
                cwd=scratch,
                env=environment | _kuberlr_environment(),
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.DEVNULL,
                timeout=BUILD_TIMEOUT_SECONDS,
            )
        except subprocess.TimeoutExpired as error:
            raise BuildFailed(f"{name} takes longer than {BUILD_TIMEOUT_SECONDS} s") from error
        except OSError as error:
            raise BuildFailed(f"{command[0]} cannot be started ({error.strerror})") from error
        if exit_code:
            raise BuildFailed(f"{name} fails on it too, with exit code {exit_code}")

        output.seek(0)
        manifests = output.read(MAX_OUTPUT_BYTES + 1)

    if len(manifests) > MAX_OUTPUT_BYTES:
        raise BuildFailed(f"{name} prints more than {MAX_OUTPUT_BYTES:,} bytes")
    return manifests.decode(errors="replace")


def _kuberlr_environment() -> dict[str, str]:
    """Return the variables that stop kuberlr, which is Rancher Desktop's kubectl, from downloading anything.

    With an empty HOME, it would download a kubectl for every build. These settings name the programs that it has
    already downloaded, and a mirror to which no request can be sent.
    """
    settings = {"KUBERLR_KUBEMIRRORURL": "none:"}
    if downloaded := sorted(Path(os.path.expanduser("~/.kuberlr")).glob("*/kubectl*")):
        settings["KUBERLR_SYSTEMPATH"] = str(downloaded[0].parent)
    return settings
