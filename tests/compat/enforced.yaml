# The enforced config that a new recording copies. Add the keys of each release before recording it.
argo: {namespace: argo}
image: {name: registry.example.org/capi-rollout/guards, tag: "0.2.0"}
enforce: true
soak: 10m
approval: {afterFirstMachine: true, beforeWorkers: true}
windows: ["sat,sun 22:00 6h Europe/Berlin"]
maxConcurrentClusters: 2
backstop: continue
backstopPing: capi-rollout-ping
protect: strict
tryHooks: true
syncPeriod: 1m
serviceAccounts: [submitter, guards]
preconditions:
  references: true
  hosts: true
  images: true
  localVolumes: true
  allVolumes: true
  workloads: true
  nodeTest: true
  talosctl: {tag: v1.13.9}
  disruptionBudgets: {secret: capi-rollout-kubeconfigs}
  waive: [host-power/server-3]
hosts: {rebootFreed: true}
events: {eventBus: {name: default, namespace: argo-events}}
hooks:
  beforeRollout:
    - {name: snapshot, container: {image: "registry.example.org/snapshot:1", command: [snapshot]}}
  beforeMachine:
    - {name: record, timeout: 5m, retries: 1, templateRef: {name: storage, template: record}, inputs: [machine, node]}
  afterMachine:
    - {name: purge, with: {grace: 5m}, container: {image: "registry.example.org/purge:1", command: [purge]}}
    - {name: verify, afterStorage: true, container: {image: "registry.example.org/verify:1", command: [verify]}}
  afterRollout:
    - {name: tidy, logInMessage: true, container: {image: "registry.example.org/tidy:1", command: [tidy]}}
storage:
  - {kind: rook, disks: wiped}
  - {kind: longhorn, disks: kept}
  - {kind: linstor, disks: wiped}
volumes:
  - {driver: nfs, data: external}
  - {driver: rbd.csi.ceph.com, check: ceph}
checks:
  - name: ceph
    stableFor: 3m
    skipForRepair: true
    objects:
      apiVersion: ceph.rook.io/v1
      kind: CephCluster
      namespace: rook-ceph
      expression: object.status.ceph.health == 'HEALTH_OK'
defaults:
  version: v1.36.1
  talosVersion: v1.13
  strategicPatches:
    - machine: {install: {image: "ghcr.io/siderolabs/installer:v1.13.9"}}
clusters:
  - name: homelab
    overlay: homelab
    trigger: false
    storage: [{kind: cloudnativepg, disks: wiped, namespace: db, grace: 2m}]
    volumes: [{storageClass: scratch, data: disposable}, {driver: local, storageClass: "", check: ceph}]
    checks:
      - name: freeze
        objects:
          cluster: management
          apiVersion: v1
          kind: ConfigMap
          name: freeze
          expression: object.data.frozen == 'false'
    controlPlane: {name: homelab-control-plane, replicas: 3, machineTemplate: homelab-control-plane, soak: 30m}
    workers:
      - name: homelab-storage
        replicas: 3
        machineTemplate: homelab-storage
        checks:
          - name: backfill
            stableFor: 0s
            prometheus:
              url: https://prometheus.example.org
              query: sum(ceph_pg_clean{pool=~"data$"}) == bool sum(ceph_pg_total{pool=~"data$"})
              secret: capi-rollout-prometheus
      - {name: homelab-workers, replicas: 4, machineTemplate: homelab-workers, approval: {afterFirstMachine: false}}
    exempt: {machineDeployments: [homelab-burst]}
    workerOrder: [homelab-workers, homelab-storage]
    infrastructure: &sidero {version: v1alpha3, machines: MetalMachine, templates: MetalMachineTemplate}
  - name: lab
    namespace: lab
    enforce: false
    infrastructure: *sidero
