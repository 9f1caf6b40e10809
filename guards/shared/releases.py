"""The releases of other programs that this one knows. To learn a new release, edit this file and run `scripts/fix`.

One rule holds for a release that is newer than `Component.newest`, and for an API version that no `Kind` lists: it is
not taken for another program or for an absent one, and its objects are not called malformed. The answer is
`Component.describe_unknown`. The manual's tables of versions are generated from this module.
"""

from dataclasses import dataclass
from typing import NamedTuple

from guards.shared.versions import Version


@dataclass(frozen=True, slots=True)
class Component:
    """A program with which this one works."""

    name: str
    newest: Version
    """The newest known release. Without a patch number, it stands for all patches of that minor release."""
    oldest: tuple[Version, ...] = ()
    """The oldest supported release, or one for each line if they differ. Empty if any is supported."""
    api_groups: tuple[str, ...] = ()
    """The API groups that no other component serves."""

    @property
    def lines(self) -> tuple[Version, ...]:
        """The minor versions in `oldest`."""
        return tuple(version.minor for version in self.oldest)

    def is_newer(self, version: Version) -> bool:
        """Return whether the version is newer than every known release."""
        return version[: len(self.newest)] > self.newest

    def required_upgrade(self, version: Version) -> Version | None:
        """Return the nearest supported release if the version is too old, and otherwise None."""
        if any(oldest.minor == version.minor and version >= oldest for oldest in self.oldest):
            return None
        return next((oldest for oldest in self.oldest if oldest > version), None)

    @property
    def known_range(self) -> str:
        """The clause that names the newest known release."""
        return f"capi-rollout knows {self.name} up to {self.newest}"

    def describe_unknown(self, release: Version | str) -> str:
        """Return the answer for a release, or an API version, that is not known."""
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

KUBERNETES = Component("Kubernetes", oldest=(Version(1, 30),), newest=Version(1, 37))
"""`oldest` is for the management cluster. Before raising `newest`, extend `guards.judge.flag_table`."""

CLUSTER_API = Component(
    "Cluster API",
    oldest=(Version(1, 11),),  # in older releases, the next worker may be deleted before the new one is reported
    newest=Version(1, 15),
    api_groups=("cluster.x-k8s.io",),
)
"""The kubeadm providers are part of it."""

TALOS_CONTROL_PLANE = Component(
    "Sidero Labs' Talos control-plane provider", oldest=(Version(0, 5, 13), Version(0, 6, 0)), newest=Version(0, 6, 0)
)
COMMUNITY_CONTROL_PLANE = Component(
    "the community's Talos control-plane provider", oldest=(Version(0, 8, 0),), newest=Version(0, 13, 0)
)

ARGO_WORKFLOWS = Component(
    "Argo Workflows", oldest=(Version(3, 7, 18), Version(4, 0, 10), Version(4, 1, 2)), newest=Version(4, 1)
)
ARGO_SECURITY_RELEASES = (Version(4, 0, 17), Version(4, 1, 8))
"""The last release with security fixes of each line that Argo Workflows maintains. Older lines get none."""
ARGO_EVENTS = Component("Argo Events", oldest=(Version(1, 9, 6),), newest=Version(1, 9))
