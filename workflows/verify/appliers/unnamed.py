"""Collect the folders and kustomizations that no Argo CD or Flux object refers to, but that a user
may apply manually.
"""

import os
from collections import Counter

from workflows.verify.appliers.context import Context
from workflows.verify.appliers.model import Applier, Engine
from workflows.verify.kustomize.build import Build
from workflows.verify.kustomize.transforms import Identity, identity
from workflows.verify.objects import grouped


def unnamed(context: Context, roots: list[str], loose: list[str], top: str) -> list[Applier]:
    """Build the kustomizations and manifest folders that nothing in the repository refers to.

    A user may apply any of them by hand, so each is returned as a separate source of deployed objects.
    """
    found = [Applier(f"kustomization {each}", Engine.UNKNOWN, [context.builder.build(each)]) for each in roots]
    for folder, paths in _groups(context, loose, top).items():
        items = [item for path in paths for item in context.sources.objects(path)]
        build = Build(folder, items, files=set(paths))
        found.append(Applier(f"folder {folder}", Engine.UNKNOWN, [build]))
    return found


def _groups(context: Context, paths: list[str], top: str) -> dict[str, list[str]]:
    """Split the files into groups that a user may apply together, keyed by folder.

    Normally all files form one group. But two folders that define the same object are assumed to be separate
    installations.

    For example, if `sites/a` and `sites/b` define the same object, there are up to four groups: `sites/a`, `sites/b`,
    the rest of `sites`, and the files outside `sites`.
    """
    parts = ((os.path.relpath(path, top).partition("/"), path) for path in paths)
    below = grouped((os.path.normpath(f"{top}/{first}") if deeper else top, path) for (first, deeper, _), path in parts)
    known = {folder: _identities(context, each) for folder, each in below.items()}
    owners = Counter(one for each in known.values() for one in set(each))
    together: list[str] = []
    found: dict[str, list[str]] = {}
    for folder, each in below.items():
        own = known[folder]
        if folder != top and (len(own) > len(set(own)) or any(owners[one] > 1 for one in own)):
            found |= _groups(context, each, folder)
        else:
            together += each
    return ({top: together} if together else {}) | found


def _identities(context: Context, paths: list[str]) -> list[Identity]:
    return [identity(item) for path in paths for item in context.sources.objects(path) if item.judged]
