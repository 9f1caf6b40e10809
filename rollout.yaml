# yaml-language-server: $schema=rollout.schema.json
# An example config file, with the safeguards of a new installation. `capi-rollout export` generates overlay/ from it.
# The safeguards read the workload cluster, so run `capi-rollout connect` once, unless `install` has done that.

argo:
  namespace: argo              # WorkflowTemplate, runs, Sensor and EventSource live here

image:                         # a placeholder; set the one that you have pushed (docs/install.md)
  name: registry.example.org/capi-rollout/guards
  tag: "0.2.0"                 # export --image writes a new name or tag into argo-workflows/kustomization.yaml
  # digest: sha256:…           # pin it in production

enforce: true                  # hold each machine until a run permits its removal; false, without `protect`: only watch
protect: strict                # reject deleting a Cluster or a pool, and limit scale-downs: docs/gitops.md#protect-pools
tryHooks: true                 # prove that every hook can start before the first machine goes: docs/hooks.md
stopUntilSubmit: true          # after a stop, no commit continues the rollout: docs/stop-and-override.md
preconditions:                 # verified before each permit: docs/checks.md#preconditions
  references: true             # the referenced templates exist
  localVolumes: true           # no machine has a node-local volume that `storage` does not cover; needs `connect`
  allVolumes: true             # `storage` or `volumes` accounts for every bound volume: docs/storage.md
  workloads: true              # what worked on a replaced Node works again before the next one goes; needs `connect`
  nodeTest: true               # a new Node's pod network and DNS work; `connect` deploys a DaemonSet for that
  hosts: true                  # each freed host comes back; one without a BMC needs `rebootFreed`, below
  talosctl: {tag: v1.13.9}     # the Talos configuration is valid; `capi-rollout doctor` checks the tag
  images: true                 # the images of a new machine exist; the pods must reach its installer image
bundle: true                   # true: `install` applies the manifests; false: Argo CD or Flux does

defaults:                      # for pools that do not set these keys
  version: v1.36.1             # Kubernetes
  talosVersion: v1.13          # machine configuration contract
  strategicPatches:            # of the Talos machine configuration; a change replaces every machine
    - machine:
        install:
          image: ghcr.io/siderolabs/installer:v1.13.9
        kubelet:
          nodeIP:
            validSubnets: [192.168.10.0/24]

clusters:
  - name: homelab
    namespace: default
    overlay: homelab           # overlay/management/homelab, next to your own files; omit it to export no manifests
    controlPlane:
      name: homelab-control-plane
      replicas: 3
      machineTemplate: homelab-control-plane
      strategicPatches:        # come after those of the defaults
        - cluster:
            etcd:
              advertisedSubnets: [192.168.10.0/24]
    workers:
      - name: homelab-workers
        replicas: 4
        machineTemplate: homelab-workers
        strategicPatches:
          - machine:
              sysctls:
                vm.nr_hugepages: "1024"
    # workerOrder: [homelab-workers]  # default: the workers above that have replicas, then the others by name
    infrastructure:            # Sidero Metal
      group: infrastructure.cluster.x-k8s.io
      version: v1alpha3
      machines: MetalMachine
      templates: MetalMachineTemplate

# Sidero cannot reboot a host without a BMC, so a run holds its machine. Either set `rebootFreed` and store a Talos
# credential, or add `waive: [host-power]` to the preconditions and reboot the host when a run asks: docs/hosts.md
hosts:
  rebootFreed: false           # true: a run reboots the freed host, and Sidero erases all its disks

remediation:
  enabled: false               # true: reboot, then delete a stuck machine, within maxRemediations
  talosSecret: capi-rollout-talos

# notify:                      # notifications: docs/alerts.md
#   receiver: ntfy             # or slack, discord, webhook, alertmanager
#   secret: capi-rollout-notify

events:
  enabled: true                # start a run when a TalosControlPlane changes
  eventBus: default

# The backstop is off so that only the Sensor starts runs; `install` writes `continue` into a new file. Without it, a
# lost event or an interrupted run leaves the rollout held until you `submit`, and no reminder is sent.
backstop: false
monitoring: false              # true: alerts and a dashboard, for the Prometheus Operator and Grafana
secrets: []                    # *.sops.yaml files in overlay/management/argo-workflows, decrypted by ksops
