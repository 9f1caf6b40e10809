"""Validate Talos config patches offline: `talosctl` applies them to a throwaway machine configuration.

    with talosctl_session() as talosctl:
        rejection = talosctl.find_rejection(BaseConfig("worker", "v1.9"), patches)

This generates the base configuration (`talosctl gen config`), applies the patches (`machineconfig patch`), and checks
the result (`validate`). There are three outcomes: None if it is valid, a `PatchRejection` if it is not, and the
exception `TalosctlUnavailable` if talosctl gives no verdict. A rejection's message can quote secrets, so show it only
through `causes.describe_rejection`.

In a step's pod, a sidecar that runs the official image copies talosctl to a shared volume.
"""

import os
import re
import shutil
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path

from guards.shared.messages.text import printable

TALOSCTL_ENV_VAR = "CAPI_ROLLOUT_TALOSCTL"  # selects the executable; the value `off` disables talosctl
_TIMEOUT_SECONDS = 60
_EXIT_VALID = 0
_EXIT_INVALID = 1
_UNKNOWN_KEY_OR_KIND = re.compile(r"unknown keys found|not registered")
_MISSING_DISK_ERROR = re.compile(
    r"either install disk or diskSelector should be defined|install instructions are required.*"
)
_ERROR_COUNT_HEADING = re.compile(r"\d+ errors? occurred:$")
_WARNING_LINE = re.compile(r"^WARNING: .*\n?", re.MULTILINE)
_FILE_ERROR = re.compile(r"(open|read|write) \S+\.yaml: ")

_DELIVERY_TIMEOUT_SECONDS = 30.0
"""Seconds to wait for the sidecar to pull its image and copy talosctl.

After a timeout, the step looks for talosctl again the next time that it evaluates the preconditions.
"""

_POLL_INTERVAL_SECONDS = 0.5


class TalosctlUnavailable(Exception):
    """talosctl is missing or failed to run. The message gives the reason and quotes no patch."""


@dataclass(frozen=True, slots=True)
class BaseConfig:
    """The unpatched Talos machine configuration to which patches are applied for validation."""

    machine_type: str
    talos_version: str
    kubernetes_version: str = ""
    config_text: str = field(default="", repr=False)  # a complete configuration to patch; if empty, one is generated
    is_bare_metal: bool = True  # a missing install disk is not reported, because Sidero may add it


@dataclass(frozen=True, slots=True)
class PatchRejection:
    """Why talosctl rejects a patched configuration, and which patch is to blame."""

    patch_index: int  # of the patch that makes the configuration invalid, or -1 if it is invalid without patches
    message: str = field(default="", repr=False)  # talosctl's full error output, which can quote secrets

    @property
    def may_need_newer_talos(self) -> bool:
        """True if talosctl reported an unknown key or kind, which a newer Talos version might accept."""
        return bool(_UNKNOWN_KEY_OR_KIND.search(self.message))


