"""Pair each object with its version in an earlier commit, for the rules that judge changes."""

from collections import Counter
from collections.abc import Iterator

from guards.shared.located import SourceLocation
from workflows.gitops.appliers.model import Applier
from workflows.gitops.objects import Object, may_be_same_namespace
from workflows.gitops.tree import AppliedObject, ObjectChange, Tree
from workflows.terminal import shell


def git_diff_command(since: str, place: SourceLocation) -> str:
    """Return the git command that shows how a file has changed since the commit."""
    merge_base_flag = "" if since == "HEAD" else "--merge-base "  # ignore later commits on the base branch
    return f"git diff {merge_base_flag}{shell.quote_word(since)} -- {shell.quote_path(place.path)}"


def pair_with_base_objects(tree: Tree, before: Tree) -> list[ObjectChange]:
    """Return each object that also exists in the earlier commit, if both of its API versions are known."""
    return [pair for pair in pair_all_objects(tree, before) if not any(item.unknown_version_reason for _, item in pair)]


def pair_all_objects(tree: Tree, before: Tree) -> list[ObjectChange]:
    """Return each object that also exists in the earlier commit. All callers share the result."""
    for earlier, pairs in tree.comparison_cache:
        if earlier is before:
            return pairs
    pairs = list(_pair_objects(tree, before))
    tree.comparison_cache.append((before, pairs))
    return pairs


def _pair_objects(tree: Tree, before: Tree) -> Iterator[ObjectChange]:
    """Yield each object together with its version in the earlier commit.

    Separate installations may reuse a name, so objects are first paired by file and by the Application or
    Kustomization that applies them.

    An object that has moved is paired by name. A namespace that was only made explicit does not count as a difference.
    """
    earlier = dict(_with_unique_keys(before))
    current = dict(_with_unique_keys(tree))
    checked_appliers = set(tree.checked_appliers)

    removed: dict[tuple[str, str, str], list[AppliedObject]] = {}
    for key, (applier, item) in earlier.items():
        if key not in current:
            removed.setdefault((item.group, item.kind, item.name), []).append((applier, item))

    for key, (applier, item) in current.items():
        if applier not in checked_appliers:
            continue
        same_name = removed.get((item.group, item.kind, item.name), [])
        if old := earlier.get(key) or _find_moved_object(applier, item, same_name):
            yield ObjectChange((applier, item), old)


def _find_moved_object(applier: Applier, item: Object, same_name: list[AppliedObject]) -> AppliedObject | None:
    """Return the earlier version of a moved object: one with its name and namespace, preferably from the same file."""
    namespace = item.namespace or applier.default_namespace
    first_match = None
    for old_applier, old in same_name:
        if not may_be_same_namespace(old.namespace or old_applier.default_namespace, namespace):
            continue
        if old.file_path == item.file_path:
            return old_applier, old
        if first_match is None:
            first_match = old_applier, old
    return first_match


def _with_unique_keys(tree: Tree) -> Iterator[tuple[object, AppliedObject]]:
    """Yield each object with a key that is unique. One applier's manifest may be used for several clusters."""
    seen = Counter[object]()
    for applier, item in tree.applied_objects:
        location_key = applier.identity, item.file_path, applier.object_key(item)
        seen[location_key] += 1
        yield (location_key, seen[location_key]), (applier, item)
