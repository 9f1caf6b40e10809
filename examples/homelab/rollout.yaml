# Seven desktop PCs without a BMC under Sidero Metal, with LINSTOR on the workers. See README.md.

image:                           # replace it with your own: docs/install.md
  name: registry.example.org/capi-rollout/guards
  tag: "0.3.0"

bundle: true
syncPeriod: 1m                   # what `capi-rollout install` sets on Cluster API's controllers

hosts:
  rebootFreed: true              # Sidero then erases every disk of the host: docs/hosts.md

storage:
  - {kind: linstor, disks: wiped}

defaults:
  version: v1.35.4               # Kubernetes
  talosVersion: v1.12
  strategicPatches:
    - machine:
        install:
          # Workers need an installer with the DRBD extension, from the Image Factory or your own build.
          image: registry.example.org/talos/installer-drbd:v1.12.6  # Talos
        kubelet:
          nodeIP:
            validSubnets: [10.20.0.0/24]

x-worker: &worker
  replicas: 1
  strategicPatches:
    - machine:
        kernel:
          modules:
            - {name: drbd, parameters: [usermode_helper=disabled]}
            - {name: drbd_transport_tcp}

clusters:
  - name: homelab
    overlay: homelab
    infrastructure: {version: v1alpha3, machines: MetalMachine, templates: MetalMachineTemplate}
    controlPlane:
      name: homelab-control-plane
      replicas: 3
      machineTemplate: control-plane
    workers:                     # one pool for each PC, because their disks differ; they roll out in this order
      - {<<: *worker, name: ash, machineTemplate: ash}
      - {<<: *worker, name: birch, machineTemplate: birch}
      - {<<: *worker, name: cedar, machineTemplate: cedar}
      - {<<: *worker, name: elm, machineTemplate: elm}

notify:                          # a host that does not come back needs a person, so do not leave this out
  receiver: ntfy
  secret: capi-rollout-notify
