"""Report the safeguards, such as `protect`, that are off only because the config file lacks their key.

A key that is explicitly `false` is the user's choice, and is not reported.
"""

from collections.abc import Iterator

from guards.core.wording import few
from workflows.verify.configs import Entry, entries_in
from workflows.verify.findings import Finding, warning
from workflows.verify.tree import Tree

_ESSENTIAL_KEYS = ("protect", "preconditions.allVolumes")
"""The keys without which enforce mode can lose data."""
_PRECONDITIONS = (
    "references",
    "hosts",
    "talosctl",
    "images",
    "localVolumes",
    "allVolumes",
    "disruptionBudgets",
    "workloads",
)
_SAFEGUARD_KEYS = (
    "enforce",
    "protect",
    "tryHooks",
    "storage",
    "checks",
    *(f"preconditions.{key}" for key in _PRECONDITIONS),
)


def dropped(tree: Tree, before: Tree, since: str) -> Iterator[Finding]:
    """Warn about each cluster with a safeguard that was on before the change, and whose key is now missing."""
    earlier = {(entry.file.place.path, str(entry)): entry for entry in entries_in(before.documents)}
    for entry in entries_in(tree.documents):
        old = earlier.get((entry.file.place.path, str(entry)))
        if old is None or _chooses_watch_mode(entry):
            continue

        if keys := [key for key in _SAFEGUARD_KEYS if old.enables(*key.split(".")) and _is_unset(entry, key)]:
            text = f"has lost {', '.join(keys)} since {since}; restore what you did not mean to turn off"
            yield warning("safeguard", f"Cluster {entry}", entry.node.place, text)


def unset(tree: Tree) -> Iterator[str]:
    """Yield a note on the important safeguards that the config file does not mention.

    These are not findings, because a valid config file of an earlier release lacks the keys too.
    """
    clusters: dict[str, list[str]] = {}
    for entry in entries_in(tree.documents):
        expected = _ESSENTIAL_KEYS if entry.enables("enforce") else ("enforce",)
        if keys := [key for key in expected if _is_unset(entry, key)]:
            clusters.setdefault(", ".join(keys), []).append(str(entry))

    for missing, names in clusters.items():
        yield f"not set, and so off for {few(names)}: {missing} (docs/configuration.md)"


def _chooses_watch_mode(entry: Entry) -> bool:
    return entry.setting("enforce") is not None and not entry.enables("enforce")


def _is_unset(entry: Entry, key: str) -> bool:
    if key == "preconditions.localVolumes" and entry.enables("preconditions", "allVolumes"):
        return False  # allVolumes includes the local volumes
    return entry.setting(*key.split(".")) is None
