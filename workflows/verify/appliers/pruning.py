"""Predict what Argo CD, Flux and Helm do with an object that they no longer apply.

An object's *applier* is the Application, Kustomization or HelmRelease that applies it.
"""

from enum import Enum, auto
from typing import NamedTuple

from workflows.verify.objects import FLUX, Object

CASCADES = "resources-finalizer.argocd.argoproj.io"
"""The finalizer with which a deleted Application deletes its objects."""
_AUTOMATED = "spec", "syncPolicy", "automated"
_SYNC_OPTIONS = "argocd.argoproj.io/sync-options"

PRUNES = {"Application": (*_AUTOMATED, "prune"), "Kustomization": ("spec", "prune")}
"""The field path of the prune setting, by the applier's kind. A HelmRelease has none, and always prunes."""


class Fate(Enum):
    """What happens to a live object after its manifest is no longer applied."""

    KEPT = auto()
    ON_REQUEST = auto()
    """Argo CD deletes the object when a person syncs with pruning, or confirms the deletion."""
    DELETED = auto()


class Mark(NamedTuple):
    """An annotation that keeps an object, whether it leaves git or its applier is deleted."""

    key: str
    value: str

    def __str__(self) -> str:
        return f"{self.key}: {self.value}"


MARKS = {
    "Application": Mark(_SYNC_OPTIONS, "Prune=false,Delete=false"),
    "Kustomization": Mark(f"{FLUX}/prune", "disabled"),
    "HelmRelease": Mark("helm.sh/resource-policy", "keep"),
}
"""The annotation that stops pruning, by the applier's kind."""
_KEPT_BY_FLUX = MARKS["Kustomization"], Mark(f"{FLUX}/reconcile", "disabled"), Mark(f"{FLUX}/ssa", "ignore")


def fate(item: Object, before: Object | None, after: Object | None) -> Fate:
    """Return what happens to `item`, as it was last applied, once its applier no longer applies it.

    `before` and `after` are the Application, Kustomization or HelmRelease in the two commits. If only `after` is
    None, the applier is deleted. If both are, the applier is not in the repository and is assumed to prune.

    A commit that turns pruning off is not trusted: the applier may see the new manifests before its own new spec.
    """
    if before is None:
        is_protected = "Prune=false" in _sync_options(item) or _is_kept_by_flux(item) or _is_kept_by_helm(item)
        return Fate.KEPT if is_protected else Fate.DELETED
    if before.kind == "Application":
        return _predict_argo_cd_pruning(item, before, after)
    if before.kind == "HelmRelease":
        return Fate.KEPT if _is_kept_by_helm(item) else Fate.DELETED

    deletes = (_has_pruning_enabled(before) or _has_pruning_enabled(after)) if after else _deletes_its_objects(before)
    return Fate.DELETED if deletes and not _is_kept_by_flux(item) else Fate.KEPT


def _deletes_its_objects(kustomization: Object) -> bool:
    """Return whether a Flux Kustomization takes its objects along when it is deleted."""
    policy = kustomization.root.text("spec", "deletionPolicy") or "MirrorPrune"
    deletes = _has_pruning_enabled(kustomization) if policy == "MirrorPrune" else policy != "Orphan"
    return deletes and kustomization.root.text("spec", "suspend") != "True"


def _predict_argo_cd_pruning(item: Object, before: Object, after: Object | None) -> Fate:
    """Return what Argo CD does with an object that left its Application, or whose Application is deleted."""
    if after is None:
        cascades = any(node.text().startswith(CASCADES) for node in before.root.items("metadata", "finalizers"))
        if not cascades or _is_kept_by_helm(item) or item.kind == "CustomResourceDefinition":
            return Fate.KEPT
        option, automatic = "Delete", True
    else:
        option = "Prune"
        automatic = _prunes_automatically(before) or _prunes_automatically(after)

    if f"{option}=false" in _sync_options(item):
        return Fate.KEPT
    return Fate.DELETED if automatic and f"{option}=confirm" not in _sync_options(item) else Fate.ON_REQUEST


def _prunes_automatically(application: Object) -> bool:
    return _has_pruning_enabled(application) and application.root.text(*_AUTOMATED, "enabled") != "False"


def _has_pruning_enabled(applier: Object) -> bool:
    return applier.root.text(*PRUNES[applier.kind]) == "True"


def _sync_options(item: Object) -> list[str]:
    return [option.strip() for option in item.root.text("metadata", "annotations", _SYNC_OPTIONS).split(",")]


def _is_kept_by_flux(item: Object) -> bool:
    for field in ("annotations", "labels"):
        if any(item.root.text("metadata", field, key).lower() == value for key, value in _KEPT_BY_FLUX):
            return True
    return False


def _is_kept_by_helm(item: Object) -> bool:
    key, value = MARKS["HelmRelease"]
    return item.root.text("metadata", "annotations", key) == value