class Talosctl:
    """Runs talosctl to validate patches. Raises `TalosctlUnavailable` if it fails for a reason other than a patch."""

    def __init__(self, program: str, folder: Path) -> None:
        self._program = program
        self._folder = folder
        self._base_files: dict[BaseConfig, str] = {}
        self._cached_errors: dict[tuple[BaseConfig, tuple[str, ...]], str] = {}

    @cached_property
    def version(self) -> str:
        match = re.search(r"v\d+\.\d+\S*", self._check_output("version", "--client", "--short"))
        if not match:
            raise TalosctlUnavailable(f"{self._program} printed no version")
        return match[0]

    def find_rejection(self, base: BaseConfig, patches: Sequence[str]) -> PatchRejection | None:
        """Return why Talos rejects this configuration with these patches, or None."""
        message = self._validation_error(base, patches)
        if not message:
            return None

        # If talosctl rejects even its own unpatched configuration, its error says nothing about the patches.
        generated_config = replace(base, config_text="")
        if self._validation_error(generated_config, patches=()):
            raise TalosctlUnavailable(
                f"talosctl {self.version} rejects a configuration that it generated; use another version"
            )

        # Drop patches from the end until the error changes. The last one dropped has caused it.
        patch_index = len(patches) - 1
        while patch_index >= 0 and self._validation_error(base, patches[:patch_index]) == message:
            patch_index -= 1
        return PatchRejection(patch_index, message)

    def knows_all_keys(self, document: str) -> bool:
        """Return whether talosctl recognizes every key in a Talos config document. Invalid values are ignored."""
        self._write("keys.yaml", document)
        return "unknown keys found" not in self._run("validate", "--mode", "cloud", "--config", "keys.yaml").stderr

    def _base_file(self, base: BaseConfig) -> str:
        """Return the name of the file with the unpatched configuration, which is created on first use."""
        if base not in self._base_files:
            file_name = f"base-{len(self._base_files)}.yaml"
            if base.config_text:
                self._write(file_name, base.config_text)
            else:
                self._generate_config(base, file_name)
            self._base_files[base] = file_name
        return self._base_files[base]

    def _generate_config(self, base: BaseConfig, file_name: str) -> None:
        if not (self._folder / "secrets.yaml").exists():
            # Use the secrets of v1.5, because newer ones include an RSA key that takes a second to generate.
            self._check_output("gen", "secrets", "--talos-version", "v1.5", "--output-file", "secrets.yaml")

        flags = ["--with-secrets", "secrets.yaml", "--talos-version", base.talos_version]
        flags += ["--output-types", base.machine_type, "--output", file_name]
        flags += ["--with-docs=false", "--with-examples=false"]
        flags += ["--install-disk=", "--install-image="]  # the bootstrap provider generates neither
        if base.kubernetes_version:
            flags.append(f"--kubernetes-version={base.kubernetes_version.removeprefix('v')}")
        # The cluster's name and endpoint are placeholders.
        self._check_output("gen", "config", "validation", "https://127.0.0.1:6443", *flags)

    def _validation_error(self, base: BaseConfig, patches: Sequence[str]) -> str:
        """Return talosctl's error for the patched configuration, or "" if it is valid. Results are cached."""
        key = base, tuple(patches)
        if key not in self._cached_errors:
            self._cached_errors[key] = self._patch_and_validate(base, patches)
        return self._cached_errors[key]

    def _patch_and_validate(self, base: BaseConfig, patches: Sequence[str]) -> str:
        flags = []
        for number, text in enumerate(patches):
            self._write(f"patch-{number}.yaml", text)
            flags.append(f"--patch=@patch-{number}.yaml")

        process = self._run("machineconfig", "patch", self._base_file(base), *flags, "--output", "patched.yaml")
        if process.returncode == _EXIT_VALID:
            mode = "metal" if base.is_bare_metal else "cloud"
            process = self._run("validate", "--mode", mode, "--config", "patched.yaml")

        has_crashed = process.returncode not in (_EXIT_VALID, _EXIT_INVALID)
        if has_crashed or _FILE_ERROR.match(_error_output(process)):
            # Leave talosctl's output out of the message, because it can quote a secret from a patch.
            raise TalosctlUnavailable(
                f"talosctl ended with code {process.returncode} and no verdict; check its memory and temporary "
                "folder, or use another version"
            )
        if process.returncode == _EXIT_VALID:
            return ""
        return _without_disk_errors(_error_output(process))

    def _write(self, name: str, text: str) -> None:
        try:
            (self._folder / name).write_bytes(text.encode())
        except OSError as error:
            raise TalosctlUnavailable(f"the files for talosctl cannot be written ({error.strerror})") from error

    def _check_output(self, *arguments: str) -> str:
        """Run a talosctl command that must succeed, and return its output."""
        process = self._run(*arguments)
        if process.returncode:
            subcommand = " ".join(arguments[:2])
            output = printable(_error_output(process), limit=200)
            raise TalosctlUnavailable(f"talosctl {subcommand} failed: {output}")
        return process.stdout

    def _run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run talosctl in the temporary folder, without access to the user's talosconfig."""
        isolated_env = {"HOME": str(self._folder), "TALOSCONFIG": str(self._folder / "talosconfig")}
        try:
            return subprocess.run(  # noqa: S603 - no shell; patches are passed as files
                [self._program, *arguments],
                cwd=self._folder,
                env=os.environ | isolated_env,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                encoding="utf-8",
                errors="replace",
                timeout=_TIMEOUT_SECONDS,
                check=False,
            )
        except subprocess.TimeoutExpired as error:
            raise TalosctlUnavailable(f"{self._program} did not finish within {_TIMEOUT_SECONDS} seconds") from error
        except OSError as error:
            raise TalosctlUnavailable(f"{self._program} cannot be run ({error.strerror})") from error


