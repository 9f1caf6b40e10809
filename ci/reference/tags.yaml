# The entry of each tag in docs/rules.md: what it means, and what to do. Links are relative to docs/.
# A tag that both a run and `verify` print has one entry.

# Gate rules
approval:
  means: The run is suspended until a person approves the new spec.
  do: Run `capi-rollout approve`. To reject the change, run `capi-rollout stop`,
    [revert the commit](runbook.md#revert-a-commit), and run `capi-rollout submit`.
back-off:
  means: A permit exists, but the controller has not retried since the gate last rejected it.
  do: Wait, or change any annotation of the pool to make the controller retry now.
baseline:
  means: The run reads [what works on the next machine](workloads.md), on a recent successor or in the whole cluster, or cannot read it. The tag also
    marks what is not compared.
  do: Usually nothing. If the read fails, check the workload cluster's API server, or run `capi-rollout connect`. If a
    [node test](workloads.md#the-node-test) passes on no Node, fix the printed cause, or waive that test.
budget:
  means: No further machine may go down. An unavailable machine, a permit or an earlier pool uses the budget.
  do: Wait. If a machine stays unavailable, `capi-rollout explain` shows why.
certificates:
  means: The certificates of a held control-plane machine expire on the given date. The run alerts you if the rollout may miss it.
  do: Let a run replace the control plane before then. You may need an earlier window or a shorter `soak`.
check:
  means: One of your [health checks](checks.md), or one that a `storage` entry adds, holds the next machine. It fails, has no current result, or has
    not yet passed for `stableFor`.
  do: Wait, or repair what the check reports. **Do not override the gate while storage rebuilds, because the next machine may have the last
    copy.**
cycle:
  means: Cluster API creates no worker until the control plane is upgraded, but the upgrade waits for a missing worker.
  do: Revert the control plane's version, or [let Cluster API create the worker](design/decisions.md#workers-during-an-upgrade). **If the
    message offers an override, that skips your checks and hooks.**
deadlock:
  means: The rollout is held, and nothing is in progress that could change that, so waiting does not help.
  do: Run `capi-rollout explain`, which lists the remedies with the safest first. **Even the first one may wipe a machine, so check what it
    says about data and quorum before you run it.**
delete-machine:
  means: A certain machine has to go first, usually one that is down, but Cluster API could pick a different one.
  do: Run the printed commands, which set or remove the `cluster.x-k8s.io/delete-machine` annotation. **The annotated machine is the next to
    be wiped, so bring it back instead if it may have a last copy.**
downtime:
  means: A machine's timestamps say that it has been down long enough to count as broken. A clock may have jumped, so the run watches it for
    up to five minutes.
  do: Wait. **The run may then wipe the machine.** If you have switched it off on purpose, [mark it for
    maintenance](other-changes.md#take-a-host-out-for-maintenance).
freed-host:
  means: A removed machine has freed a [host without a BMC](hosts.md), which Sidero wipes only after a reboot. The run has rebooted the
    host, [withholds the reboot](hosts.md#a-withheld-reboot) to protect data, or needs your help with the reboot or the wipe.
  do: Follow the message if it asks you to act. **A reboot lets Sidero erase all disks of the host, so make sure that their data exists elsewhere, and
    that etcd has its quorum without a control-plane host.** Do not reset a host while it is being wiped. If another machine has failed, no waiver
    helps, so bring it back.
gate:
  means: The gate is not known to be in effect, or cannot hold a pool, or the run cannot write a permit.
    `verify` also reports a gate that git does not sync together with its pools, or that arrives with a change to their machines. `plan` warns of
    a pool that becomes exempt.
  do: Follow the message, or run `capi-rollout doctor`. With Argo CD, [commit the gate's Applications](gitops.md#argo-cd).
    **Until this is fixed, a change can replace machines without any check.** Pause a rolling pool with `capi-rollout brake`.
heartbeat:
  means: Cluster API reports a Node as Ready, but the Node's Lease is stale, missing or unreadable.
  do: A few seconds are normal. After that, check the Node. If the Leases cannot be read, restore the workload cluster's API, or repeat
    `capi-rollout connect`.
hook:
  means: A [hook](hooks.md) or a storage step is still running, has failed, or cannot start. The run also asks for help if it keeps
    repeating the hooks of a machine that is then held again.
  do: Wait for a running hook. After a [failure](runbook.md#a-failed-hook), read its log with `capi-rollout explain`, fix the cause,
    and submit a run. If an `afterRollout` hook has failed, do its work by hand. **Skipping a hook or a storage step can lose data.**
invariant:
  means: An independent check found that a permit would break a safety rule, such as etcd's quorum or the protection of a last copy. This is a bug, and the run exits with code 1.
  do: Report it with the output of `capi-rollout explain -o json`. Do not override the gate for that machine.
maintenance:
  means: A Machine is paused or has the `cluster.x-k8s.io/skip-remediation` annotation, so no run removes it.
  do: Remove the annotation when the work on the host is done.
    **Wait until the Node is Ready, or the machine may be wiped as a broken one.**
manual-delete:
  means: The provider cannot remove a failed control-plane machine by itself.
  do: If the machine does not recover, [replace it](runbook.md#replace-one-machine) with the printed command. **If only a manual delete is
    offered, first check that all other etcd members are healthy, have one leader, and are a majority. No check or hook then protects its data.**
new-run:
  means: This run may not permit the next removal, for example because a pool's template has changed, `--replace` is queued, or a worker
    commit waits for `submit`. It exits with code 3, or with 1 if Argo has ended its Workflow.
  do: Run the printed `submit` command, unless another run is already queued.
next:
  means: The named machine is the next to be removed.
  do: You need not act.
no-window:
  means: No maintenance window is long enough for one replacement, or a window's time zone is unknown. The run exits with code 3.
  do: Lengthen a window in `windows`, or add time zone data to the image. Apply the change, and submit a run.
order:
  means: Something else must happen first. Usually the workers are waiting for the control plane, or for their new MachineSet.
  do: Wait. If it lasts, inspect the pool or machine that the message names.
override:
  means: Somebody has opened the gate, or the pool is exempt. `explain` also uses this tag to offer an override.
  do: After an override, run `capi-rollout gate close` as soon as you can.
    **An override ignores the budget and your health checks.**
permit:
  means: A run has granted or revoked a permit, or has ended and left one behind.
  do: If no run is active and a permit is left, revoke it with `capi-rollout gate close`. Otherwise Cluster API may remove that machine
    until the permit expires, or the backstop's next pass revokes it.
quorum:
  means: Removing this control-plane machine could cost etcd its quorum. Usually another one is missing, unavailable or already permitted,
    or etcd is not reported as healthy. Every message also begins with this tag when too many members are down already.
  do: Wait for the machine that the message names, or bring it back. **Do not delete a healthy control-plane Machine, or override the gate
    for one. If quorum is lost, do not delete, reset or reinstall the failed ones either, because their disks hold etcd's data.**
recovery:
  means: A machine that may have the last copy of some data is back, but has not yet been available for five minutes.
  do: Wait. If the five minutes keep restarting, look for a flapping condition, a pause, or an unstable connection to the workload cluster.
repair:
  means: A machine is down and may have the last copy of some data, so no run removes it without [your word](runbook.md#when-the-run-needs-your-word).
    A repair run also uses this tag when it finishes or cannot continue, for example because another machine has failed.
  do: Bring the machine back if you can. Otherwise run the command that `capi-rollout explain` prints. **With `--data-exists-elsewhere`,
    the machine is wiped, so make sure that it is true.**
repair-after:
  means: A machine has been down for less than `repairAfter`, so it may only be rebooting.
  do: Wait, or bring the machine back.
replacement:
  means: A replacement is *open* from the removal of the old machine until the new one is available, its hooks, soak time and checks have passed, and
    any [baseline](workloads.md) works again. Meanwhile it can hold the next machine.
  do: Wait if a run is active. Otherwise submit one, unless the message says that none is needed. **Closing a replacement with `gate skip`
    can let the next machine go before the data is rebuilt.**
replace:
  means: '`submit --replace` cannot replace this machine safely, for example because its pool is paused, or the spec has changed since the command asked.
    Nothing is deleted, and the run exits with code 3.'
  do: Fix the cause that the message names, and repeat the command.
go-ahead:
  means: The `submit --replace` command was interrupted, or did not delete the Machine within a minute of the run's go-ahead. The machine
    stays, and the run exits with code 3.
  do: Repeat the command, and keep it running until it has deleted the Machine. If you do not, undo the work of any `beforeMachine` hooks.
retry:
  means: A [faulty successor](runbook.md#a-successor-is-ready-but-does-not-work) must be replaced again. That starts once all other machines are
    available.
  do: Follow `capi-rollout explain`, which prints the `submit --replace` command. **With `--data-exists-elsewhere`, that machine is wiped even
    though checks fail.**
scale-down:
  means: Cluster API would remove more machines in one step than may be replaced at a time. The run exits with code 3.
  do: Set `replicas` back to the number of machines, submit a run, and scale down afterwards.
scope:
  means: The pool is outside this run's `--scope`, and stays held.
  do: Submit another run that covers it.
soak:
  means: The newest machine has not yet been available for the `soak` time.
  do: Wait.
suspended:
  means: Somebody has suspended the Workflow in Argo.
  do: Resume it with the command that `capi-rollout explain` prints, or end the run with `capi-rollout stop`. **Argo's own *Resume* also
    grants a pending approval.**
unknown:
  means: The state of a machine or pool is stale or unreadable, or the workload cluster is unreachable. `status` and `explain` also use this
    tag for preconditions whose results they do not have.
  do: If it lasts, check Cluster API's controllers and their connection to the workload cluster. To evaluate the preconditions, run
    `capi-rollout plan`.
unpermitted:
  means: A machine is being removed or updated in place without a permit.
  do: Find out who started that, such as a person or a MachineHealthCheck, and run `capi-rollout doctor`.
    **Nothing has checked that the machine's data exists elsewhere.**
unused-permit:
  means: The controller does not use its permit, and a back-off does not explain that.
  do: Fix the error in the message, or read the controller's log with the printed command.
workload:
  means: Something that worked on a replaced Node [does not work yet](workloads.md) or has broken again. The tag also marks a failed node test, a new
    Node that [offers less than the old one](workloads.md#what-a-node-offers), and a workload that has broken elsewhere during the rollout.
  do: Wait while the new Node starts its pods. Otherwise fix the named pod, or
    [revert the commit](workloads.md#when-it-holds) and submit a run. If the loss is intended, run the
    printed `gate skip --workloads` command.

# Preconditions
disruption-budget:
  means: A PodDisruptionBudget allows no eviction even when all its pods are healthy, or two of them select the same pod.
    The drain would never end.
  do: Add a replica, or correct the budget. If Longhorn or CloudNativePG owns it, add a `storage` entry instead.
downgrade:
  means: The control plane would go back to a minor version that none of its machines runs. The same goes for [etcd on
    Talos](design/decisions.md#the-version-of-etcd).
  do: Keep or restore the control plane's version in git. You can still revert Talos workers, but kubeadm workers need the control plane's
    minor version. **If you waive `downgrade/POOL/etcd` by mistake, a member is wiped, and its successor cannot join.**
host-contention:
  means: Another machine is waiting for a host, and could take the one that this removal frees.
  do: Add a host. If the waiting machine's pool has more machines than replicas, you can instead revert that pool's change until the other
    pools have finished, which also replaces any machine that has the change already. Otherwise, scale that pool down. **Before you scale down, give the waiting Machine the
    `cluster.x-k8s.io/delete-machine` annotation, or a machine with data may go instead.**
host-match:
  means: The freed host does not fit the new template and no other host is free, or Sidero's `serverRef` would skip its wipe.
  do: Correct the template or the host's labels. If the run cannot identify the host, check it yourself, and waive `host-match/MACHINE`.
    For `serverRef`, [use a ServerClass](hosts.md#templates-with-serverref).
host-power:
  means: The provider cannot power-cycle the host that this removal frees. If `hosts.rebootFreed` is set, it means that the run cannot reach
    or identify that host.
  do: Configure or repair its BMC. With Sidero, you can instead add a free host, or have [a run or a person reboot it](hosts.md). **Sidero
    then erases all its disks.** If the host is beyond repair, [retire it](runbook.md#a-dead-host), and add a spare.
host-provider:
  means: Sidero's controller has no ready pod, so a freed host would be neither wiped nor installed. Only a broken machine may still go.
  do: Bring the controller back, and the run continues. If the Service `sidero-http` is not in use, waive `host-provider`.
kubelet-skew:
  means: A worker would be more than three minor versions behind the control plane.
  do: Revert the control plane's version, and upgrade the workers first.
last-copy:
  means: The next machine may have the only copy of data in one of your `storage` systems, or that system would lose its quorum without it.
    A [dead worker](storage.md#a-faulty-machine) is also held until other copies are proven.
  do: Wait for the rebuild, or add the copy that the message asks for. **If you waive `last-copy/NAMESPACE/NAME`, that data can be lost.**
local-volume:
  means: The next machine has a node-local volume, bound or retained, that neither `storage` nor `volumes` covers. Or it may
    have an application's data in a [`hostPath`](storage.md#data-in-a-hostpath).
  do: Move the data, or [declare what protects it](storage.md). **If you waive `local-volume/NAMESPACE/CLAIM`, the volume is lost with the machine.**
minor-skip:
  means: The control plane would skip a minor version of Kubernetes.
  do: Commit and roll out one minor version at a time.
missing-image:
  means: An image that the new machine needs does not exist, or its reference is invalid.
  do: Correct the reference, or publish the image.
missing-secret:
  means: A Secret that the new machine needs, or one of its keys, does not exist.
  do: Create it, or correct the reference.
missing-template:
  means: A pool refers to an infrastructure or bootstrap template that does not exist.
  do: Apply the template, or correct the reference.
removed-flag:
  means: A Kubernetes component of the new version would not start with one of its [flags, feature gates, admission plugins or node
    labels](design/decisions.md#removed-flags-and-feature-gates).
  do: Remove that setting in git, and submit a run. If your own build of Kubernetes accepts it, waive `removed-flag/COMPONENT/NAME`. **With
    kubeadm, reverting the commit is not enough.** The provider has already written the new version and flags to the workload cluster's
    `kubeadm-config` ConfigMap, so restore that before another control-plane machine joins.
storage-setup:
  means: A setting of your storage system would block the machine's drain, its storage steps or the rebuild. Or the entry says that the disks are
    kept, and your provider erases them.
  do: Change the setting that the message names. **If you waive `storage-setup/NAMESPACE/NAME`, lost copies may not be rebuilt.**
undrained-node:
  means: Cluster API would not drain the next machine's Node, so [the run does](providers.md#the-runs-own-drain). It waits for that, lacks its account for it,
    or has given up and uncordoned the Node.
  do: Without the account, run `capi-rollout connect`. Switch a CloudNativePG primary over with `kubectl cnpg promote`.
    Let other pods run on another Node, or label them `cluster.x-k8s.io/drain=skip`, and
    submit a run. **If you waive `undrained-node/POOL`, its pods stop abruptly, and a database can lose its last commits.**
talos-config:
  means: The new machine's Talos configuration is invalid, does not fit its Talos or Kubernetes version, or could not be checked.
  do: Correct the [patch](configuration.md#talos-patches) or the version in git. If talosctl is older than the pool's
    `talosVersion`, set the tag that the message names. To skip only the comparison of versions, waive
    `talos-config/POOL/version`. **If you waive a real error, the old machine is wiped, and its successor does not start.**
unguarded-volume:
  means: Neither `storage` nor `volumes` accounts for a bound or retained volume, or a storage system, so the run waits before the first machine.
  do: Add one of the printed lines to `rollout.yaml`, stop the run, run `capi-rollout install`, and submit a new one.
    **Nothing protects a volume that you declare `external` or `disposable`.**
version-skew:
  means: A version is not of the form vX.Y.Z, or the workers' version does not fit the control plane's, so Cluster API would create no
    worker. It is only a warning if an image name or a kubeadm command mentions another version.
  do: Correct the version, the image or the command in git. If the message says that the kubeadm provider is too old, see
    [provider-version](#provider-version).

# Budget rules
G1:
  means: More machines are being deleted than `maxConcurrentUnavailable` allows. The run fails at once.
  do: Find out what else deletes machines, such as a person, a MachineHealthCheck or a second MachineDeployment. Then proceed as for
    [G2](#g2).
G2:
  means: More machines are not Ready or being deleted than `maxConcurrentUnavailable` allows. The run fails at once, unless G3 or G4 applies.
  do: Find the failed machines with `capi-rollout explain`. Bring them back or start a [repair run](runbook.md#several-machines-are-down), because a revert alone does
    not help. Then resume what you paused, and submit a run with `--acknowledge`.
    **If two of three control-plane machines are down, bring one back, and do not delete any Machine.**
G3:
  means: The provider has begun to delete a control-plane machine while the previous new one has a Node, but is not Ready yet. After
    `handoverGrace`, this becomes [G2](#g2).
  do: Wait. If your machines need longer, raise `--handover-grace`.
G4:
  means: Cluster API cannot reach the workload cluster, or is being upgraded itself. The run continues after 60 s of stable connectivity, or
    exits with code 4 after 10 minutes.
  do: Describe the Cluster to see the cause. Check the API server's load balancer, virtual IP and network. If etcd has lost its
    [quorum](#quorum), bring a control-plane machine back. **Do not delete a Machine meanwhile, because its conditions may be stale.**
G5:
  means: For 30 s, more replicas have been missing or unavailable than the budget allows. The run fails, unless G3 or G4 applies.
  do: Proceed as for [G2](#g2). If a machine is missing, describe its pool to see why none is created.
G6:
  means: A Machine belongs to no pool, or a pool has more machines than replicas. The extra machine uses the budget while it is down.
  do: Describe the Machine to find its origin. **Before you delete it, check whether it is an etcd member or has data.**

# Preflight rules
budget-left:
  means: Machines that are not being replaced are down, and use up the budget.
  do: Bring them back, or start a [repair run](runbook.md#several-machines-are-down).
control-plane-size:
  means: The control plane has fewer than three machines, or would have after the commit. A single one cannot be replaced without a spare.
    `plan` also uses this tag if a commit deletes a control-plane Machine that belongs to no pool.
  do: Set three replicas in git. `--allow-two-control-planes` accepts two, but **etcd then cannot tolerate a failure**. **Delete Machines
    without a pool one per commit, and remove their etcd members yourself.**
deleting:
  means: The Cluster is being deleted.
  do: If that is intended, remove it from `rollout.yaml`. **If not, save its data now, because a deletion cannot be undone.**
fence:
  means: Another run holds the cluster's Lease. That run is active, or its state cannot be read. A run that loses the Lease fails.
  do: |-
    Wait for that run, or stop it. If the run belongs to
    another installation and has ended, clear the holder:

    ```sh
    kubectl -n default patch lease.coordination.k8s.io capi-rollout-homelab --type merge -p '{"spec":{"holderIdentity":""}}'
    ```
has-pools:
  means: The run's scope needs a supported control plane or a MachineDeployment, and the cluster has none.
  do: Choose another scope. With an unsupported control plane, use `--scope workers`.
pool:
  means: A name after `--pool` is not that of exactly one gated pool, or the cluster is in watch mode.
  do: Use a name that the message lists. An exempt pool needs no run, and [watch mode](watch-mode.md) cannot hold the other pools.
health-check:
  means: A MachineHealthCheck could delete a machine that is still booting or being updated in place. Without remediation, a run only
    warns. Your own health checks have the tag [check](#check).
  do: Set its startup timeout to `0`, or to at least `stuckAfter`. Its other timeouts must outlast an in-place update.
hold:
  means: The Cluster has the annotation `capi-rollout/hold`, so new runs are refused. An active run ends after the current machine.
  do: Remove the annotation once the reason in its value no longer applies.
identity:
  means: An object that the run follows was deleted or recreated.
  do: Check that this was intended before you submit another run.
last-run:
  means: The last run failed or was stopped. If it exceeded the budget, timed out, or failed after a remediation, new runs for the same
    specs are refused until you acknowledge that.
  do: Check the machines with `capi-rollout explain`, which also prints the next command. To acknowledge the failure, submit with
    `--acknowledge`.
stopped:
  means: A person has stopped the rollout, or has terminated or deleted a run, or the [Lease was lost](runbook.md#if-the-lease-is-lost). Only a run
    that you submit afterwards [ends the stop](unattended.md#what-starts-a-run-and-what-ends-a-stop).
  do: Continue with `capi-rollout submit`, or finish only the current machine with `capi-rollout stop --after-machine`.
not-requested:
  means: The trigger has started a run, but its event may be a repeated one. The control plane has not changed for a week, or since
    the [gate or the backstop was installed](design/decisions.md#changes-from-before-the-installation). Or it is up to date and no earlier run is recorded, as after a move.
  do: See what is held with `capi-rollout plan`. If you want that rollout, start it with `capi-rollout submit`.
max-surge:
  means: A pool's `maxSurge` is not 0, so its rollout needs a spare machine. The default is 1.
  do: Set `maxSurge` to `0` in git. A control plane does not accept a percentage. **If a [rollout is pending](a-pending-rollout.md),
    install the gate first**, or the edit wipes a machine at once.
max-unavailable:
  means: A MachineDeployment's `maxUnavailable` does not come to exactly one machine.
  do: Set `maxUnavailable` to `1` in git. **If a [rollout is pending](a-pending-rollout.md), install the gate first.**
parallel-deployments:
  means: In [watch mode](watch-mode.md), more MachineDeployments would roll at once than the budget allows. `verify` also uses this tag for a commit that
    removes or renames a pool.
  do: Change one pool per commit, or pause them and resume one at a time. **Pruning a pool deletes all its machines at once.** First scale
    it down one machine at a time, and let your storage rebuild after each.
paused:
  means: The Cluster, a pool, a MachineSet or a Machine is paused. An active run waits instead of failing.
  do: Run `capi-rollout release` if `brake` set the pause. Otherwise remove the annotation, or `paused` in the spec.
    **Resume a Machine only once its Node is Ready. In watch mode, resume one pool at a time.**
provider:
  means: The control plane does not match `controlPlaneProvider` or cannot be gated, or `maxRemediations` is set for a kubeadm cluster.
  do: Correct the named key in `rollout.yaml` and run `capi-rollout install`, or upgrade the provider if the message says so.
    **Until then the gate may not hold the control plane**, so pause it if it is rolling.
replicas:
  means: In [watch mode](watch-mode.md), the `replicas` of a rolling pool changed during the run.
  do: Wait until the pool has the new number of machines.
shared-budget:
  means: In [watch mode](watch-mode.md), the control plane and the workers are both outdated, but share one budget.
  do: Change them in separate commits. Or pass `--budget-scope scope`, **which accepts that a control-plane machine and a worker are down
    together**.
strategy:
  means: A pool has a strategy that the run cannot supervise, or changed it during the run. Only gated workers may use `OnDelete`.
  do: Use `RollingUpdate` without a surge. **If a [rollout is pending](a-pending-rollout.md), install the gate first.** You can
    instead exempt the pool, **which then rolls out without any checks**.
stuck-after:
  means: The run would time out before it remediates, because `stuckAfter` is not shorter than its timeout.
  do: Lower `--stuck-after`, or raise `--control-plane-timeout` and `--workers-timeout`.

# Informational messages
act:
  means: The run reports a reboot or a delete, and its outcome.
  do: Act only if the machine does not recover.
clock:
  means: The API server's clock has jumped, or a Machine has a timestamp in the future. If this continues for 10 minutes, the run can exit
    with code 4.
  do: Compare the clocks of the management cluster's hosts with `chronyc tracking` or `talosctl time`.
credential:
  means: Remediation is off, because the Talos credential has expired, is unreadable or has the wrong role.
  do: Renew it with `talosctl config new --roles os:operator`, and update the Secret. An active run picks it up.
drain:
  means: With the community Talos provider, a control-plane machine is being drained, and is still an etcd member.
  do: Let the listed pods be evicted. To limit the wait, set `nodeDrainTimeoutSeconds` on the TalosControlPlane, not on the Machine.
    **A timeout also ends a drain that storage blocks to protect its data.**
etcd-hook:
  means: A drained control-plane machine waits for the provider to remove its etcd member.
  do: Wait. This takes seconds, or two minutes if the provider cannot reach etcd.
in-place:
  means: A machine is settling after an in-place update, or is not updated because it has no Node. The tag also warns of updates that happen
    without permits.
  do: Wait for a machine that is settling. Otherwise follow the message, and see [In-place updates](providers.md#in-place-updates).
newest-spec:
  means: The spec changed during the run, which now follows the newer one.
  do: You need not act.
no-effect:
  means: In a run, a machine, pool or waiver that you named matches nothing that the run can act on. In `plan`, an edit [does less than it
    seems to](design/decisions.md#which-edits-replace-machines).
  do: Correct or remove the name. To replace one machine that is up to date, use `submit --replace`. To apply an edit to the whole pool,
    point it at a template with a new name, **which replaces its machines**. Talos' bootstrap manifests need
    [a further step](your-first-upgrade.md#5-update-the-add-ons).
note:
  means: The run warns of something in the objects that it reads.
  do: Check the object that the message names.
etcd-member:
  means: The control-plane machine that `submit --replace` has deleted is still a member of etcd. The member counts towards the quorum, so etcd
    tolerates one failure less, and admits no new member. The tag also marks the member of a Ready Talos machine that is dead, or stuck as a learner.
  do: Repair or replace the machine of a faulty member. For a deleted machine, run the printed `talosctl etcd remove-member`, and then the printed `submit`.
    **Use the printed ID, because the successor can have the same name.**
quorum-hold:
  means: The provider holds a deletion, because too few other etcd members are healthy.
  do: Repair the other members. **Do not remove the hook's annotation, or the machine is wiped while etcd needs its vote.**
required-condition:
  means: A Ready machine counts as unavailable, because one of `requiredConditions` is not True.
  do: Check whatever sets the condition. If only workers have it, require it as `workers:TYPE`.
stray-node:
  means: A Node has belonged to no Machine for five minutes, for example because a replaced host has started its old installation again. It holds
    nothing.
  do: Cordon it, and [find out what it is](runbook.md#a-node-without-a-machine). **It may have the last copy of some data, or an etcd member.**
expiring:
  means: A Talos credential, a certificate in a workload cluster's kubeconfig, or the certificates of a control-plane machine expire within
    14 days, or have expired.
  do: Renew it with the printed commands. If git manages the Secret, change it there.
no-run:
  means: The backstop has found outdated machines or an open replacement, and may not start a run for them.
  do: Run `capi-rollout explain`, which prints the next command.
stalled-run:
  means: A run has not polled for 15 minutes, or has not begun to after 40. Its Node may be dead, its image may be missing, or it waits for a lock.
  do: Run `capi-rollout explain`. If the run cannot go on, stop it and submit another. Do not force the deletion of its pod, whose Node may
    only be cut off.
run-limit:
  means: One run will probably not finish the rollout, because it outlasts `argo.deadline`, or its hooks fill the Workflow.
  do: Raise `argo.deadline` or merge hooks before a run starts. Otherwise, submit another run when this one has failed.
stuck-deletion:
  means: A Machine's deletion has lasted for `stuckAfter`, or for the run's timeout if that is shorter. The message says what it waits for,
    such as the drain, a volume, a hook or the host.
  do: "[Remove that obstacle](runbook.md#a-deletion-that-does-not-end). **Storage may block a drain to protect a last copy, so skip
    a stage only if the machine's data exists elsewhere. Never remove the Machine's finalizer or an etcd hook.**"
held-worker:
  means: A machine is down, or its [MachineHealthCheck](providers.md#machinehealthchecks) wants it deleted, and the message says whether the backstop
    is about to replace it, or why it stays.
  do: Bring the machine back. Or else [replace it](runbook.md#replace-one-machine), but only once its data exists elsewhere.
unserved-hook:
  means: A drained control-plane machine waits at the etcd hook, but the provider is not working on it.
  do: Check that the provider runs, and that nothing is paused. If the message names another Machine, that one's deletion must end first.
    **Do not remove the hook's annotation, or the machine is wiped while it is still an etcd member.**
update-failed:
  means: An in-place update has failed, and Cluster API keeps retrying it.
  do: Read the error in the log of Cluster API's core controller, and fix its cause. If the spec is wrong, correct it and delete the
    Machine. **First check that its data exists elsewhere and, in a control plane, that all other etcd members are healthy and a majority.**
window:
  means: No maintenance window is open, or too little of it is left.
  do: Wait for the next window. Lengthen it if your hooks or the controller's back-off would use it up.

# Blocked remediation
R-before:
  means: The machine was down before the run started.
  do: Repair it yourself.
R-budget:
  means: "`maxRemediations` is used up for 24 hours or for this spec. The run fails."
  do: Repair the machine, and submit a run.
R-data:
  means: The run does not delete the machine, because it may have a last copy, another replacement is open, or a check or a precondition
    about volumes fails.
  do: Wait, or repair the machine or the check's cause. **Deleting the Machine can lose data.**
R-deleting:
  means: The machine, a peer or the Cluster is being deleted.
  do: Wait, or unblock that deletion.
R-foreign:
  means: The machine, or a control-plane machine, belongs to no pool.
  do: See [G6](#g6).
R-hands-off:
  means: The Machine has `skip-remediation` or `remediate-machine`, a MachineHealthCheck handles it, or its Node is Ready.
  do: Check its conditions. **A closed readiness gate can mean that storage is rebuilding.**
R-hold:
  means: The Cluster has the hold annotation, or the machine's pool is stopped.
  do: See [hold](#hold) and [stopped](#stopped).
R-hook:
  means: The Machine lacks the community Talos provider's etcd hook, or the hook is busy with a peer.
  do: Check that the provider runs, at v0.9 or later.
R-identity:
  means: Another host responds at the address of the machine or a peer.
  do: Look for a duplicate or changed address.
R-infrastructure:
  means: The infrastructure is not ready, so a new machine would wait for the same server.
  do: Check the server's power and BMC.
R-ladder:
  means: No allowed action is left to try. The run fails.
  do: Repair the machine, and submit a run. A run deletes the Machine only with [`reboot-delete`](providers.md#remediation).
R-maintenance:
  means: The machine's certificate has an unknown CA. It is unconfigured, or belongs to another cluster.
  do: Check its console.
R-memory:
  means: The state of an earlier pod of this run was too large to save.
  do: Stop the run, and submit another.
R-others:
  means: A peer is not known to be available, or the number of machines differs from `replicas`.
  do: Bring the peer back, or wait until the pool has finished scaling.
R-own-node:
  means: The run's own pod is on the machine, or does not know which Node it is on.
  do: Cordon the Node, and delete the pod.
R-paused:
  means: An object is paused, so no new machine would be created.
  do: See [paused](#paused).
R-refused:
  means: Talos rejected a reboot in the last 10 minutes.
  do: Wait. The run tries three times.
R-restored:
  means: The management cluster was restored during the run.
  do: Compare it with git, stop the run, and submit another.
R-sight:
  means: The connection or the clocks have not been stable for 60 s, or Talos reports the machine as healthy.
  do: See [G4](#g4), and check that Cluster API's controllers run.
R-silence:
  means: A peer does not respond on the Talos API, or the machine has no address, or it is not yet proven to have been unreachable for
    `stuckAfter`.
  do: Test it with `talosctl -n ADDRESS version`.
R-stage:
  means: The machine booted less than `stuckAfter` ago, or it or a peer is installing, upgrading, resetting or in maintenance mode.
  do: Wait, or check its console.
R-successor:
  means: Cluster API would not create a new machine now, or that machine would not start.
  do: Finish or revert the control plane's upgrade, or fix the named precondition.
R-updating:
  means: The machine or a peer is being updated in place.
  do: Wait until it has been Ready for 90 s.
R-withheld:
  means: Just before the action, the machine changed, the run lost its Lease or stopped, or a call failed.
  do: Wait for the next attempt.
Q-alarm:
  means: An etcd member reports an alarm or an error.
  do: Fix its cause, and disarm the alarm.
Q-leader:
  means: A member has no leader, or the members follow different leaders.
  do: If it lasts, check the network between them.
Q-learner:
  means: A member is a learner, or has not started.
  do: Wait for it to join.
Q-lists:
  means: The members report different member lists.
  do: If it lasts, check the network between them.
Q-member:
  means: Another machine does not list itself as a voting member.
  do: Read that machine's etcd log.
Q-others:
  means: There is no other control-plane machine to ask.
  do: Repair the machine. **Do not delete it.**
Q-silent:
  means: Another machine's etcd does not respond.
  do: Repair that member first.
Q-unmatched:
  means: The members and the machines do not match by name and peer URL.
  do: Compare `talosctl etcd members` with the Machines. Look for a member whose machine is gone, or a shared hostname or address.
Q-voters:
  means: Without this machine, etcd would have no quorum, or it has fewer than two voting members already.
  do: Repair the machine. **Do not delete it.**

# verify and plan
build:
  means: A kustomization, a Helm chart or a Flux substitution fails, or needs a path that is missing or ignored by git.
  do: Correct the named file, path or variable.
cluster-name:
  means: "`rollout.yaml` names a Cluster that is not in the repository, while another Cluster has no entry."
  do: Correct the name, and repeat `capi-rollout install`. **A cluster without an entry is not gated.**
export:
  means: An exported file does not match `rollout.yaml`, or `export` would refuse that file. A person or a [bot](renovate.md) has changed
    only one of them, or another version has exported it. It is only a warning for the pools that `export --only` has left for later.
  do: Run the printed `export`. If a generated pool was edited, first undo that, or make `rollout.yaml` say the same.
health-override:
  means: Argo CD or Flux waits for healthy MachineDeployments before it applies the control plane, so an upgrade deadlocks.
  do: Add the [health override](gitops.md#argo-cd) to `argocd-cm`. With Flux, remove the named `wait` or health check.
immutable:
  means: The commit edits a template or a field that cannot be changed.
  do: Restore the field. To change a template, give it a new name and refer to that, **which replaces the pool's machines. Never rename or
    recreate a pool or a Cluster instead, because that deletes all its machines.**
lock:
  means: The WorkflowTemplate's mutex is missing or wrong, so two runs could start for one cluster at the same time.
  do: Run `capi-rollout export`, and commit the result.
malformed:
  means: A field has an invalid type or value, a field, kind or API group is misspelt, or `rollout.yaml` does not load.
  do: Correct the named line.
md-upsert:
  means: A trigger starts a run when a MachineDeployment changes. Only the control plane may do that.
  do: Run `capi-rollout export`, and submit runs for workers yourself.
namespace:
  means: A build forces objects into another namespace, which breaks their permissions and references.
  do: Remove the build's namespace setting, and set `metadata.namespace` on each object. **Keep an existing Cluster and its pools in the
    namespace where they run, or pruning deletes them.**
not-yaml:
  means: A file is not valid YAML, or repeats a key.
  do: Correct the named line.
plaintext-secret:
  means: A Secret is in the repository unencrypted.
  do: Encrypt it with SOPS. If it was pushed, replace the credential.
protect:
  means: The setting [`protect`](gitops.md#protect-pools) will reject the commit's deletion or scale-down, or hold the scale-down until you submit a
    run.
  do: Scale down one machine at a time, and let your storage rebuild after each. Delete a pool only once it is empty. **The printed command
    that allows a rejected change lets all those machines go at once, which can lose data.**
provider-version:
  means: The kubeadm provider is too old for the new Kubernetes version. It omits a ClusterRoleBinding, and the rollout gets stuck.
    The tag also marks a Talos control plane at an API version that the provider's release in git does not serve.
  do: First upgrade the kubeadm provider to at least 1.11.11, 1.12.8 or 1.13.2. For Talos, follow the message.
reference:
  means: An object refers to another that the repository does not contain or does not apply. The tag also warns of a Sidero template with
    `serverRef`, and of a Metal3 template with `nodeReuse` that is removed too early.
  do: Add the object, or correct the name. If you manage it elsewhere, check that it exists. Replace `serverRef` with [a
    ServerClass](hosts.md#templates-with-serverref). Keep a template with `nodeReuse` until its machines are replaced.
safeguard:
  means: "The commit removes a cluster's last window, an approval, `trigger: false`, `storage` or `checks` from `rollout.yaml`."
  do: Restore the key, unless you mean to **give up that protection**.
secret-build:
  means: An encrypted Secret would not reach the cluster, or would arrive still encrypted.
  do: With Argo CD, list it in a ksops generator, and enable plugins. With Flux, list it in `resources`, and set `decryption`.
talos-patch:
  means: A Talos patch is invalid, or removes the machine configuration. Or a control plane's configuration has an empty list, **with which
    the provider would replace its machines endlessly**. The tag also warns of a commit that turns on Flannel, kube-proxy or CoreDNS.
  do: Correct the [patch](configuration.md#talos-patches), or leave out the empty list. If the cluster runs a substitute for the add-on, such as
    Cilium, restore the patch that turned it off. **The first new control-plane machine installs the add-on in the whole cluster.**
talos-version:
  means: "`talosVersion` is malformed, or the versions of Kubernetes, the installer and `talosVersion` do not fit together. The tag also
    reports a patch that pins a Kubernetes component to another version, or names an installer although `imageFactory` is set.
    It warns of a changed `talosVersion`, with which new machines get other defaults than the running ones."
  do: Choose versions from the support matrix of Talos, or correct the image in the named patch. **If `talosVersion` is v1.2 or older,
    keep it.** A newer one leaves out the key with which the cluster's Secrets are encrypted.
teardown:
  means: The commit would destroy machines without a rollout. It removes or powers off a host, removes a Namespace or CRD that machines
    need, or removes a cluster together with its protection. The tag also warns of a pool that is scaled to zero,
    and of new host labels that leave a pool too few hosts.
  do: Undo that change, or remove the machines in an earlier commit. Moving an object to another Application or Kustomization counts as removing it,
    so first [keep it from being pruned](gitops.md#keep-the-namespace-and-the-crds). **Nothing stops a power-off, or a prune once the protection has
    ended.**
twice:
  means: An object is defined or applied twice.
  do: Keep one definition, and let one Application, Kustomization or HelmRelease apply it. **The one that stops applying it may prune it.
    For a Cluster or a pool, turn that pruning off in an earlier commit.**
unlisted:
  means: No kustomization lists the object, so it is never applied.
  do: Add its file to `resources`, or delete it.
unread:
  means: The command [cannot evaluate a source](design/decisions.md#limits-of-verify), such as a plugin, a remote chart or an unsupported
    control plane. `plan` also uses this tag for an unexported edit of a config file that is not named `rollout.yaml`.
    Both use it for expressions that they [cannot check without CEL](compatibility.md#without-cel), for a field that needs a feature gate, and for
    what is [not known](compatibility.md#known-releases).
  do: Follow the message, or review that source yourself. **A change there may replace machines that the output does not list.**
waves:
  means: The objects could be applied in the wrong order, or a sync wave is not a whole number.
  do: Use sync waves or `dependsOn` to apply the bootstrap template first, then the MachineDeployment, and then the control plane.
