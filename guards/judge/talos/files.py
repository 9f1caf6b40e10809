"""Check that Talos can write the files that a configuration lists in `machine.files`.

Talos creates files only under /var, with two exceptions. To append to a file or overwrite it, the file must exist.
"""

import posixpath
from collections.abc import Iterator

from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.successor import Successor
from guards.judge.talos.rendering import RenderedConfig
from guards.judge.talos.reporting import value_finding
from guards.shared.located import YamlNode


def unwritable_file(successor: Successor, rendering: RenderedConfig) -> Iterator[RuleFinding]:
    """Report each entry of `machine.files` that Talos cannot write. Talos fails only at boot, and then reboots."""
    if not rendering.is_exact:
        return

    created_paths = set()
    for file in rendering.main_document.items("machine", "files"):
        operation = file.text("op")
        path = file.text("path")
        if _depends_on_placeholder(successor, rendering, file):
            continue

        top_folder, _, _ = path.lstrip("/").partition("/")
        is_in_var = top_folder == "var"
        if operation not in ("create", "append", "overwrite"):
            text = (
                "an op in machine.files is not create, append or overwrite, so Talos fails at boot; correct it in git"
            )
            yield value_finding(successor, rendering, file, text)
        elif operation == "create" and not (is_in_var or _is_creatable_in_etc(path)):
            text = (
                "machine.files creates a file outside /var, so Talos fails at boot; move it under /var, "
                "or use `op: overwrite` for a file that Talos ships"
            )
            yield value_finding(successor, rendering, file, text)
        elif operation != "create" and is_in_var and path not in created_paths:
            text = (
                f"machine.files has `op: {operation}` under /var, where a new machine may lack the file; "
                "use `op: create`"
            )
            yield value_finding(successor, rendering, file, text, RuleLevel.WARNING)
        created_paths.add(path)


def _depends_on_placeholder(successor: Successor, rendering: RenderedConfig, file: YamlNode) -> bool:
    """Return whether the operation or the top-level folder is filled in later, as in `path: /${FOLDER}/motd`."""
    source_patch = rendering.find_source_patch(file)
    source_object = source_patch.config_object if source_patch else successor.pool
    placeholder = source_object.placeholder_pattern
    relative_path = file.text("path").lstrip("/")
    return bool(placeholder.search(file.text("op")) or placeholder.match(relative_path))


def _is_creatable_in_etc(path: str) -> bool:
    """Return whether the path is one of Talos' two exceptions: a static pod, or the container runtime's settings."""
    folder = posixpath.normpath(posixpath.dirname(path))
    return folder == "/etc/kubernetes/manifests" or path == "/etc/cri/conf.d/20-customization.part"
