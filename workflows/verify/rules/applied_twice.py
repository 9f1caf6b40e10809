"""Report objects that are sent to the same cluster twice.

An object's *applier* is the Argo CD Application, Flux object or plain folder that applies it.
"""

from collections.abc import Iterator
from typing import NamedTuple

from guards.core.wording import join_truncated
from workflows.verify.appliers.model import Applier
from workflows.verify.findings import VerifyFinding, make_error
from workflows.verify.objects import Object, ObjectKey
from workflows.verify.tree import AppliedObject, Tree


class _Clash(NamedTuple):
    """An object that two appliers send to the same cluster."""

    first: Applier
    second: Applier
    item: Object


def check_applied_twice(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield an error for objects that are applied twice.

    Two Applications or Kustomizations would overwrite each other forever.
    """
    clashes_by_pair: dict[tuple[str, str], list[_Clash]] = {}
    for (first_applier, first_copy), (applier, item) in _find_repeats(tree):
        if first_applier is not applier:
            pair = first_applier.identity, applier.identity
            clashes_by_pair.setdefault(pair, []).append(_Clash(first_applier, applier, item))
        elif first_copy is not item and applier.display_name.startswith("folder "):
            # Only a plain folder needs this finding. In a kustomization, a duplicate is a build error.
            place = first_copy.root.place
            text = f"is also in {place.path}:{place.line}, must be defined once: the last one applied wins"
            yield make_error("twice", item, item.root.place, text)

    for clashes in clashes_by_pair.values():
        yield _clash_finding(clashes)


def _find_repeats(tree: Tree) -> Iterator[tuple[AppliedObject, AppliedObject]]:
    """Yield (first, repeat) whenever an object is sent to a cluster that already gets it."""
    seen: dict[tuple[str, ObjectKey], AppliedObject] = {}
    for applier, item in tree.checked_objects:
        if not item.is_checked_kind or applier.is_suspended:
            continue
        key = _destination(applier), applier.object_key(item)
        if key in seen:
            yield seen[key], (applier, item)
        else:
            seen[key] = applier, item


def _destination(applier: Applier) -> str:
    """Return a key for the cluster to which an Application, Kustomization or folder is applied.

    Each folder that nothing refers to gets its own key, since it may be meant for a different cluster.
    """
    # `guessed_app_id` sets apart an Application that was guessed from a partly resolved ApplicationSet. Otherwise it is
    # empty.
    return applier.display_name if applier.manifest is None else applier.destination_cluster_id + applier.guessed_app_id


def _clash_finding(clashes: list[_Clash]) -> VerifyFinding:
    first, second, _ = clashes[0]
    assert second.manifest is not None
    names = join_truncated([str(clash.item) for clash in clashes])
    text = f"applies {names}, which {first.display_name} applies too, must be applied by one of them"
    return make_error("twice", second.manifest, second.manifest.root.place, text)
