"""Find the objects that a controller may rewrite after a commit has reconfigured that controller.

A commit can change machines without touching their manifests, by reconfiguring a controller that does. Three such
controllers are recognized: the cluster autoscaler, a runtime extension of Cluster API, and Flux's image automation. The
latter rewrites the lines that have a marker:

    version: v1.33.1  # {"$imagepolicy": "flux-system:kubernetes:tag"}
"""

import re
from collections.abc import Iterator

from guards.shared.naming import AUTOSCALER_PREFIX
from workflows.gitops.objects import Object, may_be_same_namespace
from workflows.gitops.tree import AppliedObject, Tree

IMAGE_AUTOMATION_GROUP = "image.toolkit.fluxcd.io"
_IMAGE_POLICY_MARKER = re.compile(r'\$imagepolicy"\s*:\s*"[^":]*:([^":]+)')


def find_workload_targets(tree: Tree, workload: AppliedObject) -> Iterator[AppliedObject]:
    """Yield the pools that the workload scales, and the ExtensionConfigs that it may serve."""
    applier, manifest = workload
    # The cluster autoscaler is started with `--cloud-provider=clusterapi`.
    is_autoscaler = "clusterapi" in repr(manifest.plain_data)
    for owner, target in tree.applied_objects:
        if is_autoscaler and AUTOSCALER_PREFIX in repr(target.plain_data):
            yield owner, target
        elif target.kind == "ExtensionConfig":
            service = target.root.at("spec", "clientConfig", "service")
            # The Service is often installed from elsewhere, so its selector cannot be relied on.
            namespace = manifest.namespace or applier.default_namespace
            if service and may_be_same_namespace(service.text("namespace"), namespace):
                yield owner, target


def find_image_targets(tree: Tree, changed_object: Object) -> Iterator[AppliedObject]:
    """Yield the objects with a value that Flux commits for this ImagePolicy, ImageRepository or automation."""
    policies = {changed_object.name}
    for _, policy in tree.applied_objects:
        if policy.root.text("spec", "imageRepositoryRef", "name") == changed_object.name:
            policies.add(policy.name)

    # An ImageUpdateAutomation commits the values of all policies, so any marker counts for it.
    is_automation = changed_object.kind == "ImageUpdateAutomation"
    for applier in tree.appliers:
        for path in sorted(applier.file_paths):
            marked_policies = set(_IMAGE_POLICY_MARKER.findall(tree.document_cache.read_text(path) or ""))
            if marked_policies & policies or (marked_policies and is_automation):
                # A file without objects of its own, such as a patch, can change any object of the build.
                targets = [target for target in applier.objects if target.file_path == path] or applier.objects
                for target in targets:
                    yield applier, target
