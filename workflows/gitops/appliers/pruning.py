"""Predict what Argo CD, Flux and Helm do with an object that they no longer apply."""

from enum import Enum, auto
from typing import NamedTuple

from workflows.gitops.objects import FLUX_KUSTOMIZE_GROUP, Object

CASCADE_FINALIZER = "resources-finalizer.argocd.argoproj.io"
"""The finalizer with which a deleted Application deletes its objects."""
_AUTOMATED = "spec", "syncPolicy", "automated"
_SYNC_OPTIONS = "argocd.argoproj.io/sync-options"

PRUNE_FIELDS = {"Application": (*_AUTOMATED, "prune"), "Kustomization": ("spec", "prune")}
"""The field path of the prune setting, by the applier's kind. A HelmRelease has none, and always prunes."""


class PruneOutcome(Enum):
    """What happens to a live object after its manifest is no longer applied."""

    KEPT = auto()
    ON_REQUEST = auto()
    """Argo CD deletes the object when a person syncs with pruning, or confirms the deletion."""
    DELETED = auto()


class NoPruneAnnotation(NamedTuple):
    """An annotation that keeps an object, whether it leaves git or its applier is deleted."""

    key: str
    value: str

    def __str__(self) -> str:
        return f"{self.key}: {self.value}"


KEEP_ANNOTATIONS = {
    "Application": NoPruneAnnotation(_SYNC_OPTIONS, "Prune=false,Delete=false"),
    "Kustomization": NoPruneAnnotation(f"{FLUX_KUSTOMIZE_GROUP}/prune", "disabled"),
    "HelmRelease": NoPruneAnnotation("helm.sh/resource-policy", "keep"),
}
"""The annotation that stops pruning, by the applier's kind."""
_KEPT_BY_FLUX = (
    KEEP_ANNOTATIONS["Kustomization"],
    NoPruneAnnotation(f"{FLUX_KUSTOMIZE_GROUP}/reconcile", "disabled"),
    NoPruneAnnotation(f"{FLUX_KUSTOMIZE_GROUP}/ssa", "ignore"),
)


def predict_pruning(item: Object, before: Object | None, after: Object | None) -> PruneOutcome:
    """Return what happens to `item`, as it was last applied, once its applier no longer applies it.

    `before` and `after` are the Application, Kustomization or HelmRelease in the two commits. If only `after` is
    None, the applier is deleted. If both are, the applier is not in the repository and is assumed to prune.

    A commit that turns pruning off is not trusted: the applier may see the new manifests before its own new spec.
    """
    if before is None:
        is_protected = "Prune=false" in _sync_options(item) or _is_kept_by_flux(item) or _is_kept_by_helm(item)
        return PruneOutcome.KEPT if is_protected else PruneOutcome.DELETED
    if before.kind == "Application":
        if after is None:
            return _predict_argo_cd_cascade(item, before)
        return _predict_argo_cd_pruning(item, before, after)
    if before.kind == "HelmRelease":
        return PruneOutcome.KEPT if _is_kept_by_helm(item) else PruneOutcome.DELETED

    return _predict_flux_pruning(item, before, after)


def _predict_flux_pruning(item: Object, before: Object, after: Object | None) -> PruneOutcome:
    """Return what Flux does with an object that left its Kustomization, or whose Kustomization is deleted."""
    if after:
        deletes = any(_has_pruning_enabled(kustomization) for kustomization in (before, after))
    else:
        deletes = _deletes_its_objects(before)
    if deletes and not _is_kept_by_flux(item):
        return PruneOutcome.DELETED
    return PruneOutcome.KEPT


def _deletes_its_objects(kustomization: Object) -> bool:
    """Return whether a Flux Kustomization takes its objects along when it is deleted."""
    if kustomization.root.text("spec", "suspend") == "True":
        return False
    policy = kustomization.root.text("spec", "deletionPolicy") or "MirrorPrune"
    if policy == "MirrorPrune":
        return _has_pruning_enabled(kustomization)
    return policy != "Orphan"


def _predict_argo_cd_cascade(item: Object, application: Object) -> PruneOutcome:
    """Return what Argo CD does with an object whose Application is deleted."""
    finalizers = application.root.items("metadata", "finalizers")
    if not any(finalizer.text().startswith(CASCADE_FINALIZER) for finalizer in finalizers):
        return PruneOutcome.KEPT
    # Argo CD honors Helm's annotation too, and leaves CRDs out of a cascading deletion.
    if _is_kept_by_helm(item) or item.kind == "CustomResourceDefinition" or "Delete=false" in _sync_options(item):
        return PruneOutcome.KEPT
    if "Delete=confirm" in _sync_options(item):
        return PruneOutcome.ON_REQUEST
    return PruneOutcome.DELETED


def _predict_argo_cd_pruning(item: Object, before: Object, after: Object) -> PruneOutcome:
    is_automatic = _prunes_automatically(before) or _prunes_automatically(after)
    if "Prune=false" in _sync_options(item):
        return PruneOutcome.KEPT
    if is_automatic and "Prune=confirm" not in _sync_options(item):
        return PruneOutcome.DELETED
    return PruneOutcome.ON_REQUEST


def _prunes_automatically(application: Object) -> bool:
    return _has_pruning_enabled(application) and application.root.text(*_AUTOMATED, "enabled") != "False"


def _has_pruning_enabled(applier: Object) -> bool:
    return applier.root.text(*PRUNE_FIELDS[applier.kind]) == "True"


def _sync_options(item: Object) -> list[str]:
    return [option.strip() for option in item.root.text("metadata", "annotations", _SYNC_OPTIONS).split(",")]


def _is_kept_by_flux(item: Object) -> bool:
    for field in ("annotations", "labels"):
        if any(item.root.text("metadata", field, key).lower() == value for key, value in _KEPT_BY_FLUX):
            return True
    return False


def _is_kept_by_helm(item: Object) -> bool:
    key, value = KEEP_ANNOTATIONS["HelmRelease"]
    return item.root.text("metadata", "annotations", key) == value
