"""The steps of `install` that export the manifests into the overlay folder, and apply them with kubectl."""

import re
import shlex
import shutil
import subprocess
from collections.abc import Collection
from functools import partial
from pathlib import Path

from guards.core.wording.phrases import format_count, join_truncated
from guards.exits import Exit
from guards.kube.access import ROLLOUT_PERMIT
from guards.kube.api.client import Client
from guards.kube.api.connect import IN_CLUSTER
from guards.kube.errors import NotServed
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import BINDING, POLICY
from workflows.exporter.changes import Change
from workflows.exporter.for_commands import export_files
from workflows.exporter.gate_notes import crd_install_note
from workflows.exporter.overlay import BUNDLE_FOLDER
from workflows.exporter.replacement_notes import new_pool_notes
from workflows.init import management
from workflows.install import gates, objects
from workflows.install.steps import InstallStep
from workflows.live.batching import batching
from workflows.site import Site
from workflows.terminal.console import print_message
from workflows.terminal.options import load_site
from workflows.terminal.problem import CommandError

_KUBECTL_TIMEOUT_SECONDS = 300  # after which kubectl counts as hung
_GATE_KINDS = (ROLLOUT_PERMIT, POLICY, BINDING)


def export_steps(site: Site, path: Path, *, applies: bool) -> tuple[list[InstallStep], list[str]]:
    """Return the step that writes the files, unless they are up to date, and the notes of `export`.

    `applies` is whether `install` will also apply the files.
    """
    export = export_files(site, path.parent, check=True)
    if not export.has_image:
        raise CommandError(Exit.REFUSED, f"{site.image.placeholder_warning} Nothing was changed")

    todos = [todo.text().rstrip() for todo in export.todos]
    # A todo is an edit that `export` leaves to the user. Until it is made, kubectl would miss some objects.
    would_apply_partly = applies and bool(todos)
    # This is refused even with --no-apply: a binding whose RolloutPermit is in another namespace rejects every update.
    would_move_objects = any(todo.moved for todo in export.todos)
    if would_apply_partly or would_move_objects:
        raise CommandError(Exit.REFUSED, "\n".join([*todos, "Nothing was changed. Next: make these edits"]))

    notes = [*todos, *export.notes, *new_pool_notes(export.changes)]
    notes += [export.validation, *export.not_checked, export.placeholder]
    notes = [note for note in notes if note and note != crd_install_note(path.parent)]  # `install` creates the CRD
    if not export.changes:
        return [], notes

    def write() -> None:
        export_files(load_site(path, for_export=True), path.parent, check=False)

    details = _describe_changes(export.changes)
    return [InstallStep(f"Export the manifests into {path.parent / 'overlay'}", write, details)], notes


def _describe_changes(changes: Collection[Change]) -> tuple[str, ...]:
    if all(change.old is None for change in changes):
        return (f"create {len(changes)} files",)
    return tuple(f"{change.verb} {change.path}" for change in changes)


def apply_step(client: Client, facts: DoctorFacts, root: Path, kubeconfig: str | None) -> InstallStep:
    """Return the step that applies the export. Raise `CommandError` if kubectl or a permission is missing."""
    if not shutil.which("kubectl"):
        advice = "install it, or pass --no-apply"
        raise CommandError(Exit.USAGE, f"kubectl is not on PATH. Nothing was changed. Next: {advice}")

    references = objects.list_exported(facts.site)
    reader = batching(client)
    missing = [reference for reference in references if not _exists(reader, reference)]
    _require_permissions(client, missing)

    details = [f"create {line}" for line in objects.summarize_by_kind(missing)]
    existing_count = len(references) - len(missing)
    if existing_count:
        details.append(f"bring {format_count(existing_count, 'existing object')} in line with the files")

    exported_kinds = {reference.kind for reference in references}
    run = partial(_apply, client, facts, root / BUNDLE_FOLDER, kubeconfig, exported_kinds)
    return InstallStep(f"Apply {root / BUNDLE_FOLDER} to the management cluster", run, tuple(details))


