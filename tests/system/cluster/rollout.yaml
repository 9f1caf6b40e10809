# The site of the test cluster: labs of in-memory machines in several namespaces, no overlays of their own.
argo:
  namespace: argo
image:
  name: ghcr.io/capi-rollout/guards
  tag: "0.3.0"
controlPlaneProvider: talos
# Each scenario turns on the safeguards that it tests.
enforce: false
protect: false
tryHooks: false
backstop: false
preconditions:
  references: false
  talosctl: false
  hosts: false
  images: false
  disruptionBudgets: false
  localVolumes: false
  allVolumes: false
  workloads: false
  nodeTest: false
clusters:
  - name: homelab
    namespace: default
    controlPlane: {name: homelab-cp, replicas: 3, version: v1.35.0, talosVersion: v1.12, machineTemplate: homelab-machine}
    workers:
      - {name: homelab-workers, replicas: 3, version: v1.35.0, talosVersion: v1.12, machineTemplate: homelab-machine}
    infrastructure: &dev
      group: infrastructure.cluster.x-k8s.io
      version: v1beta2
      machines: DevMachine
      templates: DevMachineTemplate
  # The labs of the tests: a run may write the Lease of a Cluster that stands here, and no other.
  - {name: a-kubeadm, infrastructure: *dev}
  - {name: a-second, infrastructure: *dev}
  - {name: a-refuse, infrastructure: *dev}
  - {name: strict, infrastructure: *dev}
  - {name: shape, infrastructure: *dev, parameters: {workersTimeout: 47m, controlPlaneTimeout: 46m}}
  - {name: md-only, infrastructure: *dev}
  - {name: asked, infrastructure: *dev}
  - {name: one, infrastructure: *dev}
  - {name: another, infrastructure: *dev}
  - {name: stuck-1, infrastructure: *dev}
  - {name: stuck-2, infrastructure: *dev}
  - {name: stuck-3, infrastructure: *dev}
  - {name: stuck-4, infrastructure: *dev}
  - {name: stuck-5, infrastructure: *dev}
