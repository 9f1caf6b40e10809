"""Tables of the configuration fields and document kinds that each release of Talos and its bootstrap provider knows."""

import re
from collections.abc import Iterable

from guards.talos.versions import MinorVersion

TESTED_TALOS: MinorVersion = (1, 13)
"""The Talos version that the tested bootstrap provider is built on."""
HOSTNAME_CONFIG_SINCE: MinorVersion = (1, 12)
"""The first talosVersion that generates a HostnameConfig and `grubUseUKICmdline: true`."""

KUBERNETES_RANGE_BY_TALOS: dict[MinorVersion, tuple[MinorVersion, MinorVersion]] = {
    (1, 2): ((1, 23), (1, 25)),
    (1, 3): ((1, 24), (1, 26)),
    (1, 4): ((1, 25), (1, 27)),
    (1, 5): ((1, 26), (1, 28)),
    (1, 6): ((1, 24), (1, 29)),
    (1, 7): ((1, 25), (1, 30)),
    (1, 8): ((1, 26), (1, 31)),
    (1, 9): ((1, 27), (1, 32)),
    (1, 10): ((1, 28), (1, 33)),
    (1, 11): ((1, 29), (1, 34)),
    (1, 12): ((1, 30), (1, 35)),
    (1, 13): ((1, 31), (1, 36)),
    (1, 14): ((1, 32), (1, 37)),
    (1, 15): ((1, 33), (1, 38)),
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
    (1, 10): "Ethernet PCIDriverRebind UserVolume",
    (1, 11): "ExistingVolume RawVolume SwapVolume Zswap",
    (1, 12): (
        "Bond Bridge DHCPv4 DHCPv6 DummyLink HCloudVIP Hostname Layer2VIP Link LinkAlias OOM RegistryAuth "
        "RegistryMirror RegistryTLS Resolver StaticHost TimeSync VLAN Wireguard"
    ),
    (1, 13): "BlackholeRoute Environment ExternalVolume ImageVerification KubeSpan RoutingRule TCPProbe VRF",
    (1, 14): (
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
NEW_KEYS: dict[tuple[str, ...], MinorVersion] = {
    ("machine", "install", "grubUseUKICmdline"): (1, 12),
    ("machine", "network", "kubespan", "filters", "excludeAdvertisedNetworks"): (1, 13),
    ("cluster", "network", "cni", "flannel", "kubeNetworkPoliciesEnabled"): (1, 13),
}
"""The first Talos version of each key of the main document that is newer than v1.9, up to v1.13."""

PROVIDER_IMAGE = "cluster-api-talos-controller"
TALOS_BY_PROVIDER_RELEASE: dict[str, MinorVersion] = {
    "0.6.5": (1, 7),
    "0.6.6": (1, 8),
    "0.6.7": (1, 9),
    "0.6.8": (1, 10),
    "0.6.9": (1, 10),
    "0.6.10": (1, 11),
    "0.6.11": (1, 12),
    "0.6.12": (1, 13),
    "0.6.13": (1, 14),
    "0.7.0-alpha.0": (1, 12),
    "0.7.0-alpha.1": (1, 12),
    "0.7.0-alpha.2": (1, 13),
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


def find_provider_talos(releases: Iterable[str]) -> MinorVersion | None:
    """Return the Talos version that these releases are built on; None if one is unknown, or they disagree."""
    versions = {TALOS_BY_PROVIDER_RELEASE.get(release) for release in releases}
    return versions.pop() if len(versions) == 1 else None


def format_minor_version(version: MinorVersion) -> str:
    major, minor = version
    return f"v{major}.{minor}"
