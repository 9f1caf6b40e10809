"""The releases of other programs that this one knows. To learn a new release, edit this file and run `scripts/fix`.

One rule holds for a release that is newer than `Component.newest`, and for an API version that is newer than those of
its `Api`: it is not taken for another program or for an absent one, and its objects are not called malformed. The
answer is `Component.describe_unknown`, or `Api.explain_newer`.
The manual's tables of versions are generated from this module.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import NamedTuple

from guards.shared.versions import Version, scan_version

_API_VERSION = re.compile(r"v(\d{1,9})(?:(alpha|beta)(\d{1,9}))?")


class Api(NamedTuple):
    """The API versions at which this program can read the objects of a component."""

    group: str
    versions: tuple[str, ...]
    kinds: tuple[str, ...] = ()  # empty if the component has the group to itself

    def is_newer(self, version: str) -> bool:
        """Return whether the API version follows all known ones: v1beta1 < v1beta2 < v1 < v2alpha1."""
        return _order_of(version) > max(map(_order_of, self.versions))

    def explain_newer(self, version: str) -> str:
        """Return the answer for an object at a newer API version, and "" for any other."""
        if not self.is_newer(version):
            return ""
        newest = max(self.versions, key=_order_of)
        releases = " and ".join(f"{each.name} {each.newest}" for each in _COMPONENTS_BY_API[self])
        return f"{self.group}/{version} is not known: the newest known API version is {newest} (known up to {releases})"


def _order_of(api_version: str) -> tuple[int, str, int]:
    match = _API_VERSION.fullmatch(api_version)
    if match is None:
        return 0, "", 0
    return int(match[1]), match[2] or "stable", int(match[3] or 0)  # the stages are in alphabetical order


class ApiChange(NamedTuple):
    """The API versions that a release began and ceased to serve."""

    release: Version
    added: str = ""
    removed: str = ""


@dataclass(frozen=True, slots=True)
class Component:
    """A program with which this one works."""

    name: str
    newest: Version
    """The newest known release. Without a patch number, it stands for all patches of that minor release."""
    oldest: tuple[Version, ...] = ()
    """The oldest supported release, or one for each line if they differ. Empty if any is supported."""
    last_patches: tuple[Version, ...] = ()
    """The newest known release of each earlier line that may still get patches."""
    api: Api | None = None
    """None for a provider of Cluster API, whose kinds are in `_COMPONENTS_BY_API`."""
    api_changes: tuple[ApiChange, ...] = ()

    @property
    def lines(self) -> tuple[Version, ...]:
        """The minor versions in `oldest`."""
        return tuple(version.minor for version in self.oldest)

    def is_newer(self, version: Version) -> bool:
        """Return whether the version is newer than every known release, or than those of its line."""
        is_later_patch = any(last.minor == version.minor and version > last for last in self.last_patches)
        return is_later_patch or version[: len(self.newest)] > self.newest

    def explain_unserved(self, version: Version, api_version: str) -> str:
        """Return why a known release does not serve an API version that others do, and otherwise ""."""
        for change in () if self.is_newer(version) else self.api_changes:
            if api_version == change.added and version < change.release:
                return f"{self.name} serves {api_version} only from {change.release} on"
            if api_version == change.removed and version >= change.release:
                return f"{self.name} serves {api_version} only before {change.release}"
        return ""

    def required_upgrade(self, version: Version) -> Version | None:
        """Return the nearest supported release if the version is too old, and otherwise None."""
        if any(oldest.minor == version.minor and version >= oldest for oldest in self.oldest):
            return None
        return next((oldest for oldest in self.oldest if oldest > version), None)

    @property
    def requirement(self) -> str:
        """Such as `Cluster API 1.11 or newer`."""
        later = "a later patch" if len(self.oldest) > 1 else "newer"
        return f"{self.name} {', '.join(map(str, self.oldest))} or {later}"

    @property
    def known_range(self) -> str:
        """The clause that names the newest known release."""
        return f"capi-rollout knows {self.name} up to {self.newest}"

    def describe_unknown(self, release: Version | str) -> str:
        """Return the answer for a release that is not known."""
        return f"{self.name} {release} is not known: the newest known release is {self.newest}"


class TalosRelease(NamedTuple):
    """What a minor release of Talos runs.

    Sources: talos/pkg/machinery/compatibility, and DefaultEtcdVersion in talos/pkg/machinery/constants.
    """

    oldest_kubernetes: Version
    newest_kubernetes: Version
    etcd: Version  # unless the configuration pins an image


TALOS_RELEASES = {
    Version(1, 2): TalosRelease(Version(1, 23), Version(1, 25), Version(3, 5)),
    Version(1, 3): TalosRelease(Version(1, 24), Version(1, 26), Version(3, 5)),
    Version(1, 4): TalosRelease(Version(1, 25), Version(1, 27), Version(3, 5)),
    Version(1, 5): TalosRelease(Version(1, 26), Version(1, 28), Version(3, 5)),
    Version(1, 6): TalosRelease(Version(1, 24), Version(1, 29), Version(3, 5)),
    Version(1, 7): TalosRelease(Version(1, 25), Version(1, 30), Version(3, 5)),
    Version(1, 8): TalosRelease(Version(1, 26), Version(1, 31), Version(3, 5)),
    Version(1, 9): TalosRelease(Version(1, 27), Version(1, 32), Version(3, 5)),
    Version(1, 10): TalosRelease(Version(1, 28), Version(1, 33), Version(3, 5)),
    Version(1, 11): TalosRelease(Version(1, 29), Version(1, 34), Version(3, 6)),
    Version(1, 12): TalosRelease(Version(1, 30), Version(1, 35), Version(3, 6)),
    Version(1, 13): TalosRelease(Version(1, 31), Version(1, 36), Version(3, 6)),
    Version(1, 14): TalosRelease(Version(1, 32), Version(1, 37), Version(3, 7)),
    Version(1, 15): TalosRelease(Version(1, 33), Version(1, 38), Version(3, 7)),
}
TALOS = Component("Talos", newest=max(TALOS_RELEASES))

KUBERNETES = Component("Kubernetes", oldest=(Version(1, 30),), newest=Version(1, 38))
"""`oldest` is for the management cluster. Before raising `newest`, extend `guards.judge.flag_table`."""

CLUSTER_API = Component(
    "Cluster API",
    oldest=(Version(1, 11),),  # in older releases, the next worker may be deleted before the new one is reported
    newest=Version(1, 15),
    api=Api("cluster.x-k8s.io", ("v1beta1", "v1beta2")),
)
"""The kubeadm providers are part of it."""

TALOS_CONTROL_PLANE = Component(
    "Sidero Labs' Talos control-plane provider",
    oldest=(Version(0, 5, 13), Version(0, 6, 0)),
    newest=Version(0, 6, 0),
    last_patches=(Version(0, 5, 14),),
    api_changes=(ApiChange(Version(0, 6, 0), added="v1beta1"),),
)
COMMUNITY_CONTROL_PLANE = Component(
    "the community's Talos control-plane provider",
    oldest=(Version(0, 8, 0),),
    newest=Version(0, 13, 0),
    api_changes=(ApiChange(Version(0, 13, 0), added="v1beta2", removed="v1alpha3"),),
)


def _by_release(releases_by_talos: dict[int, str]) -> dict[str, Version]:
    return {release: Version(1, minor) for minor, releases in releases_by_talos.items() for release in releases.split()}


def _newest_of(releases: Iterable[str]) -> Version:
    return max(scan_version(release).release for release in releases)


TALOS_BY_BOOTSTRAP_RELEASE = _by_release(
    {
        7: "0.6.5",
        8: "0.6.6",
        9: "0.6.7",
        10: "0.6.8 0.6.9",
        11: "0.6.10",
        12: "0.6.11 0.7.0-alpha.0 0.7.0-alpha.1",
        13: "0.6.12 0.7.0-alpha.2",
        14: "0.6.13 0.7.0-alpha.3 0.7.0-rc.0",
        15: "0.7.0",
    }
)
"""The Talos version in the go.mod of each release of Sidero Labs' bootstrap provider. A patch release can raise it."""
TALOS_BY_COMMUNITY_BOOTSTRAP_RELEASE = _by_release(
    {
        13: "0.7.0 0.7.1 0.7.2 0.7.3 0.7.4 0.7.5 0.7.6 0.7.7 0.7.8 0.8.0 0.8.1 0.8.2",
        14: "0.9.0 0.9.1 0.10.0 0.10.1 0.10.2 0.10.3 0.10.4 0.11.0 0.11.1 0.12.0 0.13.0",
    }
)
"""The same for the community's fork, which uses some of the same numbers."""
TALOS_BOOTSTRAP = Component("Sidero Labs' Talos bootstrap provider", newest=_newest_of(TALOS_BY_BOOTSTRAP_RELEASE))
COMMUNITY_BOOTSTRAP = Component(
    "the community's Talos bootstrap provider", newest=_newest_of(TALOS_BY_COMMUNITY_BOOTSTRAP_RELEASE)
)

