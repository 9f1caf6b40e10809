# The entry of each check in workflows/doctor/catalogue.py: what a pass means, and what to do if it fails.
accounts:
  means: The orchestrator's ServiceAccounts exist, and have the permissions that `export` gives them.
  do: Install again.
admission-gate:
  means: The gate is installed, and rejects a test request. It needs a [supported Kubernetes](install.md#requirements) on the management cluster.
  do: Run the printed command, or install again. **Until this passes, a change may replace machines without permits.**
argo-defaults:
  means: No [setting of Argo's workflow controller](compatibility.md#argo-workflows) changes the result of a run, or deletes
    its records early.
  do: Change the named setting in the controller's ConfigMap, or in its Helm values.
argo-events:
  means: Argo Events, which starts a run when a control plane changes, is ready and has a [supported version](install.md#requirements).
    A release that is [not known](compatibility.md#known-releases) gets a warning.
  do: Install or upgrade it. Or set `events.enabled` to `false`, and submit runs yourself.
argo-instance:
  means: The installed WorkflowTemplate, Sensor and CronWorkflow have the instance ID from `argo.instanceID`. Argo ignores objects with
    another ID.
  do: Install again.
argo-workflows:
  means: Argo Workflows has a [supported version](install.md#requirements), and its controller runs the Workflows of `argo.namespace` and
    `argo.instanceID`. A release gets a warning if it is [not known](compatibility.md#known-releases), lacks a known security fix,
    or is no longer maintained.
  do: Correct those two keys. If Argo is too old, [upgrade it](migrating.md#upgrade-the-controllers).
cluster-api:
  means: Cluster API's core controller is ready, and has a [supported version](install.md#requirements). A release that is
    [not known](compatibility.md#known-releases) gets a warning.
  do: Check its pod, or [upgrade it](migrating.md#upgrade-the-controllers). **A restarted controller can continue a stalled rollout.**
backstop:
  means: The [backstop](unattended.md#the-backstop) checks the clusters between runs. It is on by default.
  do: Remove the key `backstop`, and install again. After you turn it off, delete its CronWorkflow.
clusters:
  means: Each Cluster in `rollout.yaml` exists, and has the kind of control plane that `controlPlaneProvider` names.
  do: Check that your context is the management cluster, and correct the cluster's entry.
connection:
  means: Runs have [access to each workload cluster](installation-options.md#access-to-the-workload-cluster), with the permissions that
    your settings need.
  do: Run `capi-rollout connect`.
context:
  means: "`kubectl` and the other programs that read your kubeconfig files select the same context."
  do: Pass `--context`, or use a single kubeconfig.
credentials:
  means: With remediation or `hosts.rebootFreed`, each cluster has a [Talos credential](hosts.md#the-credential) with the role
    `os:operator`.
  do: Store a valid talosconfig in the Secret that `remediation.talosSecret` names.
expiry:
  means: No Talos credential, certificate in a workload cluster's kubeconfig, or control-plane certificate expires within 14 days.
  do: See [expiring](#expiring).
exempt:
  means: Each MachineDeployment that you list under `exempt` exists.
  do: Correct or remove the name.
gate-leftovers:
  means: No cluster in [watch mode](watch-mode.md) still has the binding of a gate. It would hold rollouts that no run
    permits. Nor does a namespace without `protect` still have its policies.
  do: Run the printed command. **Any change that is held or rejected then takes effect at once.**
gate-overrides:
  means: No [override](runbook.md#overrides) lets machines through the gate without a run.
  do: Run `capi-rollout gate close`.
gate-provider:
  means: The gate can hold the control plane. Depending on the [provider](providers.md), that needs a recent release, or
    its etcd hook and a ServiceAccount.
  do: Follow the message. If the provider is too old, [upgrade it](migrating.md#upgrade-the-controllers). **Until then,
    the control plane may roll out without permits.**
gates:
  means: If the control-plane provider has the feature gate `InPlaceUpdates` on, Cluster API has it and `RuntimeSDK` on too. Combining
    in-place updates with `storage` gets a warning.
  do: Turn both on in Cluster API, or turn `InPlaceUpdates` off in the provider. **An in-place update may reboot a storage Node without a
    drain.**
health-checks:
  means: Each of your [health checks](checks.md) passes now.
  do: Repair what the check reports.
health-override:
  means: If you use Argo CD, it does not wait for MachineDeployments to be healthy before it applies the control plane.
  do: See [health-override](#health-override).
hooks:
  means: The Secrets that your hooks use exist, and their PersistentVolumeClaims are bound.
  do: Create the named Secret or volume.
image:
  means: A step has run the orchestrator's image to its end, and no Node has since failed to pull or execute it.
  do: Run `capi-rollout drill`. If its pod cannot start, check `image` and the pull Secrets. If the image cannot execute, build it for every
    Node's architecture, and give it a new tag.
last-event:
  means: The latest change of each control plane has started a run.
  do: Read the Sensor's log, and submit the missing run.
namespaces:
  means: The namespaces that `rollout.yaml` names for the runs, the EventBus and the Clusters exist.
  do: Create the namespace, or correct its name.
node-test:
  means: The DaemonSet of the [node test](installation-options.md#the-node-test) exists, is current, and no
    test fails on the 20 newest Ready Nodes. A test that fails on a Node does not protect that Node's replacement.
    One that passes on no Node holds the rollout.
  do: Run `capi-rollout connect`. For a failed test, read the log of that Node's pod.
notify:
  means: Each cluster has a [receiver or Prometheus alerts](alerts.md). The Secrets of `notify` and `backstopPing` contain a URL.
  do: Set `notify`, or add the key `url` to the Secret.
pod-security:
  means: If their namespace has the Pod Security level `restricted`, the containers that Argo adds to each pod (its executor) and the
    exported EventBus meet that level.
  do: Give the executor a security context, or set `restricted` on the EventBus.
protect:
  means: The policies of [`protect`](gitops.md#protect-pools) are in effect, and still let Cluster API remove the pools of a
    deleted Cluster. The Cluster is not marked as deletable, and no autoscaler acts on a pool whose
    scale-downs need a permit.
  do: Follow the message. **While the policies are not in effect, deleting a pool deletes all its machines.**
pull-secrets:
  means: Each Secret in `podTemplate.imagePullSecrets` exists, and contains a registry login.
  do: Create the Secret in `argo.namespace` with `kubectl create secret docker-registry`, or correct its name.
runs:
  means: No stalled or suspended run keeps the next one from starting.
  do: Run `capi-rollout explain`.
self-managed:
  means: If a cluster [manages itself](installation-options.md#self-managed-clusters), no selector, affinity, taint, address or volume ties Argo, a provider or
    the run's pods to one Node.
  do: Remove the tie that the message names. **A provider that is wiped with its Node cannot reinstall that host.**
sync-period:
  means: Cluster API's core and kubeadm controllers run with `--sync-period=1m`, so that they use a permit within about a
    minute. `syncPeriod` states their period. This affects speed, and not safety.
  do: Install again, or set the flag where you manage the controllers.
talos-providers:
  means: With Talos, the installed providers serve the API version that `controlPlaneProvider` needs. `preconditions.talosctl` is not newer
    than the Talos release that the bootstrap provider is built on. An unknown release of that provider gets a warning.
  do: Correct `controlPlaneProvider`, or the tag of `preconditions.talosctl`.
template:
  means: The installed WorkflowTemplate and its ConfigMaps match your `rollout.yaml` and this release. Each template that a hook names in
    `templateRef` exists, and uses none of the orchestrator's ServiceAccounts.
  do: Install again, or correct the named hook.
trigger:
  means: The EventBus, EventSource and Sensor, which start runs automatically, are ready.
  do: Read the log of the pod that is not ready.
undrained:
  means: With Sidero Labs' Talos provider, [runs drain](providers.md#the-runs-own-drain) the control-plane Nodes, or else those are tainted and run no
    application. DaemonSets, Jobs and stateless pods in `kube-system` do not count.
  do: Turn the drain on, or move the applications to workers. `-o json` lists every application.
volumes:
  means: For every bound volume in the workload cluster, `storage` or `volumes` says [what protects its data](storage.md).
  do: See [unguarded-volume](#unguarded-volume).
