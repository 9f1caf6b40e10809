# What a pass of each check in workflows/doctor/catalogue.py means. The check itself prints what to do if it fails.
accounts: The orchestrator's ServiceAccounts exist, and have the permissions that `export` gives them.
admission-gate: The gate is installed, and rejects a test request. It needs a [supported Kubernetes](install.md#requirements) on the management
  cluster. **Until this passes, a change may replace machines without permits.**
argo-defaults: No [setting of Argo's workflow controller](compatibility.md#argo-workflows) changes the result of a run, or deletes its records early.
argo-events: Argo Events, which starts a run when a control plane changes, is ready and has a [supported version](install.md#requirements).
argo-instance: The installed WorkflowTemplate, Sensor and CronWorkflow have the instance ID from `argo.instanceID`. Argo ignores objects with another
  ID.
argo-workflows: Argo Workflows has a [supported version](install.md#requirements), and its controller runs the Workflows of `argo.namespace` and
  `argo.instanceID`. An unmaintained release, or one that lacks a known security fix, gets a warning.
cluster-api: Cluster API's core controller is ready, and has a [supported version](install.md#requirements).
backstop: The [backstop](unattended.md#the-backstop) checks the clusters between runs. After you turn it off, delete its CronWorkflow.
clusters: Each Cluster in `rollout.yaml` exists, and has the kind of control plane that `controlPlaneProvider` names.
connection: Runs have [access to each workload cluster](installation-options.md#access-to-the-workload-cluster), with the permissions that your
  settings need.
context: >-
  `kubectl` and the other programs that read your kubeconfig files select the same context.
credentials: With remediation or `hosts.rebootFreed`, each cluster has a [Talos credential](hosts.md#the-credential) with the role `os:operator`.
expiry: No Talos credential, certificate in a workload cluster's kubeconfig, or control-plane certificate expires within 14 days.
exempt: Each MachineDeployment that you list under `exempt` exists.
gate-leftovers: No cluster in [watch mode](watch-mode.md) still has the binding of a gate. It would hold rollouts that no run permits. Nor does a
  namespace without `protect` still have its policies. **Once you remove them, any change that is held or rejected takes effect at once.**
gate-overrides: No [override](runbook.md#overrides) lets machines through the gate without a run.
gate-provider: The gate can hold the control plane. Depending on the [provider](providers.md), that needs a recent release, or its etcd hook and a
  ServiceAccount. **Until this passes, the control plane may roll out without permits.**
gates: If the control-plane provider has the feature gate `InPlaceUpdates` on, Cluster API has it and `RuntimeSDK` on too. Combining in-place updates
  with `storage` gets a warning.
health-checks: Each of your [health checks](checks.md) passes now.
health-override: If you use Argo CD, it does not wait for MachineDeployments to be healthy before it applies the control plane.
hooks: The Secrets that your hooks use exist, and their PersistentVolumeClaims are bound.
image: A step has run the orchestrator's image to its end, and no Node has since failed to pull or execute it.
last-event: The latest change of each control plane has started a run.
namespaces: The namespaces that `rollout.yaml` names for the runs, the EventBus and the Clusters exist.
node-test: The DaemonSet of the [node test](installation-options.md#the-node-test) exists, is current, and no test fails on the 20 newest Ready Nodes.
notify: Each cluster has a [receiver or Prometheus alerts](alerts.md). The Secrets of `notify` and `backstopPing` contain a URL.
pod-security: If their namespace has the Pod Security level `restricted`, the containers that Argo adds to each pod (its executor) and the exported
  EventBus meet that level.
protect: The policies of [`protect`](gitops.md#protect-pools) are in effect, and still let Cluster API remove the pools of a deleted Cluster. The
  Cluster is not marked as deletable, and no autoscaler acts on a pool whose scale-downs need a permit. **While the policies are not in effect,
  deleting a pool deletes all its machines.**
pull-secrets: Each Secret in `podTemplate.imagePullSecrets` exists, and contains a registry login.
runs: No stalled or suspended run keeps the next one from starting.
self-managed: If a cluster [manages itself](installation-options.md#self-managed-clusters), no selector, affinity, taint, address or volume ties Argo,
  a provider or the run's pods to one Node.
sync-period: Cluster API's core and kubeadm controllers run with `--sync-period=1m`, so that they use a permit within about a minute. `syncPeriod`
  states their period. This affects speed, and not safety.
talos-providers: With Talos, the installed providers serve the API version that `controlPlaneProvider` needs. `preconditions.talosctl` is not newer
  than the Talos release that the bootstrap provider is built on.
template: The installed WorkflowTemplate and its ConfigMaps match your `rollout.yaml` and this release. Each template that a hook names in
  `templateRef` exists, and uses none of the orchestrator's ServiceAccounts.
trigger: The EventBus, EventSource and Sensor, which start runs automatically, are ready.
undrained: With Sidero Labs' Talos provider, [runs drain](providers.md#the-runs-own-drain) the control-plane Nodes, or else those are tainted and run
  no application. DaemonSets, Jobs and stateless pods in `kube-system` do not count.
volumes: For every bound volume in the workload cluster, `storage` or `volumes` says [what protects its data](storage.md).