ARGO_WORKFLOWS = Component(
    "Argo Workflows",
    oldest=(Version(3, 7, 18), Version(4, 0, 10), Version(4, 1, 2)),
    newest=Version(4, 1),
    api=Api(
        "argoproj.io",
        ("v1alpha1",),
        kinds=("Workflow", "WorkflowTemplate", "ClusterWorkflowTemplate", "CronWorkflow", "WorkflowTaskResult"),
    ),
)
ARGO_SECURITY_RELEASES = (Version(4, 0, 17), Version(4, 1, 8))
"""The last release with security fixes of each line that Argo Workflows maintains. Older lines get none."""
ARGO_EVENTS = Component(
    "Argo Events",
    oldest=(Version(1, 9, 6),),
    newest=Version(1, 9),
    api=Api("argoproj.io", ("v1alpha1",), kinds=("EventBus", "EventSource", "Sensor")),
)

# Of these, only the API version is examined. Their releases are not read from the cluster.
SIDERO_METAL = Component("Sidero Metal", newest=Version(0, 6), api=Api("metal.sidero.dev", ("v1alpha1", "v1alpha2")))
METAL3 = Component("Metal3's operator", newest=Version(0, 15), api=Api("metal3.io", ("v1alpha1", "v1beta1")))
ROOK = Component("Rook", newest=Version(1, 21), api=Api("ceph.rook.io", ("v1",)))
LONGHORN = Component("Longhorn", newest=Version(1, 13), api=Api("longhorn.io", ("v1beta2",)))
CLOUDNATIVEPG = Component("CloudNativePG", newest=Version(1, 31), api=Api("postgresql.cnpg.io", ("v1",)))
PIRAEUS = Component("Piraeus", oldest=(Version(2, 10),), newest=Version(2, 12), api=Api("piraeus.io", ("v1",)))

