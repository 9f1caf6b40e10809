"""Check the versions and feature gates of Cluster API and Argo, going by their Deployments."""

from collections.abc import Iterator

from guards.core.wording.phrases import join_truncated
from guards.kube.access import CLUSTER
from guards.kube.fields import describe_object, get_int
from guards.kube.ports import Object
from guards.shared.releases import ARGO_EVENTS, ARGO_SECURITY_RELEASES, ARGO_WORKFLOWS, CLUSTER_API, Component
from guards.shared.versions import Version
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import ALL_NAMESPACES, DEPLOYMENT, EVENT_SOURCE
from workflows.doctor.rows import FOLLOW_UPGRADE_GUIDE, ResultRow, failure_row, good, upgrade_row, warning_row
from workflows.holding.deployments import (
    IN_PLACE_DRAIN_WARNING,
    IN_PLACE_FEATURE,
    find_container,
    has_feature_gate,
    read_image_version,
)
from workflows.site.storage_levels import cluster_storage_entries

CAPI_IMAGE = "cluster-api-controller"
_COMPONENT_BY_IMAGE = {CAPI_IMAGE: CLUSTER_API, "workflow-controller": ARGO_WORKFLOWS, "argo-events": ARGO_EVENTS}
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
    component = _COMPONENT_BY_IMAGE[image]
    if required := component.required_upgrade(version):
        return upgrade_row(message, _upgrade_advice(component, version, required))
    if not get_int(deployment, "status", "readyReplicas"):
        return failure_row(f"{message}; {describe_object(deployment)} is not ready")
    if component.is_newer(version):
        return warning_row(
            f"{describe_object(deployment)}: {component.describe_unknown(version)}; "
            "upgrade capi-rollout, or first roll a cluster that you can spare",
            "capi-rollout drill",
        )
    if component is ARGO_WORKFLOWS and (risk := _describe_argo_risk(version)):
        return warning_row(f"{message}; {risk}", FOLLOW_UPGRADE_GUIDE)
    return good(message)


def _describe_argo_risk(version: Version) -> str:
    """Return why a supported release of Argo Workflows should be upgraded, or "" if it has all known security fixes."""
    advised = _advised_argo(version)
    if advised <= version:
        return ""
    if advised.minor == version.minor:
        return f"it works, but lacks the security fixes of {advised}"
    return f"it works, but {version.minor} is no longer maintained, and lacks the security fixes of {advised}"


def _advised_argo(version: Version) -> Version:
    """Return the last security release of this line, or of the newest line if this one is not maintained."""
    in_line = (release for release in ARGO_SECURITY_RELEASES if release.minor == version.minor)
    return next(in_line, max(ARGO_SECURITY_RELEASES))


def _upgrade_advice(component: Component, version: Version, oldest: Version) -> str:
    if component is not CLUSTER_API:
        fixes = f" {_advised_argo(version)} has all known security fixes." if component is ARGO_WORKFLOWS else ""
        return f"Upgrade {component.name} from {version} to {oldest} or a later patch.{fixes}"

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
