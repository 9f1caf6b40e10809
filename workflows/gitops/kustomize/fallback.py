"""Let the real kustomize build what `KustomizeBuilder` cannot, and restore the source locations of its objects.

`KustomizeBuilder` reimplements kustomize. It knows the file and line of each value, but lacks features such as
`replacements`. The real program has every feature but reports no locations, so the two results are combined.

The program is the installed `kustomize` or `kubectl`. It sees only the files that `private_copy` writes.
"""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from guards.shared.located import SourceLocation, YamlNode, to_node
from guards.shared.yaml_reading import InvalidYaml, parse_documents
from workflows.gitops.findings import Severity, VerifyFinding
from workflows.gitops.kustomize.build import Build
from workflows.gitops.kustomize.private_copy import CopyError, KustomizationCopy
from workflows.gitops.kustomize.transforms import object_identity
from workflows.gitops.objects import Object, objects_in
from workflows.gitops.repository.files import is_within

INSTALL_HINT = "install kustomize or kubectl, and it is built with that"

OFF_SWITCH_VARIABLE = "CAPI_ROLLOUT_KUSTOMIZE"  # if `off`, every build is left to `KustomizeBuilder`
PROGRAMS = {"kustomize": "build", "kubectl": "kustomize"}  # the subcommand of each program, in order of preference
_INVALID_KUBECONFIG = "["
"""Some kubectl wrappers ask the API server for its version, by default on localhost. An invalid file stops that."""
BUILD_TIMEOUT_SECONDS = 60
MAX_OUTPUT_BYTES = 64 * 2**20


class BuildFailed(Exception):
    """Raised if the program produces no output that can be verified. The message gives the reason."""


def rebuild_with_kustomize(
    build: Build, kustomization: YamlNode, private_copy: KustomizationCopy, command: Sequence[str]
) -> Build:
    """Return the build with kustomize's objects in place of its errors. If that fails too, the errors stay.

    `command` runs kustomize on the files in `private_copy`. It is empty if no program is installed.
    """
    errors = [finding for finding in build.findings if finding.severity is Severity.ERROR]
    if not errors:
        return build

    try:
        folder = private_copy.add_kustomization(build.folder, kustomization)
        if not command:  # checked second, because installing kustomize helps only if the files can be copied
            findings = [_with_hint(finding, INSTALL_HINT) for finding in build.findings]
            return replace(build, findings=findings)
        output = run_build(command, private_copy.text_by_path, folder)
        documents = list(parse_documents(output, "the output of kustomize"))
    except (CopyError, BuildFailed, InvalidYaml) as error:
        return _hint_at_unsupported_features(build, f"kustomize cannot take over: {error}")

    kustomize_objects = []
    for document in documents:
        kustomize_objects += objects_in(document)
    objects = restore_locations(kustomize_objects, build.objects, errors[0].place)
    warnings = [finding for finding in build.findings if finding.severity is not Severity.ERROR]
    file_paths = build.file_paths | private_copy.source_paths
    return replace(build, objects=objects, findings=warnings, file_paths=file_paths, is_from_kustomize_binary=True)


def _hint_at_unsupported_features(build: Build, hint: str) -> Build:
    findings = []
    for finding in build.findings:
        if finding.rule == "unread":
            finding = _with_hint(finding, hint)
        findings.append(finding)
    return replace(build, findings=findings)


def _with_hint(finding: VerifyFinding, hint: str) -> VerifyFinding:
    if finding.severity is not Severity.ERROR:
        return finding
    return replace(finding, description=f"{finding.description}; {hint}")


def restore_locations(
    kustomize_objects: list[Object], builder_objects: list[Object], error_place: SourceLocation
) -> list[Object]:
    """Return kustomize's objects with the files and lines of their counterparts from `KustomizeBuilder`.

    A value that differs is located at `error_place`. Objects that kustomize names differently are paired by their order
    within their kind.
    """
    by_identity = {object_identity(item): item for item in builder_objects}
    kustomize_identities = {object_identity(item) for item in kustomize_objects}
    unpaired_by_kind: dict[str, list[Object]] = {}
    for item in builder_objects:
        if object_identity(item) not in kustomize_identities:
            unpaired_by_kind.setdefault(item.kind, []).append(item)

    objects = []
    for item in kustomize_objects:
        counterpart = by_identity.get(object_identity(item))
        if counterpart is None and unpaired_by_kind.get(item.kind):
            counterpart = unpaired_by_kind[item.kind].pop(0)

        if counterpart is None:
            root = to_node(item.root.to_python(), error_place)
            objects.append(Object(root))
        else:
            root = _copy_locations(item.root, counterpart.root, error_place)
            objects.append(Object(root, counterpart.former_names))
    return objects


def _copy_locations(node: YamlNode, counterpart: YamlNode | None, error_place: SourceLocation) -> YamlNode:
    """Return kustomize's value with the locations of `counterpart`, the same value from `KustomizeBuilder`."""
    if counterpart is None or type(node.value) is not type(counterpart.value):
        return to_node(node.to_python(), error_place)
    if isinstance(node.value, dict):
        fields = {}
        for key, child in node.value.items():
            fields[key] = _copy_locations(child, counterpart.value.get(key), error_place)
        return YamlNode(fields, counterpart.place)
    if isinstance(node.value, list):
        items = [_copy_locations(child, counterpart.at(index), error_place) for index, child in enumerate(node.value)]
        return YamlNode(items, counterpart.place)
    if node.value == counterpart.value:
        return counterpart
    return YamlNode(node.value, error_place)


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
