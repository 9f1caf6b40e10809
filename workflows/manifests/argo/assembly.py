"""Turn a Hera WorkflowTemplate into its manifest, with all that Hera cannot express."""

from datetime import timedelta

from workflows.manifests.argo.isolated import WorkflowTemplate
from workflows.manifests.argo.key_order import sort_for_reading
from workflows.manifests.argo.pinning import pin_workflow_defaults
from workflows.manifests.argo.talosctl import with_talosctl
from workflows.manifests.metadata import Manifest
from workflows.site import Site


def assemble_manifest(
    site: Site,
    generated: WorkflowTemplate,
    *,
    retention: timedelta,
    extra_templates: list[Manifest],
    spec_overrides: Manifest,
) -> Manifest:
    """Return the finished manifest of the WorkflowTemplate `generated`.

    Args:
        retention: How long a finished Workflow is retained.
        extra_templates: The templates of hooks and their trials. They are appended unchanged, so a user's hook gets
            neither the talosctl sidecar nor the timeouts and retry settings of the orchestrator's own steps.
        spec_overrides: Fields of the spec that replace the generated values.
    """
    manifest = with_talosctl(site, generated.to_dict())
    manifest = pin_workflow_defaults(manifest, retention)

    templates = [*manifest["spec"]["templates"], *extra_templates]
    spec = manifest["spec"] | {"templates": templates} | spec_overrides
    return sort_for_reading(manifest | {"spec": spec})
