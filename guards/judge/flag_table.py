"""The flags, feature gates and admission plugins with which a Kubernetes component does not start.

Each key is the first minor version of Kubernetes 1 whose programs were seen to refuse the names. A flag that is only
deprecated or hidden is not listed. The programs of 1.26 to 1.28 were not tried, so what they removed or locked is under
29, and 24 also stands for 1.23. The entries of 38 come from its release notes and its reference pages, and no program
confirmed them. To add a version, see "A new release of another program" in CONTRIBUTING.md.
"""

from guards.shared.versions import Version

API_SERVER = "kube-apiserver"
CONTROLLER_MANAGER = "kube-controller-manager"
SCHEDULER = "kube-scheduler"
KUBELET = "kubelet"


def _index_by_name(names_by_minor: dict[int, str]) -> dict[str, Version]:
    """Turn a table such as `{24: "a b"}` into `{"a": (1, 24), "b": (1, 24)}`."""
    versions = {}
    for number, names in names_by_minor.items():
        for name in names.split():
            versions[name] = Version(1, number)
    return versions


_REMOVED_FLAGS_BY_MINOR = {
    API_SERVER: {
        24: "experimental-logging-sanitization",
        25: "service-account-api-audiences",
        29: (
            "add-dir-header alsologtostderr identity-lease-duration-seconds identity-lease-renew-interval-seconds "
            "log-backtrace-at log-dir log-file log-file-max-size logtostderr master-service-namespace one-output "
            "skip-headers skip-log-headers stderrthreshold"
        ),
        31: "cloud-provider-gce-l7lb-src-cidrs cloud-provider-gce-lb-src-cidrs",
        33: "cloud-config cloud-provider",
    },
    CONTROLLER_MANAGER: {
        24: "deployment-controller-sync-period experimental-logging-sanitization",
        25: "deleting-pods-burst deleting-pods-qps experimental-cluster-signing-duration register-retry-count",
        29: (
            "add-dir-header alsologtostderr enable-taint-manager log-backtrace-at log-dir log-file log-file-max-size "
            "logtostderr one-output pod-eviction-timeout skip-headers skip-log-headers stderrthreshold"
        ),
        31: (
            "cloud-provider-gce-lb-src-cidrs horizontal-pod-autoscaler-downscale-delay "
            "horizontal-pod-autoscaler-upscale-delay volume-host-allow-local-loopback volume-host-cidr-denylist"
        ),
        37: "concurrent-service-syncs",
    },
    SCHEDULER: {
        24: (
            "address experimental-logging-sanitization policy-config-file policy-configmap policy-configmap-namespace "
            "port use-legacy-policy-config"
        ),
        29: (
            "add-dir-header alsologtostderr lock-object-name lock-object-namespace log-backtrace-at log-dir log-file "
            "log-file-max-size logtostderr one-output skip-headers skip-log-headers stderrthreshold"
        ),
    },
    KUBELET: {
        24: (
            "cni-bin-dir cni-cache-dir cni-conf-dir docker docker-endpoint docker-env-metadata-whitelist docker-only "
            "docker-root docker-tls docker-tls-ca docker-tls-cert docker-tls-key dynamic-config-dir "
            "experimental-bootstrap-kubeconfig experimental-check-node-capabilities-before-mount "
            "experimental-logging-sanitization image-pull-progress-deadline network-plugin network-plugin-mtu "
            "non-masquerade-cidr really-crash-for-testing seccomp-profile-root"
        ),
        25: "experimental-kernel-memcg-notification",
        29: (
            "add-dir-header alsologtostderr container-runtime log-backtrace-at log-dir log-file log-file-max-size "
            "logtostderr master-service-namespace one-output skip-headers skip-log-headers stderrthreshold"
        ),
        30: "azure-container-registry-config",
        31: "iptables-drop-bit iptables-masquerade-bit keep-terminated-pod-volumes",
        34: "cloud-config register-schedulable",
        35: "pod-infra-container-image",
        37: (
            "application-metrics-count-limit boot-id-file container-hints containerd containerd-namespace "
            "enable-load-reader event-storage-age-limit event-storage-event-limit global-housekeeping-interval "
            "log-cadvisor-usage machine-id-file storage-driver-buffer-duration storage-driver-db storage-driver-host "
            "storage-driver-password storage-driver-secure storage-driver-table storage-driver-user"
        ),
    },
}
_REMOVED_GATES_BY_MINOR = {
    25: (
        "CSIServiceAccountToken CSIVolumeFSGroupPolicy ConfigurableFSGroupPolicy EndpointSlice EndpointSliceNodeName "
        "EndpointSliceProxying GenericEphemeralVolume IngressClassNamespacedParams PodDisruptionBudget SelectorIndex "
        "StorageObjectInUseProtection TTLAfterFinished VolumeSubpath WindowsEndpointSliceProxying"
    ),
    29: (
        "AdvancedAuditing CSIInlineVolume CSIMigration CSIMigrationAWS CSIMigrationAzureDisk CSIMigrationGCE "
        "CSIMigrationOpenStack CSIMigrationvSphere CSIStorageCapacity CSRDuration ControllerManagerLeaderMigration "
        "CronJobTimeZone DaemonSetUpdateSurge DefaultPodTopologySpread DelegateFSGroupToCSIDriver DevicePlugins "
        "DisableAcceleratorUsageMetrics DownwardAPIHugePages DryRun DynamicKubeletConfig "
        "EndpointSliceTerminatingCondition EphemeralContainers ExpandCSIVolumes ExpandInUsePersistentVolumes "
        "ExpandPersistentVolumes GRPCContainerProbe IPv6DualStack IdentifyPodOS IndexedJob "
        "JobMutableNodeSchedulingDirectives JobTrackingWithFinalizers KubeletCredentialProviders "
        "LegacyServiceAccountTokenNoAutoGeneration LocalStorageCapacityIsolation MixedProtocolLBService "
        "MultiCIDRRangeAllocator NetworkPolicyEndPort NetworkPolicyStatus NonPreemptingPriority OpenAPIV3 "
        "PodAffinityNamespaceSelector PodHasNetworkCondition PodOverhead PodSecurity PreferNominatedNode "
        "ProbeTerminationGracePeriod RetroactiveDefaultStorageClass SeccompDefault ServiceIPStaticSubrange "
        "ServiceInternalTrafficPolicy ServiceLBNodePortControl ServiceLoadBalancerClass StatefulSetMinReadySeconds "
        "SuspendJob TopologyManager UserNamespacesStatelessPodsSupport WindowsHostProcessContainers"
    ),
    30: (
        "APISelfSubjectReview CSIMigrationAzureFile ExpandedDNSConfig ExperimentalHostUserNamespaceDefaulting "
        "IPTablesOwnershipCleanup KubeletPodResources KubeletPodResourcesGetAllocatable "
        "LegacyServiceAccountTokenTracking MinimizeIPTablesRestore ProxyTerminatingEndpoints RemoveSelfLink "
        "SecurityContextDeny"
    ),
    31: (
        "APIPriorityAndFairness CSIMigrationRBD CSINodeExpandSecret ConsistentHTTPGetHandlers "
        "CustomResourceValidationExpressions DefaultHostNetworkHostPortsInPodTemplates InTreePluginAWSUnregister "
        "InTreePluginAzureDiskUnregister InTreePluginAzureFileUnregister InTreePluginGCEUnregister "
        "InTreePluginOpenStackUnregister InTreePluginRBDUnregister InTreePluginvSphereUnregister JobReadyPods "
        "ReadWriteOncePod ServiceNodePortStaticSubrange SkipReadOnlyValidationGCE"
    ),
    32: (
        "CloudDualStackNodeIPs DRAControlPlaneController HPAContainerMetrics KMSv2 KMSv2KDF "
        "LegacyServiceAccountTokenCleanUp MinDomainsInPodTopologySpread NewVolumeManagerReconstruction "
        "NodeOutOfServiceVolumeDetach PodHostIPs ServerSideApply ServerSideFieldValidation StableLoadBalancerNodeSet "
        "ValidatingAdmissionPolicy ZeroLimitedNominalConcurrencyShares"
    ),
    33: (
        "APIListChunking AdmissionWebhookMatchConditions AggregatedDiscoveryEndpoint AppArmor AppArmorFields "
        "CPUManager DisableCloudProviders DisableKubeletCloudCredentialProviders EfficientWatchResumption "
        "JobPodFailurePolicy KubeProxyDrainingTerminatingNodes PDBUnhealthyPodEvictionPolicy "
        "PersistentVolumeLastPhaseTransitionTime RemainingItemCount VolumeCapacityPriority WatchBookmark"
    ),
    34: (
        "DevicePluginCDIDevices ElasticIndexedJob LegacySidecarContainers PodDisruptionConditions "
        "StatefulSetStartOrdinal"
    ),
    35: (
        "AllowServiceLBStatusOnNonLB ComponentSLIs CronJobsScheduledAnnotation LoadBalancerIPMode PodIndexLabel "
        "ProbeHostPodSecurityStandards SizeMemoryBackedVolumes StatefulSetAutoDeletePVC StrictCostEnforcementForVAP "
        "StrictCostEnforcementForWebhooks UserNamespacesPodSecurityStandards"
    ),
    36: (
        "CSIMigrationPortworx HonorPVReclaimPolicy InPlacePodVerticalScalingAllocatedStatus "
        "InTreePluginPortworxUnregister MemoryManager ServiceTrafficDistribution StructuredAuthorizationConfiguration "
        "TopologyAwareHints WatchFromStorageWithoutResourceVersion"
    ),
    37: (
        "APIServerTracing AnonymousAuthConfigurableEndpoints AnyVolumeDataSource AuthorizeNodeWithSelectors "
        "AuthorizeWithSelectors BtreeWatchCache ConsistentListFromCache GangScheduling JobBackoffLimitPerIndex "
        "JobPodReplacementPolicy JobSuccessPolicy LogarithmicScaleDown OrderedNamespaceDeletion "
        "PodLifecycleSleepAction PodLifecycleSleepActionAllowZero PreventStaticPodAPIReferences "
        "RelaxedDNSSearchValidation ResilientWatchCacheInitialization RetryGenerateName SchedulerQueueingHints "
        "SidecarContainers StreamingCollectionEncodingToJSON StreamingCollectionEncodingToProtobuf "
        "StructuredAuthenticationConfiguration WorkloadAwarePreemption"
    ),
    38: (
        "AggregatedDiscoveryRemoveBetaType AllowOverwriteTerminationGracePeriodSeconds CRDValidationRatcheting "
        "CustomResourceFieldSelectors DisableAllocatorDualWrite DynamicResourceAllocation ExecProbeTimeout "
        "KubeletTracing MatchLabelKeysInPodAffinity MultiCIDRServiceAllocator NFTablesProxyMode NodeSwap "
        "PodGroupPreemptionPolicy PodSchedulingReadiness PreferSameTrafficDistribution RecoverVolumeExpansionFailure "
        "RelaxedEnvironmentVariableValidation SeparateTaintEvictionController ServiceAccountTokenPodNodeInfo "
        "SupplementalGroupsPolicy SystemdWatchdog WinDSR WinOverlay WindowsHostNetwork"
    ),
}
_LOCKED_ON = {
    24: (
        "CSIMigrationOpenStack CSIServiceAccountToken CSIStorageCapacity CSIVolumeFSGroupPolicy CSRDuration "
        "ConfigurableFSGroupPolicy ControllerManagerLeaderMigration DefaultPodTopologySpread EfficientWatchResumption "
        "EndpointSlice EndpointSliceNodeName EndpointSliceProxying GenericEphemeralVolume IPv6DualStack IndexedJob "
        "IngressClassNamespacedParams NonPreemptingPriority PodAffinityNamespaceSelector PodDisruptionBudget "
        "PodOverhead PreferNominatedNode RemoveSelfLink SelectorIndex ServiceLBNodePortControl "
        "ServiceLoadBalancerClass StorageObjectInUseProtection SuspendJob TTLAfterFinished VolumeSubpath WatchBookmark "
        "WindowsEndpointSliceProxying"
    ),
    25: (
        "CSIInlineVolume CSIMigration CSIMigrationAWS CSIMigrationAzureDisk CSIMigrationGCE DaemonSetUpdateSurge "
        "DisableAcceleratorUsageMetrics EphemeralContainers IdentifyPodOS LocalStorageCapacityIsolation "
        "NetworkPolicyEndPort PodSecurity StatefulSetMinReadySeconds"
    ),
    29: (
        "APIListChunking APIPriorityAndFairness APISelfSubjectReview CPUManager CSIMigrationAzureFile "
        "CSINodeExpandSecret CustomResourceValidationExpressions ExpandedDNSConfig IPTablesOwnershipCleanup "
        "JobReadyPods KMSv2 KMSv2KDF KubeletPodResources KubeletPodResourcesGetAllocatable "
        "LegacyServiceAccountTokenTracking MinimizeIPTablesRestore NodeOutOfServiceVolumeDetach "
        "ProxyTerminatingEndpoints ReadWriteOncePod RemainingItemCount ServerSideApply ServerSideFieldValidation "
        "ServiceNodePortStaticSubrange"
    ),
    30: (
        "AdmissionWebhookMatchConditions AggregatedDiscoveryEndpoint CloudDualStackNodeIPs ConsistentHTTPGetHandlers "
        "HPAContainerMetrics LegacyServiceAccountTokenCleanUp MinDomainsInPodTopologySpread "
        "NewVolumeManagerReconstruction PodHostIPs PodSchedulingReadiness StableLoadBalancerNodeSet "
        "ValidatingAdmissionPolicy ZeroLimitedNominalConcurrencyShares"
    ),
    31: (
        "AppArmor AppArmorFields DevicePluginCDIDevices DisableCloudProviders DisableKubeletCloudCredentialProviders "
        "ElasticIndexedJob JobPodFailurePolicy KubeProxyDrainingTerminatingNodes LogarithmicScaleDown "
        "PDBUnhealthyPodEvictionPolicy PersistentVolumeLastPhaseTransitionTime PodDisruptionConditions "
        "StatefulSetStartOrdinal"
    ),
    32: (
        "ComponentSLIs CronJobsScheduledAnnotation CustomResourceFieldSelectors LoadBalancerIPMode MemoryManager "
        "PodIndexLabel RetryGenerateName ServiceAccountTokenJTI ServiceAccountTokenNodeBindingValidation "
        "ServiceAccountTokenPodNodeInfo SizeMemoryBackedVolumes StatefulSetAutoDeletePVC StrictCostEnforcementForVAP "
        "StrictCostEnforcementForWebhooks StructuredAuthorizationConfiguration"
    ),
    33: (
        "AnyVolumeDataSource BtreeWatchCache CPUManagerPolicyOptions CRDValidationRatcheting CSIMigrationPortworx "
        "HonorPVReclaimPolicy JobBackoffLimitPerIndex JobSuccessPolicy MatchLabelKeysInPodAffinity NFTablesProxyMode "
        "NodeInclusionPolicyInPodTopologySpread RecursiveReadOnlyMounts ServiceAccountTokenNodeBinding "
        "ServiceTrafficDistribution SidecarContainers TopologyAwareHints"
    ),
    34: (
        "APIServerTracing AnonymousAuthConfigurableEndpoints AuthorizeNodeWithSelectors AuthorizeWithSelectors "
        "ConsistentListFromCache JobPodReplacementPolicy KubeletCgroupDriverFromCRI KubeletTracing "
        "MultiCIDRServiceAllocator NodeSwap OrderedNamespaceDeletion PodLifecycleSleepAction "
        "PodLifecycleSleepActionAllowZero ProbeHostPodSecurityStandards RecoverVolumeExpansionFailure "
        "RelaxedDNSSearchValidation RelaxedEnvironmentVariableValidation ResilientWatchCacheInitialization "
        "SchedulerQueueingHints SeparateTaintEvictionController StreamingCollectionEncodingToJSON "
        "StreamingCollectionEncodingToProtobuf StructuredAuthenticationConfiguration WinDSR WinOverlay"
    ),
    35: (
        "AggregatedDiscoveryRemoveBetaType DisableAllocatorDualWrite DynamicResourceAllocation ExecProbeTimeout "
        "ImageMaximumGCAge InPlacePodVerticalScaling JobManagedBy PodObservedGenerationTracking "
        "PreferSameTrafficDistribution SupplementalGroupsPolicy SystemdWatchdog"
    ),
    36: (
        "CSIServiceAccountTokenSecrets DRAAdminAccess DeclarativeValidation DisableNodeKubeProxyVersion "
        "ExternalServiceAccountTokenSigner ImageVolume InOrderInformers KubeletFineGrainedAuthz KubeletPSI "
        "KubeletPodResourcesDynamicResources KubeletPodResourcesGet MutableCSINodeAllocatableCount NodeLogQuery "
        "ProcMountType SELinuxChangePolicy SELinuxMountReadWriteOncePod TopologyManagerPolicyOptions "
        "UserNamespacesSupport VolumeAttributesClass"
    ),
    37: (
        "DRAExtendedResource DRAPrioritizedList DRAResourceClaimDeviceStatus DisableCPUQuotaWithExclusiveCPUs "
        "HPAConfigurableTolerance HostnameOverride InPlacePodVerticalScalingInitContainers NodeDeclaredFeatures "
        "PLEGOnDemandRelist PodReadyToStartContainersCondition RelaxedServiceNameValidation "
        "WatchCacheInitializationPostStartHook"
    ),
    38: (
        "AuthorizePodWebsocketUpgradeCreatePermission DRADeviceBindingConditions DRADeviceTaintRules DRADeviceTaints "
        "DRAPartitionableDevices ExtendWebSocketsToKubelet HPAGeneration InPlacePodLevelResourcesVerticalScaling "
        "PodCertificateRequest PodLevelResources PortForwardWebsockets StrictIPCIDRValidation "
        "TranslateStreamCloseWebsocketRequests WatchList WatchListClient"
    ),
}
_LOCKED_OFF = {
    29: "ExperimentalHostUserNamespaceDefaulting",
    32: "AllowServiceLBStatusOnNonLB",
    33: "WatchFromStorageWithoutResourceVersion",
    35: "AllowOverwriteTerminationGracePeriodSeconds",
    36: "GitRepoVolumeDriver SeparateCacheWatchRPC",
    37: "DeclarativeValidationTakeover",
}
_REMOVED_PLUGINS_BY_MINOR = {
    25: "PodSecurityPolicy",
    30: "SecurityContextDeny",
    31: "PersistentVolumeLabel",
    37: "JobValidation PodGroupWorkloadExists",
}

REMOVED_FLAGS = {component: _index_by_name(names) for component, names in _REMOVED_FLAGS_BY_MINOR.items()}
REMOVED_GATES = _index_by_name(_REMOVED_GATES_BY_MINOR)
"""The gates that none of the four components knows any more."""
LOCKED_GATES = {
    **{name: (since, True) for name, since in _index_by_name(_LOCKED_ON).items()},
    **{name: (since, False) for name, since in _index_by_name(_LOCKED_OFF).items()},
}
"""The version from which a gate accepts only one value, and that value."""
REMOVED_PLUGINS = _index_by_name(_REMOVED_PLUGINS_BY_MINOR)
