"""Helm charts in the tree. They are rendered with `helm template`, and only on request.

While a tree is loaded, `Charts` is used in this order:

1. `find_chart_folder` tells which files belong to a chart, so that they are not taken for plain manifests.
2. `build` renders a chart with the values of an Application or HelmRelease. The caller adds it to `used_folders`.
3. `build_unused` renders the charts that nothing refers to, with their default values.

Without `--helm`, or if helm fails, the result is a *partial* build, which has a finding in place of the chart's
objects. The finding's rule is `unread` if the chart may well be correct, and `build` if a release of it is broken.

A chart is untrusted, so helm runs with limits on its time, its output and the files that it reads.

`verify` renders a chart offline. If a template calls `lookup` to read the cluster, or `now` to read the clock, the
deployed objects may differ from the rendered ones. `_find_external_input` detects this by searching the text of the
template *actions*, which are the parts between `{{` and `}}`. It evaluates nothing, so a call in a branch that is never
taken counts too.
"""

import json
import os
import re
import subprocess
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass

from guards.core.wording.phrases import join_truncated
from guards.shared.located import SourceLocation, YamlNode, to_node
from guards.shared.yaml_reading import InvalidYaml, parse_documents
from workflows.gitops.findings import VerifyFinding, build_and_verify_command, make_error, make_warning
from workflows.gitops.kustomize.build import Build
from workflows.gitops.objects import objects_in
from workflows.gitops.repository.files import FileReader, UnreadableFile, Worktree, is_within, path_prefixes
from workflows.terminal import shell

_MISSING_DEPENDENCY_ERROR = "missing in charts/ directory"
"""Part of helm's error message if `helm dependency build` has not been run. Argo CD and Flux run it themselves."""
_HELM_HINT = "`--helm` does it with helm on PATH"
_CHART_ENTRY = re.compile(r"templates|charts|crds|files|ci|tests|Chart\.yaml|values.*")
"""Names of files and folders that belong to a chart, by Helm's rules or by convention."""
_SOURCE_COMMENT = re.compile(r"^# Source: [^/\n]+/(.*)$", re.MULTILINE)
"""Matches helm's comment above each manifest, and captures the template's path within the chart."""

HELM_TIMEOUT_SECONDS = 120
MAX_OUTPUT_CHARS = 64 * 2**20

_CLUSTER_LOOKUP = re.compile(r"\blookup\s+[\"$.(]|\.Capabilities\b|\.Release\.(IsUpgrade|IsInstall|Revision)\b")
"""Matches the template expressions that read the cluster or the release's history."""
_VARYING_CALL = re.compile(r"(?<![\w.$])(now|ago|date|dateInZone|htmlDate|randInt|shuffle)\b")
"""Matches the template functions whose result depends on the time or on chance.

Two renderings in a row may agree, as with today's date, although the deployed chart differs. Functions that return
random text are not listed, because their output differs in every rendering.
"""
_NOT_CODE = re.compile(r'^[-\s]*/\*.*|"[^"]*"', re.DOTALL)  # a comment or a string in a template action


class RenderError(Exception):
    """Raised if helm produces no output that can be verified. The message gives the reason."""


@dataclass(frozen=True, slots=True)
class ChartRelease:
    """One Helm release of a chart. `values_texts` holds YAML texts, of which later ones take precedence."""

    name: str
    namespace: str
    values_texts: tuple[str, ...]
    node: YamlNode  # the YAML node that declares the release
    set_arguments: tuple[str, ...] = ()  # `key=value` arguments for `--set`
    values_files: tuple[str, ...] = ()  # the files from which `values_texts` were read


