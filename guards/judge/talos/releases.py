"""Tables of the configuration fields and document kinds that each Talos knows, and the bootstrap provider's Talos."""

import re
from collections.abc import Iterable
from typing import NamedTuple

from guards.shared.releases import (
    COMMUNITY_BOOTSTRAP,
    TALOS_BOOTSTRAP,
    TALOS_BY_BOOTSTRAP_RELEASE,
    TALOS_BY_COMMUNITY_BOOTSTRAP_RELEASE,
)
from guards.shared.versions import Version

TESTED_TALOS = Version(1, 13)
"""The Talos version that the tested bootstrap provider is built on."""
HOSTNAME_CONFIG_SINCE = Version(1, 12)
"""The first talosVersion that generates a HostnameConfig and `grubUseUKICmdline: true`."""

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

Source: v1alpha1_types.go of Talos v1.13.9. A test compares this table with that file. v1.15.0 has the same fields.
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
    Version(1, 15): (
        "CPUPartition CPUScaling ContentLibrary DiskSMART EtcdCA EtcdMember InlineDataVolume "
        "KubeAuthenticationWebhook MacVLAN NetworkLinkIngress SeccompProfile StaticEndpoints StoragePool VXLAN "
        "VirtualMachine VirtualMachineProfile WorkloadResource"
    ),
}
"""The document kinds that each Talos version has added, without their suffix `Config`."""
NEW_KINDS = {f"{name}Config": since for since, names in _KINDS_BY_VERSION.items() for name in names.split()}
"""The first Talos version of each document kind that is newer than v1.9.

Source: the kinds registered in talos/pkg/machinery/config/types, up to v1.15.0.
"""
NEW_KEYS: dict[tuple[str, ...], Version] = {
    ("machine", "install", "grubUseUKICmdline"): Version(1, 12),
    ("machine", "network", "kubespan", "filters", "excludeAdvertisedNetworks"): Version(1, 13),
    ("cluster", "network", "cni", "flannel", "kubeNetworkPoliciesEnabled"): Version(1, 13),
    ("machine", "features", "trustdCheckExtKeyUsage"): Version(1, 15),
}
"""The first Talos version of each key of the main document that is newer than v1.9, up to v1.15."""


class MovedField(NamedTuple):
    """A field of the main document that Talos rejects beside the document which has replaced it."""

    path: str
    kind: str
    generated_since: Version | None = None
    """The first talosVersion after `TESTED_TALOS` that generates the document, even without a patch."""
    is_for_control_plane: bool = False  # whether it is generated only there
    exception: str = ""  # a part of the field that belongs elsewhere


_V1_14 = Version(1, 14)
MOVED_ETCD = MovedField("cluster.etcd", "EtcdMemberConfig", Version(1, 15), is_for_control_plane=True)
MOVED_FIELDS = (
    MovedField("machine.network.hostname", "HostnameConfig"),
    MovedField("machine.features.stableHostname", "HostnameConfig"),
    MovedField("machine.install", "UnattendedInstallConfig"),
    MovedField("machine.network.nameservers", "ResolverConfig", _V1_14),
    MovedField("machine.network.searchDomains", "ResolverConfig", _V1_14),
    MovedField("machine.kubelet", "KubeletConfig", _V1_14, exception="its nodeIP into a KubeNodeConfig"),
    MovedField("machine.nodeLabels", "KubeNodeConfig", _V1_14),
    MovedField("machine.nodeAnnotations", "KubeNodeConfig", _V1_14),
    MovedField("machine.nodeTaints", "KubeNodeConfig", _V1_14),
    MovedField("machine.features.kubePrism", "KubePrismConfig", _V1_14),
    MovedField("cluster.allowSchedulingOnControlPlanes", "KubeNodeConfig", _V1_14),
    MovedField("cluster.allowSchedulingOnMasters", "KubeNodeConfig", _V1_14),
    MovedField("cluster.discovery", "DiscoveryServiceConfig", _V1_14),
    MovedField("cluster.network", "KubeNetworkConfig", _V1_14),
    MovedField("cluster.apiServer", "KubeAPIServerConfig", _V1_14, is_for_control_plane=True),
    MovedField("cluster.controllerManager", "KubeControllerManagerConfig", _V1_14, is_for_control_plane=True),
    MovedField("cluster.scheduler", "KubeSchedulerConfig", _V1_14, is_for_control_plane=True),
    MovedField("cluster.proxy", "KubeProxyConfig", _V1_14, is_for_control_plane=True),
    MovedField("cluster.coreDNS", "KubeCoreDNSConfig", _V1_14, is_for_control_plane=True),
    MOVED_ETCD,
)
"""The moved fields that patches commonly set. talosctl knows the others.

Sources: V1Alpha1ConflictValidate in talos/pkg/machinery/config/types, and config/generate, of v1.15.0.
"""

PROVIDER_IMAGE = "cluster-api-talos-controller"
COMMUNITY_OWNER = "sidero-community/"
"""Marks the fork's images, and its releases as this module writes them: `sidero-community/0.13.0`."""
_MAX_QUOTED_RELEASE_CHARS = 40
_PROVIDER_IMAGE_PATTERN = re.compile(rf"(.*/)?{PROVIDER_IMAGE}:v?([^@]+)(?:@.*)?")


def name_provider_release(version: str, source: str) -> str:
    """Return the name of a release of the bootstrap provider. `source` is the image or URL that it comes from."""
    return f"{COMMUNITY_OWNER if COMMUNITY_OWNER in source else ''}{version.removeprefix('v')}"


def find_provider_releases(images: Iterable[str]) -> frozenset[str]:
    """Return the release, such as `0.6.12`, of each image that is the bootstrap provider's."""
    matches = filter(None, map(_PROVIDER_IMAGE_PATTERN.fullmatch, images))
    return frozenset(name_provider_release(match[2], source=match[1] or "") for match in matches)


def talos_of_provider(release: str) -> Version | None:
    """Return the Talos version that the release is built on, or None if it is not known."""
    if release.startswith(COMMUNITY_OWNER):
        return TALOS_BY_COMMUNITY_BOOTSTRAP_RELEASE.get(release.removeprefix(COMMUNITY_OWNER))
    return TALOS_BY_BOOTSTRAP_RELEASE.get(release)


def describe_unknown_provider(release: str) -> str:
    provider = COMMUNITY_BOOTSTRAP if release.startswith(COMMUNITY_OWNER) else TALOS_BOOTSTRAP
    return provider.describe_unknown(release.removeprefix(COMMUNITY_OWNER)[:_MAX_QUOTED_RELEASE_CHARS])


def find_provider_talos(releases: Iterable[str]) -> Version | None:
    """Return the Talos version that these releases are built on; None if one is unknown, or they disagree."""
    versions = set(map(talos_of_provider, releases))
    return versions.pop() if len(versions) == 1 else None
