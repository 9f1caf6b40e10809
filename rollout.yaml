# yaml-language-server: $schema=rollout.schema.json
# An example config file. `capi-rollout export` generates overlay/ from it. Only the image and a cluster's name are
# required, and every safeguard is on unless you turn it off: docs/configuration.md

image:                         # a placeholder; set the one that you have pushed (docs/install.md)
  name: registry.example.org/capi-rollout/guards
  tag: "0.3.0"

bundle: true                   # `install` applies the manifests; omit it if Argo CD or Flux does

defaults:                      # for pools that do not set these keys
  version: v1.36.1             # Kubernetes
  talosVersion: v1.13          # the configuration's format; keep it when you upgrade Talos
  strategicPatches:            # of the Talos machine configuration; a change replaces every machine
    - machine:
        install:
          image: ghcr.io/siderolabs/installer:v1.13.9  # Talos
        kubelet:
          nodeIP:
            validSubnets: [192.168.10.0/24]

clusters:
  - name: homelab
    overlay: homelab           # overlay/management/homelab, next to your own files; omit it to export no manifests
    controlPlane:
      name: homelab-control-plane
      replicas: 3
      machineTemplate: homelab-control-plane
      strategicPatches:        # come after those of the defaults
        - cluster:
            etcd:              # from talosVersion v1.15 on, an EtcdMemberConfig: docs/providers.md#upgrade-talos
              advertisedSubnets: [192.168.10.0/24]
    workers:
      - name: homelab-workers
        replicas: 4
        machineTemplate: homelab-workers
        strategicPatches:
          - machine:
              sysctls:
                vm.nr_hugepages: "1024"
    infrastructure:            # Sidero Metal; needed only for `overlay`
      version: v1alpha3
      machines: MetalMachine
      templates: MetalMachineTemplate
