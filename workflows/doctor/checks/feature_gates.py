"""Check the feature gates for in-place updates in Cluster API and its control-plane providers."""

from collections.abc import Iterator

from guards.core.wording import join_truncated
from guards.kube.fields import describe_object
from guards.kube.ports import Object
from workflows.doctor.checks.programs import CAPI_IMAGE, find_deployments
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.rows import ResultRow, failure_row, good, warning_row
from workflows.live.feature_gates import IN_PLACE_DRAIN_WARNING, IN_PLACE_FEATURE, has_feature_gate
from workflows.site.storage_expansion import cluster_storage_entries


def check_feature_gates(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Check that in-place updates are enabled in Cluster API's core if a provider enables them.

    Otherwise the provider's machines wait for an update that the core never performs. Also warn if they are enabled
    while a cluster has `storage` entries, because an in-place update does not drain the Node.
    """
    core_deployments = find_deployments(facts, CAPI_IMAGE)
    images = dict.fromkeys(adapter.image for adapter in facts.adapters)
    if not images:
        yield good("not needed: no cluster has a supported control plane")
    for image in images:
        provider_deployments = find_deployments(facts, image)
        if core_deployments and provider_deployments:
            yield _compare_gates(core_deployments[0], provider_deployments[0])
        else:
            missing_image = image if core_deployments else CAPI_IMAGE
            yield warning_row(f"no Deployment runs {missing_image}, so its feature gates are unknown")

    if core_deployments:
        yield from _warn_of_undrained_storage(facts, core_deployments[0])


def _compare_gates(core: Object, provider: Object) -> ResultRow:
    """Fail if the provider's Deployment enables in-place updates, but the core's lacks a feature gate for them."""
    if not has_feature_gate(provider, IN_PLACE_FEATURE):
        return good(f"{IN_PLACE_FEATURE} is off in {describe_object(provider)}")

    message = f"{IN_PLACE_FEATURE} is on in {describe_object(provider)}"
    if has_feature_gate(core, IN_PLACE_FEATURE) and has_feature_gate(core, "RuntimeSDK"):
        return good(message)
    return failure_row(f"{message}, but it or RuntimeSDK is off in {describe_object(core)}")


def _warn_of_undrained_storage(facts: DoctorFacts, core: Object) -> Iterator[ResultRow]:
    """Warn if the core's Deployment enables in-place updates while a cluster has `storage` entries."""
    site = facts.site
    with_storage = [
        f"{cluster.namespace}/{cluster.name}" for cluster in site.clusters if cluster_storage_entries(site, cluster)
    ]
    if with_storage and has_feature_gate(core, IN_PLACE_FEATURE):
        core_name = describe_object(core)
        message = f"{IN_PLACE_FEATURE} is on in {core_name}, and storage is set for {join_truncated(with_storage)}"
        yield warning_row(f"{message}. {IN_PLACE_DRAIN_WARNING}")
