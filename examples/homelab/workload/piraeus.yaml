# For the workload cluster: the settings under which LINSTOR rebuilds a wiped worker's copies (docs/storage.md#linstor).
apiVersion: piraeus.io/v1
kind: LinstorCluster
metadata:
  name: linstorcluster
spec:
  properties:                    # by default, a rebuild can start two hours after the wipe
    - {name: BalanceResourcesInterval, value: "120"}
    - {name: BalanceResourcesGracePeriod, value: "120"}
---
apiVersion: piraeus.io/v1
kind: LinstorSatelliteConfiguration
metadata:
  name: data-disk
spec:
  deletionPolicy: Delete         # with the default, Retain, a wiped pool is never rebuilt
  storagePools:
    - name: data
      lvmPool: {volumeGroup: data}
      source:
        hostDevices: [/dev/sdb]  # Piraeus creates the volume group again on the wiped disk
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: replicated
provisioner: linstor.csi.linbit.com
volumeBindingMode: WaitForFirstConsumer
parameters:
  linstor.csi.linbit.com/storagePool: data
  linstor.csi.linbit.com/placementCount: "2"    # the default is one copy, which would hold its machine
