"""Find the objects that a controller rewrites, where the tree shows the link.

A commit can change machines without touching their manifests, by reconfiguring a controller that does. Three such
controllers are recognized: the cluster autoscaler, a runtime extension of Cluster API, and Flux's image automation. The
latter rewrites the lines that have a marker:

    version: v1.33.1  # {"$imagepolicy": "flux-system:kubernetes:tag"}
"""

import re
from collections.abc import Iterator

from workflows.verify.objects import AUTOSCALER, Object, same_namespace
from workflows.verify.tree import Applied, Tree

IMAGE_AUTOMATION = "image.toolkit.fluxcd.io"
_IMAGE_POLICY_MARKER = re.compile(r'\$imagepolicy"\s*:\s*"[^":]*:([^":]+)')


def by_workload(tree: Tree, workload: Applied) -> Iterator[Applied]:
    """Yield the pools that the workload scales, and the ExtensionConfigs that it may serve."""
    applier, item = workload
    # The cluster autoscaler is started with `--cloud-provider=clusterapi`.
    is_autoscaler = "clusterapi" in repr(item.plain)
    for owner, target in tree.applied:
        if is_autoscaler and AUTOSCALER in repr(target.plain):
            yield owner, target
        elif target.kind == "ExtensionConfig":
            service = target.root.at("spec", "clientConfig", "service")
            # The Service is often installed from elsewhere, so its selector cannot be relied on.
            if service and same_namespace(service.text("namespace"), item.namespace or applier.namespace):
                yield owner, target


def by_image_automation(tree: Tree, item: Object) -> Iterator[Applied]:
    """Yield the objects with a value that Flux commits for this ImagePolicy, ImageRepository or automation."""
    policies = {item.name}
    for _, policy in tree.applied:
        if policy.root.text("spec", "imageRepositoryRef", "name") == item.name:
            policies.add(policy.name)

    for applier in tree.appliers:
        for path in sorted(applier.files):
            marked_policies = set(_IMAGE_POLICY_MARKER.findall(tree.sources.text(path) or ""))
            # An ImageUpdateAutomation commits the values of all policies, so any marker counts for it.
            if marked_policies & policies or (marked_policies and item.kind == "ImageUpdateAutomation"):
                # A file without objects of its own, such as a patch, can change any object of the build.
                targets = [target for target in applier.objects if target.path == path] or applier.objects
                yield from ((applier, target) for target in targets)