class Charts:
    """The Helm charts in the repository being verified.

    `helm` is the helm program, or None to report the charts without rendering them. A symlink in a chart must not point
    outside the folder `top`, because helm would follow it.
    """

    def __init__(self, paths: Iterable[str], helm: str | None, top: str, files: FileReader | None = None) -> None:
        folders = {os.path.dirname(path) or "." for path in paths if os.path.basename(path) == "Chart.yaml"}
        self._top = os.path.realpath(top)
        self._root_charts = {folder for folder in folders if os.path.realpath(folder) == self._top}
        self.folders = {folder for folder in folders if not self._is_subchart(folders, folder)}
        """Folders of the charts that are not subcharts."""
        self.used_folders: set[str] = set()
        """Folders of the charts that an Argo CD Application or Flux HelmRelease in this repository uses."""
        self._helm = helm
        self.can_render = helm is not None
        self._files = files or Worktree()

    def find_chart_folder(self, path: str) -> str | None:
        return self._find_outermost_chart(self.folders, path)

    def _is_subchart(self, chart_folders: set[str], folder: str) -> bool:
        outermost = self._find_outermost_chart(chart_folders, folder)
        return outermost is not None and outermost != folder

    def _find_outermost_chart(self, chart_folders: set[str], path: str) -> str | None:
        for folder in (".", *path_prefixes(path)):
            if folder in chart_folders and self._belongs_to_chart(folder, path):
                return folder
        return None

    def _belongs_to_chart(self, chart_folder: str, path: str) -> bool:
        """A chart at the repository root has only the usual chart files, or it would claim every manifest."""
        if chart_folder not in self._root_charts:
            return True
        top_level_name = os.path.relpath(path, chart_folder).partition("/")[0]
        return bool(_CHART_ENTRY.fullmatch(top_level_name))

    def is_template(self, path: str) -> bool:
        return self.find_chart_folder(path) is not None and "templates" in path.split("/")[:-1]

    def build(self, folder: str, release: ChartRelease | None) -> Build:
        """Render a chart. Without a release, use the chart's default values."""
        chart_file = os.path.normpath(f"{folder}/Chart.yaml")
        values_files = release.values_files if release else ()
        build = Build(folder, is_chart=True, values_files=set(values_files))
        build.file_paths.add(chart_file)
        place = release.node.place if release else SourceLocation(chart_file, 1)

        if self._helm is None:
            text = f"the chart {folder} is not rendered, its objects are not verified; {_HELM_HINT}"
            command = _verify_command(folder, release)
            build.findings.append(make_warning("unread", place.path, place, text, next=command))
            build.is_partial = True
            return build

        try:
            manifests, external_input = _render_chart(self._helm, folder, release, self._files, self._top)
            build.external_input_description = external_input
            _add_rendered_objects(build, folder, manifests, place)
        except RenderError as error:
            build.findings.append(_render_failure(folder, release, place, str(error)))
            build.is_partial = True
        return build

    def build_unused(self, folders: list[str]) -> list[Build]:
        """Render the charts that no Application or HelmRelease uses, with their default values.

        Without helm, return a single warning for all these charts, because there may be hundreds.
        """
        if self._helm is not None or len(folders) < 2:
            return [self.build(folder, None) for folder in folders]

        place = SourceLocation(os.path.normpath(f"{folders[0]}/Chart.yaml"), 1)
        names = join_truncated(folders)
        text = f"{len(folders)} charts are not rendered ({names}), their objects are not verified; {_HELM_HINT}"
        command = "capi-rollout verify . --helm"
        unread = make_warning("unread", place.path, place, text, next=command)
        return [Build(folders[0], findings=[unread], is_partial=True, is_chart=True)]


def _render_failure(folder: str, release: ChartRelease | None, place: SourceLocation, error: str) -> VerifyFinding:
    """Return an error, or only a warning if the chart lacks its dependencies or needs values from elsewhere."""
    template_command = f"helm template {shell.quote_path(folder)}"
    if _MISSING_DEPENDENCY_ERROR in error:
        text = f"the chart {folder} needs charts that are not in this tree, its objects are not verified"
        command = f"helm dependency build {shell.quote_path(folder)}"
        return make_warning("unread", place.path, place, text, next=command)
    if release is None:
        text = f"the chart {folder} cannot be rendered with its own values, its objects are not verified: {error}"
        return make_warning("unread", place.path, place, text, next=template_command)
    return make_error(
        "build", place.path, place, f"the chart {folder} cannot be rendered: {error}", next=template_command
    )


def _add_rendered_objects(build: Build, folder: str, helm_output: str, place: SourceLocation) -> None:
    """Add the objects in helm's output to the build.

    Each is located at line 1 of its template, because an output line cannot be traced to a template line.
    """
    for manifest_text in re.split(r"^---$", helm_output, flags=re.MULTILINE):
        source_comment = _SOURCE_COMMENT.search(manifest_text)
        path = os.path.normpath(f"{folder}/{source_comment[1]}") if source_comment else place.path
        try:
            for document in parse_documents(manifest_text, path):
                build.objects += objects_in(to_node(document.to_python(), SourceLocation(path, 1)))
        except InvalidYaml as error:
            message = f"is not YAML once it is rendered: {error}"
            build.findings.append(make_error("not-yaml", path, SourceLocation(path, 1), message))
        build.file_paths.add(path)


def _verify_command(folder: str, release: ChartRelease | None) -> str:
    """Return the shell command with which the user can render the chart and verify the result."""
    name = f"{shell.name_or_placeholder(release.name)} " if release else ""
    return build_and_verify_command(f"helm template {name}{shell.quote_path(folder)}")


def _render_chart(helm: str, folder: str, release: ChartRelease | None, files: FileReader, top: str) -> tuple[str, str]:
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
        external_input = _find_external_input(folder, release)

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


def _find_external_input(folder: str, release: ChartRelease | None) -> str:
    """Name what can make the chart render differently when it is deployed. Empty if nothing can.

    The result completes the sentence "the output of the chart depends on ...".
    """
    texts = list(_templates_and_values(folder))
    if release:  # `tpl` renders a value as a template
        texts += [*release.values_texts, *release.set_arguments]
    for text in texts:
        for after_braces in text.split("{{")[1:]:
            if _CLUSTER_LOOKUP.search(after_braces):
                return "the cluster"
            action = after_braces.partition("}}")[0]
            if _VARYING_CALL.search(_NOT_CODE.sub("", action)):
                return "the time or on chance"
    return ""


def _templates_and_values(folder: str) -> Iterator[str]:
    """Yield the text of the templates and default values of a chart on disk, and of its unpacked subcharts."""
    for parent, _, names in os.walk(folder):
        has_templates = "templates" in os.path.relpath(parent, folder).split(os.sep)
        for name in names:
            if has_templates or name == "values.yaml":
                with suppress(UnreadableFile):
                    yield Worktree().read_text(f"{parent}/{name}") or ""


def serialize_values(values: YamlNode) -> str:
    """Serialize Helm values as JSON, which is valid YAML."""
    return json.dumps(values.to_python())
