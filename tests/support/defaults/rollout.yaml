# yaml-language-server: $schema=rollout.schema.json
# The example with the gate alone, for tests that turn on one safeguard at a time.

argo:
  namespace: argo              # WorkflowTemplate, runs, Sensor and EventSource live here

image:                         # a placeholder; `capi-rollout install` writes the real one (docs/install.md)
  name: registry.example.org/capi-rollout/guards
  tag: "0.3.0"                 # after a change: export --image writes it into argo-workflows/kustomization.yaml
  # digest: sha256:…           # pin it in production

enforce: true                  # hold each machine until a run permits its removal; false: runs only watch
protect: false
tryHooks: false
preconditions: {references: false, talosctl: false, hosts: false, images: false, disruptionBudgets: false, localVolumes: false, workloads: false}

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

remediation:
  enabled: false               # true: reboot, then delete a stuck machine, within maxRemediations
  talosSecret: capi-rollout-talos

# notify:                      # notifications: docs/alerts.md
#   receiver: ntfy             # or slack, discord, webhook, alertmanager
#   secret: capi-rollout-notify

events:
  enabled: true                # start a run when a TalosControlPlane changes
  eventBus: default

backstop: false                # continue: resume interrupted rollouts, and notify of what waits
monitoring: false              # true: alerts and a dashboard, for the Prometheus Operator and Grafana
secrets: []                    # *.sops.yaml files in overlay/management/argo-workflows, decrypted by ksops
