"""Find the Argo CD instances that a repository configures, and which instance applies a given object.

Each argocd-cm ConfigMap counts as one instance. Settings can also be in a patch of that ConfigMap, in Helm values or in
the Argo CD operator's resource. Such settings are assigned to the instance whose files are nearest to them in the
repository.
"""

import os
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property
from pathlib import PurePath

from workflows.verify.appliers.model import Applier
from workflows.verify.objects import Object, same_namespace
from workflows.yamls.located import Node

SETTINGS = "argocd-cm"


class Spot:
    """The location of a manifest in the repository: its own file, and related files such as that of its Application.

    If the repository configures several Argo CD instances, the manifest is assigned to the one with the nearest files.
    """

    def __init__(self, paths: Iterable[str]) -> None:
        found = [PurePath(os.path.splitext(path)[0]) for path in paths]
        self._folders = {folder for path in found for folder in (path, *path.parents)}
        self._names = {name for path in found for name in path.parts}

    def nearness(self, other: "Spot") -> tuple[int, int]:
        """Return how close two paths in the repository are: (folders in common, names in common).

        For example, argocd/north and apps/north.yaml have the name "north" in common.
        """
        return len(self._folders & other._folders), len(self._names & other._names)


def _spot(applier: Applier, item: Object) -> Spot:
    return Spot((applier.home, applier.folder, item.path, applier.by.path if applier.by else item.path))


@dataclass(eq=False)
class ArgoCd:
    by: Applier
    """The Application, Kustomization or folder that applies this Argo CD instance's argocd-cm ConfigMap."""
    config: Object

    @cached_property
    def spot(self) -> Spot:
        return _spot(self.by, self.config)

    @property
    def files(self) -> set[str]:
        """Return the files from which this Argo CD instance's `argocd-cm` ConfigMap is built."""
        return self.by.files if any(build.folders for build in self.by.builds) else {self.config.path}


class ArgoCds:
    """The Argo CD instances that a GitOps repository configures."""

    def __init__(self, appliers: list[Applier], documents: list[Node], written: list[Object]) -> None:
        self._appliers = appliers
        self._found: dict[tuple[ArgoCd | None, str], list[Node]] = {}
        patches = [*filter(_is_config, written)]
        self.known = [ArgoCd(each, item) for each in appliers for item in _configs(each, patches)]
        claimed = {path for each in self.known for path in each.files} if len(self.known) > 1 else set[str]()
        self._documents = [each for each in documents if each.place.path not in claimed]

    def of(self, applier: Applier, item: Object) -> list[ArgoCd | None]:
        """Return the Argo CD instances that may sync this object.

        None in the list stands for an instance whose argocd-cm is not in the repository. If several instances are
        equally likely, all are returned. `verify` then checks each one, because a missing setting in the real instance
        can block a sync forever.
        """
        if len(self.known) < 2:
            return [*self.known] or [None]
        namespace, spot = applier.by.namespace if applier.by else "", _spot(applier, item)

        def fit(one: ArgoCd) -> tuple[bool | int, ...]:
            beside = same_namespace(one.config.namespace, namespace)
            return one.by.realm == applier.seat, beside, *one.spot.nearness(spot), one.by.reached

        return [*_best(self.known, fit)]

    def settings(self, one: ArgoCd | None, key: str) -> list[Node]:
        """Return every definition of the setting `key` for the Argo CD instance `one`, those in its argocd-cm first."""
        if (one, key) not in self._found:
            if one is None:
                found = settings_of(self._documents, key)
            else:
                others = [node for node in self.settings(None, key) if self._may_configure(one, node.place.path)]
                found = [*settings_of([one.config.root], key), *others]
            self._found[one, key] = found
        return self._found[one, key]

    def _may_configure(self, instance: ArgoCd, path: str) -> bool:
        """Return whether the settings in a file may reach the instance."""
        if instance not in self._nearest(path):
            return False
        applier = instance.by
        if applier.by is None:  # whoever applies argocd-cm by hand may apply this file too
            return True
        if path in instance.files or path in self._applied_files:
            return True
        # A chart that is not rendered may read any values file, but no manifest or patch.
        may_read_values = bool(applier.elsewhere) or any(build.partial for build in applier.builds)
        documents = [document for document in self._documents if document.place.path == path]
        return may_read_values and not any(document.at("kind") or document.at("data") for document in documents)

    @cached_property
    def _applied_files(self) -> set[str]:
        paths: set[str] = set()
        for applier in self._appliers:
            if applier.reached:
                paths.update(item.path for item in applier.objects)
        return paths

    def _nearest(self, path: str) -> list[ArgoCd]:
        spot = Spot([path])
        return _best(self.known, lambda one: one.spot.nearness(spot))


def _best(known: list[ArgoCd], fit: Callable[[ArgoCd], tuple[int, ...]]) -> list[ArgoCd]:
    """Return the Argo CD instances for which the function `fit` gives the highest score.

    If several tie, return all of them.
    """
    fits = {each: fit(each) for each in known}
    best = max(fits.values())
    return [each for each, its in fits.items() if its == best]


def _is_config(item: Object) -> bool:
    return item.kind == "ConfigMap" and item.name == SETTINGS


def _configs(applier: Applier, patches: list[Object]) -> list[Object]:
    """Return the argocd-cm ConfigMaps that an Application or Kustomization applies.

    If there are none, return its argocd-cm patches, whose base ConfigMap comes from a source that `verify` does not
    read.
    """
    return [*filter(_is_config, applier.objects)] or [item for item in patches if item.path in applier.files]


def settings_of(documents: list[Node], key: str) -> list[Node]:
    """Return every definition of an Argo CD setting in the documents: ConfigMaps, patches and Helm values."""
    return [each for node in documents for each in _values(node, key)]


def _values(node: Node, key: str) -> Iterator[Node]:
    if isinstance(node.value, dict) and key in node.value:
        yield node.value[key]
    for below in node.value.values() if isinstance(node.value, dict) else node.items():
        if isinstance(below.value, dict | list):
            yield from _values(below, key)