def _error_output(process: subprocess.CompletedProcess[str]) -> str:
    """Return why talosctl has failed. The warnings that it prints first are left out, because Talos accepts them."""
    errors = _WARNING_LINE.sub("", process.stderr)
    return errors.strip() or process.stdout.strip() or f"exit code {process.returncode}"


def _without_disk_errors(message: str) -> str:
    """Drop the errors about a missing install disk, which Sidero may add later. Return "" if no others remain.

    talosctl lists validation errors as bullets under a heading such as `2 errors occurred:`, which is dropped too.
    A message without that heading is returned unchanged.
    """
    first_line, _, _ = message.partition("\n")
    if not _ERROR_COUNT_HEADING.match(first_line):
        return message

    errors = []
    for line in message.splitlines():
        if not line.strip() or _ERROR_COUNT_HEADING.search(line):
            continue
        without_bullet = line.strip("\t* ")
        if not _MISSING_DISK_ERROR.fullmatch(without_bullet):
            errors.append(line)
    return "\n".join(errors)


def find_talosctl() -> Path:
    """Return the path of the locally installed talosctl. Raise `TalosctlUnavailable` if it is missing or disabled."""
    name = os.environ.get(TALOSCTL_ENV_VAR) or "talosctl"
    if name == "off":
        raise TalosctlUnavailable(f"{TALOSCTL_ENV_VAR} is off")
    program = shutil.which(name)
    if program is None:
        raise TalosctlUnavailable(f"{name} is not on PATH")
    return Path(program).absolute()


@contextmanager
def talosctl_session(program: Path | None = None) -> Iterator[Talosctl]:
    """Yield a Talosctl wrapper that works in a temporary folder, which is deleted afterwards.

    `program` defaults to the locally installed talosctl. Raises `TalosctlUnavailable` if there is none.
    """
    program = program or find_talosctl()
    with tempfile.TemporaryDirectory(prefix="capi-rollout-") as folder:
        yield Talosctl(str(program), Path(folder))


def make_talosctl_waiter(
    program: Path, stop: threading.Event, timeout: float = _DELIVERY_TIMEOUT_SECONDS
) -> Callable[[], Path]:
    """Return a function that waits until the sidecar has copied talosctl to `program`.

    That function raises `TalosctlUnavailable` after `timeout` seconds.
    """
    deadline = time.monotonic() + timeout

    def wait() -> Path:
        while not _is_executable(program):
            if time.monotonic() >= deadline or stop.wait(_POLL_INTERVAL_SECONDS):
                raise TalosctlUnavailable(
                    "the container talosctl has not delivered its program; see `kubectl describe pod` of this step, "
                    "and set preconditions.talosctl to an image that the nodes can pull"
                )
        return program

    return wait


def _is_executable(program: Path) -> bool:
    """Return whether the copied talosctl can be executed.

    Linux does not execute a file while it is open for writing, so an unfinished copy is never used.
    """
    with suppress(OSError, TalosctlUnavailable), talosctl_session(program) as talosctl:
        program.chmod(0o755)
        return bool(talosctl.version)
    return False
