"""Checks of controller versions and feature gates, based on the Deployments that run their images."""

from collections.abc import Iterator

from guards.core.wording import few
from guards.kube.access import CLUSTER
from guards.kube.fields import describe, whole
from guards.kube.ports import Object
from workflows.doctor.facts import Facts
from workflows.doctor.kinds import DEPLOYMENT, EVENT_SOURCE, EVERYWHERE
from workflows.doctor.rows import Row, bad, good, too_old, unknown
from workflows.holding.deployments import Version, container_of, dotted, version_of
from workflows.live.feature_gates import IN_PLACE, UNDRAINED, enables
from workflows.site.storage_expansion import entries_of

CAPI = "cluster-api-controller"
ARGO_RELEASES: tuple[Version, ...] = ((3, 7, 18), (4, 0, 10), (4, 1, 2))
"""The oldest supported patch of each minor release of Argo Workflows. The last one is the newest that was tested."""
OLDEST_SUPPORTED: dict[str, tuple[Version, ...]] = {
    CAPI: ((1, 11, 0),),  # in older releases, the next worker may be deleted before the new one is reported
    "workflow-controller": ARGO_RELEASES,
    "argo-events": ((1, 9, 6),),
}
"""The oldest supported version of each controller, by image name. There may be one for each minor release."""
MINORS_AT_ONCE = 3
"""The most minor releases that one upgrade of Cluster API may span.

clusterctl does not enforce this limit for an upgrade from below 1.10, so the advice states it.
"""


def cluster_api(facts: Facts) -> Iterator[Row]:
    yield release(running(facts, CAPI), CAPI, facts.version(CLUSTER))


def argo_events(facts: Facts) -> Iterator[Row]:
    if facts.site.events.enabled:
        yield release(running(facts, "argo-events"), "argo-events", facts.version(EVENT_SOURCE))
    else:
        yield good("not needed: events.enabled is false")


def gates(facts: Facts) -> Iterator[Row]:
    """Check that in-place updates are enabled in Cluster API's core if a provider enables them.

    Otherwise the provider's machines wait for an update that the core never performs. Also warn if they are enabled
    while a cluster has `storage` entries, because an in-place update does not drain the Node.
    """
    core_deployments = running(facts, CAPI)
    images = dict.fromkeys(adapter.image for adapter in facts.adapters)
    if not images:
        yield good("not needed: no cluster has a supported control plane")
    for image in images:
        provider_deployments = running(facts, image)
        if core_deployments and provider_deployments:
            yield _compare_gates(core_deployments[0], provider_deployments[0])
        else:
            yield unknown(f"no Deployment runs {image if core_deployments else CAPI}, so its feature gates are unknown")

    site = facts.site
    with_storage = [f"{cluster.namespace}/{cluster.name}" for cluster in site.clusters if entries_of(site, cluster)]
    if with_storage and core_deployments and enables(core_deployments[0], IN_PLACE):
        message = f"{IN_PLACE} is on in {describe(core_deployments[0])}, and storage is set for {few(with_storage)}"
        yield unknown(f"{message}. {UNDRAINED}")


def _compare_gates(core: Object, provider: Object) -> Row:
    """Fail if the provider's Deployment enables in-place updates, but the core's lacks a feature gate for them."""
    if not enables(provider, IN_PLACE):
        return good(f"{IN_PLACE} is off in {describe(provider)}")
    if enables(core, IN_PLACE) and enables(core, "RuntimeSDK"):
        return good(f"{IN_PLACE} is on in {describe(provider)}")
    return bad(f"{IN_PLACE} is on in {describe(provider)}, but it or RuntimeSDK is off in {describe(core)}")


def release(deployments: list[Object], image: str, served: str) -> Row:
    """Check that the first of the Deployments that run `image` is ready, and has a supported version.

    `served` is the API version of the controller's resources, and appears only in the message.
    """
    if not deployments:
        return unknown(f"served at {served}; no Deployment runs {image}, so its version is unknown")

    deployment = deployments[0]
    version = version_of(deployment, image)
    if version is None:
        return unknown(f"served at {served}; the image of {describe(deployment)} has no version tag")

    message = f"{dotted(version)}, served at {served}"
    if not _is_supported(version, OLDEST_SUPPORTED[image]):
        return too_old(message, _upgrade_advice(image, version))
    if not whole(deployment, "status", "readyReplicas"):
        return bad(f"{message}; {describe(deployment)} is not ready")
    return good(message)


def _upgrade_advice(image: str, version: Version) -> str:
    """Return a sentence that says to which release to upgrade a controller that is too old."""
    oldest = next(supported for supported in OLDEST_SUPPORTED[image] if supported > version)
    if image != CAPI:
        name = "Argo Events" if image == "argo-events" else "Argo Workflows"
        return f"Upgrade {name} from {dotted(version)} to {dotted(oldest)} or a later patch."

    furthest = version[0], version[1] + MINORS_AT_ONCE
    if furthest < oldest[:2]:
        target = f"{dotted(oldest[:2])} in steps, first to at most {dotted(furthest)}"
    elif furthest == oldest[:2]:
        target = f"{dotted(furthest)}, and no further in one step"
    else:
        target = f"at least {dotted(oldest[:2])}, and in one step to at most {dotted(furthest)}"
    command = "clusterctl upgrade apply --core cluster-api:VERSION"
    return f"Upgrade Cluster API from {dotted(version)} to {target}, with the clusterctl of that release: {command}"


def _is_supported(version: Version, oldest_patches: tuple[Version, ...]) -> bool:
    """Return whether a version is supported.

    `oldest_patches` lists the oldest supported patch of each minor release; later minor releases also pass.
    """
    for oldest_patch in oldest_patches:
        if oldest_patch[:2] == version[:2]:
            return version >= oldest_patch
    return version >= oldest_patches[-1]


def running(facts: Facts, image: str) -> list[Object]:
    """Return the Deployments that run this image."""
    return [deployment for deployment in facts.all(DEPLOYMENT, EVERYWHERE) if container_of(deployment, image)]
