"""The steps that export the manifests and apply them."""

import re
import shlex
import shutil
import subprocess
from functools import partial
from pathlib import Path

from guards.core.wording import few, plural
from guards.exits import Exit
from guards.kube.access import ROLLOUT_PERMIT
from guards.kube.api.client import Client
from guards.kube.api.service_account import IN_CLUSTER
from guards.kube.errors import NotServed
from workflows.doctor.facts import Facts
from workflows.exporter.for_commands import export_files
from workflows.exporter.gate_notes import crd_first
from workflows.exporter.overlay import BUNDLE
from workflows.init import register
from workflows.install import gates, objects
from workflows.install.steps import Step
from workflows.site import Site
from workflows.terminal.console import Problem, say
from workflows.terminal.options import load_site

TIMEOUT = 300
"""The seconds after which kubectl counts as hung."""


def export_steps(site: Site, path: Path, *, applies: bool) -> tuple[list[Step], list[str]]:
    """Return the step that writes the files, unless they are up to date, and the notes of `export`.

    `applies` is whether `install` will also apply the files.
    """
    export = export_files(site, path.parent, check=True)
    if not export.has_image:
        raise Problem(Exit.REFUSED, f"{site.image.placeholder_warning} Nothing was changed")

    todos = [todo.text().rstrip() for todo in export.todos]
    # A todo is an edit that `export` leaves to the user. Until it is made, kubectl would install only a part of the
    # objects. A kustomization that moves objects to another namespace is refused even without kubectl, because a
    # binding whose RolloutPermit is elsewhere rejects every update.
    if (todos and applies) or any(todo.moved for todo in export.todos):
        raise Problem(Exit.REFUSED, "\n".join([*todos, "Nothing was changed. Next: make these edits"]))

    notes = [*todos, *export.notes, export.validation, *export.not_checked, export.placeholder]
    notes = [note for note in notes if note and note != crd_first(path.parent)]  # `_apply` installs the CRD
    if not export.changes:
        return [], notes

    def write() -> None:
        export_files(load_site(path, for_export=True), path.parent, check=False)

    if all(change.old is None for change in export.changes):
        details: tuple[str, ...] = (f"create {len(export.changes)} files",)
    else:
        details = tuple(f"{change.verb} {change.path}" for change in export.changes)
    return [Step(f"Export the manifests into {path.parent / 'overlay'}", write, details)], notes


def apply_step(client: Client, facts: Facts, root: Path, kubeconfig: str | None) -> Step:
    """Return the step that applies the export with kubectl. Raise `Problem` if kubectl or a permission is missing."""
    if not shutil.which("kubectl"):
        raise Problem(Exit.USAGE, "kubectl is not on PATH. Nothing was changed. Next: install it, or pass --no-apply")

    references = objects.exported(facts.site)
    missing = [reference for reference in references if not _exists(client, reference)]
    _require_permissions(client, missing)

    details = [f"create {line}" for line in objects.by_kind(missing)]
    if len(missing) < len(references):
        details.append(f"bring {plural(len(references) - len(missing), 'existing object')} in line with the files")
    run = partial(_apply, client, facts, root / BUNDLE, kubeconfig)
    return Step(f"Apply {root / BUNDLE} to the management cluster", run, tuple(details))


def may_create_a_namespace(root: Path) -> bool:
    """Return whether the user has added a Namespace to the overlay. `export` writes none."""
    files = (path for path in root.glob("overlay/**/*.y*ml") if path.is_file())
    return any(re.search(rb"(?m)^kind: *Namespace\b", path.read_bytes()) for path in files)


def _require_permissions(client: Client, missing: list[objects.Reference]) -> None:
    """Refuse an installation of which kubectl could create only a part."""
    kinds_and_namespaces = []
    for reference in missing:
        # The kind RolloutPermit cannot be discovered before its CRD exists.
        kind = ROLLOUT_PERMIT if reference.kind == ROLLOUT_PERMIT.name else objects.kind_of(client, reference)
        kinds_and_namespaces.append((kind, reference.namespace))

    denied_resources = []
    for kind, namespace in dict.fromkeys(kinds_and_namespaces):
        if not client.allowed("create", kind.group, kind.plural, namespace):
            denied_resources.append(f"{kind.resource} in {namespace}" if namespace else kind.resource)
    if denied_resources:
        advice = "use an administrator's --context, or pass --no-apply"
        raise Problem(
            Exit.FORBIDDEN, f"you may not create {few(denied_resources)}. Nothing was changed. Next: {advice}"
        )


def _exists(client: Client, reference: objects.Reference) -> bool:
    try:
        return objects.get(client, reference) is not None
    except NotServed as error:
        if reference.kind == ROLLOUT_PERMIT.name:  # this step creates its CRD
            return False
        advice = "install that controller, or turn off the key in the config file that needs it"
        raise Problem(error.exit, f"{error} Nothing was changed. Next: {advice}") from error


def _apply(client: Client, facts: Facts, folder: Path, kubeconfig: str | None) -> None:
    """Build the kustomization in `folder`, and apply it. The RolloutPermit CRD is installed first."""
    manifests = _run_kubectl(["kustomize", str(folder.absolute())])
    gates.require_safe_apply(client, facts)  # a commit may have arrived while the operator was reading
    if facts.site.enforced:
        register.install(client)

    connection_flags = ["--kubeconfig", kubeconfig] if kubeconfig else []
    if client.connection.context != IN_CLUSTER:
        # Name the context that the operator has agreed to, because the kubeconfig's current context may have changed.
        connection_flags += ["--context", client.connection.context]
    _run_kubectl([*connection_flags, "apply", "-f", "-"], manifests)


def _run_kubectl(arguments: list[str], stdin: str = "") -> str:
    """Return kubectl's output, and print its warnings and errors."""
    command = ["kubectl", *arguments]
    try:
        process = subprocess.run(  # noqa: S603 - no shell is involved
            command, input=stdin, capture_output=True, encoding="utf-8", errors="replace", timeout=TIMEOUT, check=False
        )
    except subprocess.TimeoutExpired as error:
        raise Problem(Exit.TIMED_OUT, f"{shlex.join(command)} has not finished after {TIMEOUT} s") from error

    if process.stderr:
        say(process.stderr.rstrip())
    if process.returncode:
        raise Problem(Exit.REFUSED, f"{shlex.join(command)} failed with the errors above")
    return process.stdout