COMPONENTS = (
    KUBERNETES,
    CLUSTER_API,
    TALOS,
    TALOS_CONTROL_PLANE,
    TALOS_BOOTSTRAP,
    COMMUNITY_CONTROL_PLANE,
    COMMUNITY_BOOTSTRAP,
    ARGO_WORKFLOWS,
    ARGO_EVENTS,
    SIDERO_METAL,
    METAL3,
    ROOK,
    LONGHORN,
    CLOUDNATIVEPG,
    PIRAEUS,
)


_CONTROL_PLANE_GROUP = "controlplane.cluster.x-k8s.io"
_BOOTSTRAP_GROUP = "bootstrap.cluster.x-k8s.io"
_KUBEADM_VERSIONS = ("v1beta1", "v1beta2")
_TALOS_VERSIONS = ("v1alpha3", "v1beta1", "v1beta2")
_COMPONENTS_BY_API: dict[Api, tuple[Component, ...]] = {
    **{component.api: (component,) for component in COMPONENTS if component.api},
    Api(_CONTROL_PLANE_GROUP, _KUBEADM_VERSIONS, ("KubeadmControlPlane", "KubeadmControlPlaneTemplate")): (
        CLUSTER_API,
    ),
    Api(_BOOTSTRAP_GROUP, _KUBEADM_VERSIONS, ("KubeadmConfig", "KubeadmConfigTemplate")): (CLUSTER_API,),
    Api(_CONTROL_PLANE_GROUP, _TALOS_VERSIONS, ("TalosControlPlane", "TalosControlPlaneTemplate")): (
        TALOS_CONTROL_PLANE,
        COMMUNITY_CONTROL_PLANE,
    ),
    Api(_BOOTSTRAP_GROUP, _TALOS_VERSIONS, ("TalosConfig", "TalosConfigTemplate")): (
        TALOS_BOOTSTRAP,
        COMMUNITY_BOOTSTRAP,
    ),
}
"""The components that may serve each API. An API version does not show which of the Talos providers does."""


def find_api(group: str, kind: str) -> Api | None:
    """Return the known API that has this kind, or None."""
    return next((api for api in _COMPONENTS_BY_API if api.group == group and kind in (api.kinds or (kind,))), None)
