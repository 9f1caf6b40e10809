"""Check the versions and feature gates of Cluster API and Argo, going by their Deployments."""

from collections.abc import Iterator

from guards.core.wording.phrases import join_truncated
from guards.kube.access import CLUSTER
from guards.kube.fields import describe_object, get_int
from guards.kube.ports import Object
from guards.shared.versions import Version
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import ALL_NAMESPACES, DEPLOYMENT, EVENT_SOURCE
from workflows.doctor.rows import ResultRow, failure_row, good, upgrade_row, warning_row
from workflows.holding.deployments import (
    IN_PLACE_DRAIN_WARNING,
    IN_PLACE_FEATURE,
    find_container,
    has_feature_gate,
    read_image_version,
)
from workflows.site.storage_levels import cluster_storage_entries

CAPI_IMAGE = "cluster-api-controller"
ARGO_RELEASES: tuple[Version, ...] = (Version(3, 7, 18), Version(4, 0, 10), Version(4, 1, 2))
"""The oldest supported patch of each minor release of Argo Workflows. The last one is the newest that was tested."""
_OLDEST_SUPPORTED: dict[str, tuple[Version, ...]] = {
    # In older releases, the next worker may be deleted before the new one is reported.
    CAPI_IMAGE: (Version(1, 11, 0),),
    "workflow-controller": ARGO_RELEASES,
    "argo-events": (Version(1, 9, 6),),
}
"""The oldest supported version of each controller, by image name. There may be one for each minor release."""
_NEWEST_TESTED = {
    CAPI_IMAGE: Version(1, 14),
    "workflow-controller": ARGO_RELEASES[-1].minor,
    "argo-events": Version(1, 9),
}
"""The newest minor release of each controller that was tested. A later one is reported as not checked."""
_MAX_MINORS_PER_UPGRADE = 3
"""The most minor releases that one upgrade of Cluster API may span.

clusterctl does not enforce this limit for an upgrade from below 1.10, so the advice states it.
"""


def check_cluster_api(facts: DoctorFacts) -> Iterator[ResultRow]:
    yield check_release(find_deployments(facts, CAPI_IMAGE), CAPI_IMAGE, facts.served_version(CLUSTER))


def check_argo_events(facts: DoctorFacts) -> Iterator[ResultRow]:
    if facts.site.events.enabled:
        yield check_release(find_deployments(facts, "argo-events"), "argo-events", facts.served_version(EVENT_SOURCE))
    else:
        yield good("not needed: events.enabled is false")


def check_release(deployments: list[Object], image: str, served: str) -> ResultRow:
    """Check that the first of the Deployments that run `image` is ready, and has a supported version.

    `served` is the API version of the controller's resources, and appears only in the message.
    """
    if not deployments:
        return warning_row(f"served at {served}; no Deployment runs {image}, so its version is unknown")

    deployment = deployments[0]
    version = read_image_version(deployment, image)
    if version is None:
        return warning_row(f"served at {served}; the image of {describe_object(deployment)} has no version tag")

    message = f"{version}, served at {served}"
    if not _is_supported(version, _OLDEST_SUPPORTED[image]):
        return upgrade_row(message, _upgrade_advice(image, version))
    if not get_int(deployment, "status", "readyReplicas"):
        return failure_row(f"{message}; {describe_object(deployment)} is not ready")
    if version.minor > _NEWEST_TESTED[image]:
        return warning_row(
            f"not checked: {describe_object(deployment)} runs {version}, "
            f"but the newest tested release is {_NEWEST_TESTED[image]}; "
            "upgrade capi-rollout, or first roll a cluster that you can spare",
            "capi-rollout drill",
        )
    return good(message)


def _upgrade_advice(image: str, version: Version) -> str:
    oldest = next(supported for supported in _OLDEST_SUPPORTED[image] if supported > version)
    if image != CAPI_IMAGE:
        name = "Argo Events" if image == "argo-events" else "Argo Workflows"
        return f"Upgrade {name} from {version} to {oldest} or a later patch."

    required = oldest.minor
    furthest = version.add_minors(_MAX_MINORS_PER_UPGRADE)
    if furthest < required:
        target = f"{required} in steps, first to at most {furthest}"
    elif furthest == required:
        target = f"{furthest}, and no further in one step"
    else:
        target = f"at least {required}, and in one step to at most {furthest}"

    return (
        f"Upgrade Cluster API from {version} to {target}, with the clusterctl of that release: "
        "clusterctl upgrade apply --core cluster-api:VERSION"
    )


def _is_supported(version: Version, oldest_patches: tuple[Version, ...]) -> bool:
    """`oldest_patches` has the oldest supported patch of each minor release. Later minor releases also pass."""
    for oldest_patch in oldest_patches:
        if oldest_patch.minor == version.minor:
            return version >= oldest_patch
    return version >= oldest_patches[-1]


def find_deployments(facts: DoctorFacts, image: str) -> list[Object]:
    deployments = facts.list_objects(DEPLOYMENT, ALL_NAMESPACES)
    return [deployment for deployment in deployments if find_container(deployment, image)]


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
    with_storage = []
    for cluster in site.clusters:
        if cluster_storage_entries(site, cluster):
            with_storage.append(f"{cluster.namespace}/{cluster.name}")
    if with_storage and has_feature_gate(core, IN_PLACE_FEATURE):
        core_name = describe_object(core)
        message = f"{IN_PLACE_FEATURE} is on in {core_name}, and storage is set for {join_truncated(with_storage)}"
        yield warning_row(f"{message}. {IN_PLACE_DRAIN_WARNING}")
