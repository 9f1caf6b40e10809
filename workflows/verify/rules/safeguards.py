"""Report the safeguards, such as `protect`, that are off only because the config file lacks their key.

A key that is explicitly `false` is the user's choice, and is not reported.
"""

from collections.abc import Iterator

from guards.core.wording import join_truncated
from workflows.verify.configs import ClusterEntry, find_cluster_entries
from workflows.verify.findings import VerifyFinding, make_warning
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


def check_dropped_safeguards(tree: Tree, before: Tree, since: str) -> Iterator[VerifyFinding]:
    """Warn about each cluster with a safeguard that was on before the change, and whose key is now missing."""
    earlier = {
        (entry.config_document.place.path, str(entry)): entry for entry in find_cluster_entries(before.documents)
    }
    for entry in find_cluster_entries(tree.documents):
        old = earlier.get((entry.config_document.place.path, str(entry)))
        if old is None or _chooses_watch_mode(entry):
            continue

        enabled_before = [key for key in _SAFEGUARD_KEYS if old.is_setting_enabled(*key.split("."))]
        if keys := [key for key in enabled_before if _is_unset(entry, key)]:
            text = f"has lost {', '.join(keys)} since {since}; restore what you did not mean to turn off"
            yield make_warning("safeguard", f"Cluster {entry}", entry.node.place, text)


def describe_unset_safeguards(tree: Tree) -> Iterator[str]:
    """Yield a note on the important safeguards that the config file does not mention.

    These are not findings, because a valid config file of an earlier release lacks the keys too.
    """
    clusters: dict[str, list[str]] = {}
    for entry in find_cluster_entries(tree.documents):
        expected = _ESSENTIAL_KEYS if entry.is_setting_enabled("enforce") else ("enforce",)
        if keys := [key for key in expected if _is_unset(entry, key)]:
            clusters.setdefault(", ".join(keys), []).append(str(entry))

    for missing, names in clusters.items():
        yield f"not set, and so off for {join_truncated(names)}: {missing} (docs/configuration.md)"


def _chooses_watch_mode(entry: ClusterEntry) -> bool:
    return entry.find_setting("enforce") is not None and not entry.is_setting_enabled("enforce")


def _is_unset(entry: ClusterEntry, key: str) -> bool:
    if key == "preconditions.localVolumes" and entry.is_setting_enabled("preconditions", "allVolumes"):
        return False  # allVolumes includes the local volumes
    return entry.find_setting(*key.split(".")) is None
