"""Find the edits of pools and Clusters whose effect cannot be decided from the manifests alone.

Whether a controller replaces machines for an edit, or a webhook rejects it, can depend on the live cluster, for
example on its release of Cluster API. Each such edit becomes a `Doubt`, so that `plan` says "cannot tell".
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.kube.access import CLUSTER
from workflows.plan.accounting.model import Doubt
from workflows.plan.changes import cluster_key_of
from workflows.verify.edits.consequences import Effect
from workflows.verify.edits.effect import find_resume_effects
from workflows.verify.edits.webhooks import find_admission_violations
from workflows.verify.objects import Object
from workflows.verify.rules.changes import pair_with_base_objects
from workflows.verify.rules.moved_fields import check_moved_fields
from workflows.verify.rules.rejected import report_admission_violation
from workflows.verify.tree import ObjectChange, Tree


def find_controller_doubts(after: Tree, before: Tree) -> Iterator[tuple[Doubt, list[Object]]]:
    """Yield each doubt with the objects that it concerns. The caller adds the changed files of those objects."""
    for pair in pair_with_base_objects(after, before):
        (_, new), (_, old) = pair
        if old.is_pool or old.is_kind(CLUSTER):
            for doubt in (*_possible_rollouts(pair), *_possible_rejections(new, old)):
                yield replace(doubt, cluster_key=cluster_key_of(after, pair.after), is_always_reported=True), [new]


def _possible_rollouts(pair: ObjectChange) -> Iterator[Doubt]:
    """Yield a doubt for each edited field that may replace machines, unless another field certainly does."""
    if pair.field_paths_with_effect(Effect.REPLACES):  # the rollout is certain
        return
    (_, new), (_, old) = pair
    consequences = pair.consequences if new.is_pool else find_resume_effects(new, old)
    for consequence in consequences:
        if consequence.effect is Effect.MAY_REPLACE:
            location = new.place(*consequence.field_path)
            yield Doubt(
                subject_name=str(new), location=location, message=consequence.description, changed_files=frozenset()
            )


def _possible_rejections(new: Object, old: Object) -> Iterator[Doubt]:
    """Yield a doubt for each edit that a webhook may reject."""
    if any(check_moved_fields(new)):  # a rule reports the fields of another API version
        return
    for violation in find_admission_violations(new, old):
        if not violation.is_certain:
            finding = report_admission_violation(new, violation)
            yield Doubt(
                subject_name=str(new),
                location=finding.place,
                message=finding.description,
                changed_files=frozenset(),
                finding=finding,
            )
