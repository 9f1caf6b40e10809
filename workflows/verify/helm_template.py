"""Run `helm template` on an untrusted chart, with limits on its time, its output and the files that it reads."""

import os
import subprocess
import tempfile

from workflows.verify.chart_inputs import ChartRelease, find_external_input
from workflows.verify.files import FileReader, is_within

HELM_TIMEOUT_SECONDS = 120
MAX_OUTPUT_CHARS = 64 * 2**20
"""The maximum size of one chart's rendered manifests, in characters."""


class RenderError(Exception):
    """Raised if helm produces no output that can be verified. The message gives the reason."""


def render_chart(helm: str, folder: str, release: ChartRelease | None, files: FileReader, top: str) -> tuple[str, str]:
    """Run `helm template`. Raises RenderError.

    Return the manifests, and the name of any input besides the repository that they depend on, such as the cluster.
    """
    if link := _find_escaping_symlink(folder, top):
        raise RenderError(f"{link} is a link out of this tree")

    # Validation would follow each `$ref` in the chart's schema, which may name any host or file.
    command = [helm, "template", "--skip-schema-validation"]
    with tempfile.TemporaryDirectory() as scratch:
        if release:
            command += _write_release_options(release, scratch)

        folder = files.materialize(folder, f"{scratch}/chart")
        release_name = release.name if release else "release"
        command += ["--", release_name, os.path.abspath(folder)]  # `--` ends the options
        # With an empty home folder, helm loads none of the user's plugins.
        environment = {"PATH": os.environ.get("PATH", os.defpath), "HOME": scratch}

        try:
            process = subprocess.run(  # noqa: S603
                command,
                capture_output=True,
                errors="replace",
                env=environment,
                timeout=HELM_TIMEOUT_SECONDS,
                check=False,
            )
        except subprocess.TimeoutExpired as error:
            raise RenderError(f"it takes longer than {HELM_TIMEOUT_SECONDS} s") from error
        external_input = find_external_input(folder, release)

    if process.returncode:
        raise RenderError(_helm_error_message(process.stderr, process.returncode))
    if len(process.stdout) > MAX_OUTPUT_CHARS:
        raise RenderError("its output exceeds the size limit")
    return process.stdout, external_input


def _find_escaping_symlink(folder: str, top: str) -> str | None:
    """Return a symlink in the Helm chart that points outside `top`, the repository's root, or None."""
    queue = [folder]
    for queued_folder in queue:  # the queue grows during the loop
        paths = []
        for parent, folders, files in os.walk(queued_folder):
            paths += [f"{parent}/{name}" for name in (*folders, *files)]
        for link in filter(os.path.islink, paths):
            target = os.path.realpath(link)
            if not is_within(target, top):
                return link
            if target not in queue:
                queue.append(target)  # inside the tree, but it may contain more symlinks
    return None


def _helm_error_message(stderr: str, exit_code: int) -> str:
    """Return the first error that helm has printed, or else its last line."""
    lines = stderr.strip().splitlines()
    if not lines:
        return f"exit code {exit_code}"
    for line in lines:
        if line.startswith("Error: "):
            return line.removeprefix("Error: ")
    return lines[-1]


def _write_release_options(release: ChartRelease, scratch: str) -> list[str]:
    """Write the release's values to files in `scratch`, and return the helm options for the release."""
    options = ["--namespace", release.namespace or "default"]
    for number, values in enumerate(release.values_texts):
        file = os.path.join(scratch, f"{number}.yaml")
        with open(file, "wb") as stream:
            stream.write(values.encode())
        options += ["--values", file]
    for setting in release.set_arguments:
        options += ["--set", setting]
    return options
