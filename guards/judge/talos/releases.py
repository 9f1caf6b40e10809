"""Tables of the configuration fields and document kinds that each release of Talos and its bootstrap provider knows."""

import re
from collections.abc import Iterable

from guards.shared.versions import Version

TESTED_TALOS = Version(1, 13)
"""The Talos version that the tested bootstrap provider is built on."""
HOSTNAME_CONFIG_SINCE = Version(1, 12)
"""The first talosVersion that generates a HostnameConfig and `grubUseUKICmdline: true`."""

KUBERNETES_RANGE_BY_TALOS: dict[Version, tuple[Version, Version]] = {
    Version(1, 2): (Version(1, 23), Version(1, 25)),
    Version(1, 3): (Version(1, 24), Version(1, 26)),
    Version(1, 4): (Version(1, 25), Version(1, 27)),
    Version(1, 5): (Version(1, 26), Version(1, 28)),
    Version(1, 6): (Version(1, 24), Version(1, 29)),
    Version(1, 7): (Version(1, 25), Version(1, 30)),
    Version(1, 8): (Version(1, 26), Version(1, 31)),
    Version(1, 9): (Version(1, 27), Version(1, 32)),
    Version(1, 10): (Version(1, 28), Version(1, 33)),
    Version(1, 11): (Version(1, 29), Version(1, 34)),
    Version(1, 12): (Version(1, 30), Version(1, 35)),
    Version(1, 13): (Version(1, 31), Version(1, 36)),
    Version(1, 14): (Version(1, 32), Version(1, 37)),
    Version(1, 15): (Version(1, 33), Version(1, 38)),
}
"""The oldest and newest supported Kubernetes version for each Talos minor version.

Source: talos/pkg/machinery/compatibility. A test compares this table with that source up to Talos v1.13.9.
"""

_MACHINE_FIELDS = (
    "type token ca acceptedCAs certSANs controlPlane kubelet pods network disks install files env time sysctls sysfs "
    "registries systemDiskEncryption features udev logging kernel seccompProfiles baseRuntimeSpecOverrides nodeLabels "
    "nodeAnnotations nodeTaints"
)
_CLUSTER_FIELDS = (
    "id secret controlPlane clusterName network token aescbcEncryptionSecret secretboxEncryptionSecret ca acceptedCAs "
    "aggregatorCA serviceAccount apiServer controllerManager proxy scheduler discovery etcd coreDNS "
    "externalCloudProvider extraManifests extraManifestHeaders inlineManifests adminKubeconfig "
    "allowSchedulingOnMasters allowSchedulingOnControlPlanes"
)
SECTION_FIELDS = {"machine": frozenset(_MACHINE_FIELDS.split()), "cluster": frozenset(_CLUSTER_FIELDS.split())}
"""The fields that Talos allows in the `machine` and `cluster` sections of its main config document.

Source: v1alpha1_types.go of Talos v1.13.9. A test compares this table with that file.
"""

_KINDS_BY_VERSION = {
    Version(1, 10): "Ethernet PCIDriverRebind UserVolume",
    Version(1, 11): "ExistingVolume RawVolume SwapVolume Zswap",
    Version(1, 12): (
        "Bond Bridge DHCPv4 DHCPv6 DummyLink HCloudVIP Hostname Layer2VIP Link LinkAlias OOM RegistryAuth "
        "RegistryMirror RegistryTLS Resolver StaticHost TimeSync VLAN Wireguard"
    ),
    Version(1, 13): "BlackholeRoute Environment ExternalVolume ImageVerification KubeSpan RoutingRule TCPProbe VRF",
    Version(1, 14): (
        "BGPInstance CRIBaseRuntimeSpec CRICustomization Container DiscoveryIdentity DiscoveryService EtcFile "
        "FilesystemScrub FilesystemTrim HTTPProbe ImageCache KernelModule KubeAPIServer KubeAPIServerCA "
        "KubeAdmissionControl KubeAggregatorCA KubeAuditPolicy KubeAuthentication KubeAuthorizer KubeCluster "
        "KubeControllerManager KubeCoreDNS KubeCredentialProvider KubeEtcdEncryption KubeExternalManifest "
        "KubeFlannelCNI KubeInlineManifest KubeNetwork KubeNode KubePrism KubeProxy KubeScheduler KubeServiceAccount "
        "KubeStaticPod KubeTalosAPIAccess Kubelet LVMLogicalVolume LVMVolumeGroup RAIDArray SecurityProfile Sysctl "
        "Sysfs UdevRules UnattendedInstall Veth"
    ),
}
"""The document kinds that each Talos version has added, without their suffix `Config`."""
NEW_KINDS = {f"{name}Config": since for since, names in _KINDS_BY_VERSION.items() for name in names.split()}
"""The first Talos version of each document kind that is newer than v1.9.

Source: the kinds registered in talos/pkg/machinery/config/types, up to v1.14.0-rc.1.
"""
NEW_KEYS: dict[tuple[str, ...], Version] = {
    ("machine", "install", "grubUseUKICmdline"): Version(1, 12),
    ("machine", "network", "kubespan", "filters", "excludeAdvertisedNetworks"): Version(1, 13),
    ("cluster", "network", "cni", "flannel", "kubeNetworkPoliciesEnabled"): Version(1, 13),
}
"""The first Talos version of each key of the main document that is newer than v1.9, up to v1.13."""

PROVIDER_IMAGE = "cluster-api-talos-controller"
TALOS_BY_PROVIDER_RELEASE: dict[str, Version] = {
    "0.6.5": Version(1, 7),
    "0.6.6": Version(1, 8),
    "0.6.7": Version(1, 9),
    "0.6.8": Version(1, 10),
    "0.6.9": Version(1, 10),
    "0.6.10": Version(1, 11),
    "0.6.11": Version(1, 12),
    "0.6.12": Version(1, 13),
    "0.6.13": Version(1, 14),
    "0.7.0-alpha.0": Version(1, 12),
    "0.7.0-alpha.1": Version(1, 12),
    "0.7.0-alpha.2": Version(1, 13),
}
"""The Talos version in the go.mod of each release of the bootstrap provider. For 0.6.13, see its pull request 267."""
_PROVIDER_IMAGE_PATTERN = re.compile(rf"(?:.*/)?{PROVIDER_IMAGE}:v?([^@]+)(?:@.*)?")


def find_provider_releases(images: Iterable[str]) -> frozenset[str]:
    """Return the release, such as `0.6.12`, in the tag of each image that is the bootstrap provider's."""
    releases = set()
    for image in images:
        match = _PROVIDER_IMAGE_PATTERN.fullmatch(image)
        if match:
            releases.add(match[1])
    return frozenset(releases)


def find_provider_talos(releases: Iterable[str]) -> Version | None:
    """Return the Talos version that these releases are built on; None if one is unknown, or they disagree."""
    versions = {TALOS_BY_PROVIDER_RELEASE.get(release) for release in releases}
    return versions.pop() if len(versions) == 1 else None
