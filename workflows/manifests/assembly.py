"""Turn a Hera WorkflowTemplate into its manifest, with all that Hera cannot express."""

from datetime import timedelta

from workflows.manifests.isolated import WorkflowTemplate
from workflows.manifests.key_order import in_reading_order
from workflows.manifests.metadata import Manifest
from workflows.manifests.pinning import pinned
from workflows.manifests.talosctl import with_talosctl
from workflows.site import Site


def assemble(
    site: Site, generated: WorkflowTemplate, retention: timedelta, more: list[Manifest], fields: Manifest
) -> Manifest:
    """Return the manifest of `generated`, with the further templates `more` and the further `fields` of its spec.

    Only the templates of `generated` get the sidecar and the pinned defaults, so that neither reaches a user's hook.
    `retention` is how long a finished Workflow is retained.
    """
    template = pinned(with_talosctl(site, generated.to_dict()), retention)
    spec = template["spec"]
    return in_reading_order(template | {"spec": spec | {"templates": [*spec["templates"], *more]} | fields})
