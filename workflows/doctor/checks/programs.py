"""Check that Cluster API and Argo run supported versions, going by the image tags of their Deployments."""

from collections.abc import Iterator

from guards.kube.access import CLUSTER
from guards.kube.fields import describe_object, get_int
from guards.kube.ports import Object
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import ALL_NAMESPACES, DEPLOYMENT, EVENT_SOURCE
from workflows.doctor.rows import ResultRow, failure_row, good, upgrade_row, warning_row
from workflows.holding.deployments import Version, find_container, format_version, read_image_version

CAPI_IMAGE = "cluster-api-controller"
ARGO_RELEASES: tuple[Version, ...] = ((3, 7, 18), (4, 0, 10), (4, 1, 2))
"""The oldest supported patch of each minor release of Argo Workflows. The last one is the newest that was tested."""
OLDEST_SUPPORTED: dict[str, tuple[Version, ...]] = {
    CAPI_IMAGE: ((1, 11, 0),),  # in older releases, the next worker may be deleted before the new one is reported
    "workflow-controller": ARGO_RELEASES,
    "argo-events": ((1, 9, 6),),
}
"""The oldest supported version of each controller, by image name. There may be one for each minor release."""
NEWEST_TESTED = {CAPI_IMAGE: (1, 14), "workflow-controller": ARGO_RELEASES[-1][:2], "argo-events": (1, 9)}
"""The newest minor release of each controller that was tested. A later one is reported as not checked."""
MAX_MINORS_PER_UPGRADE = 3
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

    message = f"{format_version(version)}, served at {served}"
    if not _is_supported(version, OLDEST_SUPPORTED[image]):
        return upgrade_row(message, _upgrade_advice(image, version))
    if not get_int(deployment, "status", "readyReplicas"):
        return failure_row(f"{message}; {describe_object(deployment)} is not ready")
    if minor_release(version) > NEWEST_TESTED[image]:
        return warning_row(
            f"not checked: {describe_object(deployment)} runs {format_version(version)}, "
            f"but the newest tested release is {format_version(NEWEST_TESTED[image])}; "
            "upgrade capi-rollout, or first roll a cluster that you can spare",
            "capi-rollout drill",
        )
    return good(message)


def _upgrade_advice(image: str, version: Version) -> str:
    """Return a sentence that says to which release to upgrade a controller that is too old."""
    oldest = next(supported for supported in OLDEST_SUPPORTED[image] if supported > version)
    if image != CAPI_IMAGE:
        name = "Argo Events" if image == "argo-events" else "Argo Workflows"
        return f"Upgrade {name} from {format_version(version)} to {format_version(oldest)} or a later patch."

    required = minor_release(oldest)
    major, minor = minor_release(version)
    furthest = (major, minor + MAX_MINORS_PER_UPGRADE)
    if furthest < required:
        target = f"{format_version(required)} in steps, first to at most {format_version(furthest)}"
    elif furthest == required:
        target = f"{format_version(furthest)}, and no further in one step"
    else:
        target = f"at least {format_version(required)}, and in one step to at most {format_version(furthest)}"

    return (
        f"Upgrade Cluster API from {format_version(version)} to {target}, with the clusterctl of that release: "
        "clusterctl upgrade apply --core cluster-api:VERSION"
    )


def minor_release(version: Version) -> tuple[int, int]:
    """Return the version without its patch number, such as (1, 11) for 1.11.2."""
    return version[:2]


def _is_supported(version: Version, oldest_patches: tuple[Version, ...]) -> bool:
    """Return whether a version is supported.

    `oldest_patches` lists the oldest supported patch of each minor release; later minor releases also pass.
    """
    for oldest_patch in oldest_patches:
        if minor_release(oldest_patch) == minor_release(version):
            return version >= oldest_patch
    return version >= oldest_patches[-1]


def find_deployments(facts: DoctorFacts, image: str) -> list[Object]:
    """Return the Deployments that run this image."""
    deployments = facts.list_objects(DEPLOYMENT, ALL_NAMESPACES)
    return [deployment for deployment in deployments if find_container(deployment, image)]
