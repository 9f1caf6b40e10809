# The site of `scripts/cluster lab talos homelab`: machines in memory, and no Argo Events.
image: {tag: "0.3.0"}
clusters:
  - name: homelab
    infrastructure: {group: infrastructure.cluster.x-k8s.io, version: v1beta2, machines: DevMachine, templates: DevMachineTemplate}
events: {enabled: false}
# The labs try the gate alone. Their machines have no workloads, and they reach no registry.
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
