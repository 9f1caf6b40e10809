"""Report a changed Application, ApplicationSet or Flux object whose output is not fully known.

This check starts from the manifest, so it also covers one from which nothing was rendered.
"""

from collections.abc import Iterator
from dataclasses import replace

from workflows.plan.accounting.appliers import applies_machines
from workflows.plan.accounting.fields import is_path_under, significant_edits
from workflows.plan.accounting.model import Doubt, GitRange, ObjectDiff, TreeApplier, doubt_from_diff
from workflows.verify.appliers.model import Applier, Engine


def find_manifest_doubts(
    commits: GitRange, difference: ObjectDiff, rendered_appliers: list[TreeApplier]
) -> Iterator[Doubt]:
    """Yield a doubt about a changed Application, ApplicationSet or Flux object whose output is not fully known.

    `rendered_appliers` are the appliers that were rendered from that manifest. `assess_applier` examines their content.
    """
    is_application_set = difference.latest_object.kind == "ApplicationSet"
    if difference.blind_spot or not rendered_appliers:
        text = f"{difference.change_description}, and nothing in this tree shows what it applies"
    elif is_application_set and not _is_application_set_rendered(difference, rendered_appliers):
        text = f"{difference.change_description}, and not all that it generates is rendered"
    else:
        return

    concerns_machines = any(applies_machines(applier) for _, applier in rendered_appliers)
    appliers = rendered_appliers or _hypothetical_appliers(commits, difference)
    yield replace(doubt_from_diff(difference, text), is_always_reported=concerns_machines, unrendered_appliers=appliers)


def _is_application_set_rendered(difference: ObjectDiff, rendered_appliers: list[TreeApplier]) -> bool:
    """Return whether the generated Applications were all rendered, and show the whole change of the ApplicationSet."""
    for _, applier in rendered_appliers:
        if _has_unresolved_parameter(applier) or applier.external_source_description:
            return False
    if not difference.is_edit:
        return True
    # Only these two fields show in the generated Applications.
    rendered_fields = ("spec.generators", "spec.template")
    return all(is_path_under(path, rendered_fields) for path in significant_edits(*difference.object_versions))


def _has_unresolved_parameter(applier: Applier) -> bool:
    """Return whether a generated Application still has a placeholder such as `{{name}}` in any field."""
    return applier.manifest is not None and "{{" in repr(applier.manifest.root.to_python())


def _hypothetical_appliers(commits: GitRange, difference: ObjectDiff) -> list[TreeApplier]:
    """Return the appliers that a manifest would be if somebody applied it by hand."""
    appliers = []
    for manifest in difference.object_versions:
        namespace = manifest.root.text("spec", "targetNamespace") or manifest.namespace
        applier = Applier(
            display_name=str(manifest),
            gitops_engine=Engine.UNKNOWN,
            builds=[],
            manifest=manifest,
            default_namespace=namespace,
            is_deployed=False,
        )
        appliers.append((commits.after, applier))
    return appliers