def may_create_a_namespace(root: Path) -> bool:
    """Return whether the user has added a Namespace to the overlay. `export` writes none."""
    for path in root.glob("overlay/**/*.y*ml"):
        if path.is_file() and re.search(rb"(?m)^kind: *Namespace\b", path.read_bytes()):
            return True
    return False


def _require_permissions(client: Client, missing: list[objects.ObjectReference]) -> None:
    """Refuse an installation of which kubectl could create only a part."""
    kinds_and_namespaces = []
    for reference in missing:
        # The kind RolloutPermit cannot be discovered before its CRD exists.
        is_permit = reference.kind == ROLLOUT_PERMIT.name
        kind = ROLLOUT_PERMIT if is_permit else objects.discover_kind(client, reference)
        kinds_and_namespaces.append((kind, reference.namespace))

    denied_resources = []
    for kind, namespace in dict.fromkeys(kinds_and_namespaces):
        if not client.allowed("create", kind.group, kind.plural, namespace):
            denied_resources.append(f"{kind.resource} in {namespace}" if namespace else kind.resource)
    if denied_resources:
        advice = "use an administrator's --context, or pass --no-apply"
        cause = f"you may not create {join_truncated(denied_resources)}"
        raise CommandError(Exit.FORBIDDEN, f"{cause}. Nothing was changed. Next: {advice}")


def _exists(client: Client, reference: objects.ObjectReference) -> bool:
    try:
        return objects.get_if_exists(client, reference) is not None
    except NotServed as error:
        if reference.kind == ROLLOUT_PERMIT.name:  # this step creates its CRD
            return False
        advice = "install that controller, or turn off the key in the config file that needs it"
        raise CommandError(error.exit, f"{error} Nothing was changed. Next: {advice}") from error


def _apply(client: Client, facts: DoctorFacts, folder: Path, kubeconfig: str | None, exported_kinds: set[str]) -> None:
    """Build the kustomization in `folder`, and apply it.

    The RolloutPermit CRD and the gate come first, so that nothing can start a run unless they were applied.
    """
    manifests = _run_kubectl(["kustomize", str(folder.absolute())])
    gates.require_safe_apply(client, facts)  # a commit may have arrived while the operator was reading
    if facts.site.enforced:
        management.install_permit_crd(client)

    connection_flags = []
    if kubeconfig:
        connection_flags += ["--kubeconfig", kubeconfig]
    if client.connection.context != IN_CLUSTER:
        # Name the context that the operator has agreed to, because the kubeconfig's current context may have changed.
        connection_flags += ["--context", client.connection.context]
    apply = [*connection_flags, "apply", "-f", "-"]
    if exported_kinds.issuperset(re.findall(r"(?m)^kind: (.*)", manifests)):
        # kubectl would parse the server's schema again for each object that exists, which takes most of its time.
        # Its built-in types give the same patch, but may be too old for another kind that the user has added.
        apply.append("--openapi-patch=false")
    gate, others = _split_off_gate(manifests)
    if gate:
        _run_kubectl(apply, gate)
    _run_kubectl(apply, others)


def _split_off_gate(manifests: str) -> tuple[str, str]:
    """Split kustomize's output into the gate, with each object before those that refer to it, and the rest."""
    documents = re.split(r"(?m)^---\n", manifests)
    gate = [document for kind in _GATE_KINDS for document in documents if f"kind: {kind.name}" in document.split("\n")]
    others = [document for document in documents if document not in gate]
    return "---\n".join(gate), "---\n".join(others)


def _run_kubectl(arguments: list[str], stdin: str = "") -> str:
    """Return kubectl's output, and print its warnings and errors."""
    command = ["kubectl", *arguments]
    try:
        process = subprocess.run(  # noqa: S603 - no shell is involved
            command,
            input=stdin,
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            timeout=_KUBECTL_TIMEOUT_SECONDS,
            check=False,
        )
    except subprocess.TimeoutExpired as error:
        message = f"{shlex.join(command)} has not finished after {_KUBECTL_TIMEOUT_SECONDS} s"
        raise CommandError(Exit.TIMED_OUT, message) from error

    if process.stderr:
        print_message(process.stderr.rstrip())
    if process.returncode:
        raise CommandError(Exit.REFUSED, f"{shlex.join(command)} failed with the errors above")
    return process.stdout
