# What to do if a check of `doctor` fails. Its requirement comes from workflows/doctor/catalogue.py.
accounts: Install again.
admission-gate: Install again. **Until this passes, a change may replace machines without permits.**
argo-defaults: Change the named setting in the controller's ConfigMap.
argo-events: Install or upgrade Argo Events, or turn the trigger off.
argo-instance: Install again.
argo-workflows: Upgrade Argo Workflows, or correct those two keys.
cluster-api: Upgrade Cluster API.
clusters: Correct the cluster's entry.
connection: Run `capi-rollout connect`.
context: Pass `--context`, or use a single kubeconfig.
credentials: Store a valid talosconfig in the Secret that `remediation.talosSecret` names.
exempt: Correct or remove the name.
gate-leftovers: Delete the binding. **Any change that it holds then rolls out at once.**
gate-overrides: Run `capi-rollout gate close`.
gate-provider: Use a supported release, or correct `controlPlaneServiceAccount`.
gates: Enable InPlaceUpdates and RuntimeSDK in Cluster API, or turn the former off in the provider. **An in-place update may reboot a
  storage Node without a drain.**
health-checks: Repair what the check reports.
health-override: See [health-override](#health-override).
hooks: Create the named Secret or volume.
pull-secrets: Create the Secret in `argo.namespace` with `kubectl create secret docker-registry`, or correct its name in `podTemplate.imagePullSecrets`.
image: Run `capi-rollout drill`. If its pod cannot start, check `image` and the pull Secrets.
last-event: Read the Sensor's log, and submit the missing run.
namespaces: Create the namespace, or correct its name.
notify: Add the key `url` to the Secret.
pod-security: Give the executor a security context, or set `restricted` on the EventBus.
protect: Install again, set `clusterApiUser`, or keep the named controller off the pool.
runs: Run `capi-rollout explain`.
self-managed: Let those pods run on another Node.
sync-period: Install again, or set the flag where you manage the controllers.
talos-providers: Correct `controlPlaneProvider`, or the tag of `preconditions.talosctl`.
template: Install again, or correct the named hook.
trigger: Read the log of the pod that is not ready.
volumes: See [unguarded-volume](#unguarded-volume).
