"""Build the shell commands that messages suggest to an operator, and the remedies that several rules share.

Nothing here runs a command. A function returns a command line, the `AdvisedRun` to submit, or a whole `Remedy`.
"""

import json
import shlex
from collections.abc import Iterable
from dataclasses import replace

from guards.core.model import Machine, Pool, Snapshot
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.core.wording.phrases import MAX_NAMED_MACHINES, join_machine_names
from guards.parameters import Parameters, Scope
from guards.shared.messages.advised_runs import AdvisedRun
from guards.shared.messages.cli_hints import CLUSTERS, MACHINE_DEPLOYMENTS, MACHINES, cli_hint, runs_namespace_flag
from guards.shared.messages.remedies import (
    Purpose,
    Remedy,
    Risk,
    Step,
    inspection_remedy,
    multi_command_remedy,
    new_run_remedy,
    safe_remedy,
)
from guards.shared.naming import (
    ARGO_NAMESPACE,
    DELETE_MACHINE,
    HOLD_ANNOTATION,
    NUDGE_ANNOTATION,
    SKIP_CHECKS,
    STABLE_CONTROL_PLANE,
    TALOS_SECRET,
    talosconfig_key,
)
from guards.shared.runs import RunKind
from guards.shared.values import Reference
from guards.shared.workload_access import KUBECONFIGS_SECRET, connected_marker_key

DOCTOR_COMMAND = "capi-rollout doctor"
CHECK_INSTALLATION = inspection_remedy("check the installation", DOCTOR_COMMAND)
TURN_ON_THE_GATE = safe_remedy("remove `enforce: false` from rollout.yaml, then repeat capi-rollout install")
GET_CORE_CONTROLLER = "kubectl get pods -A -o wide -l cluster.x-k8s.io/provider=cluster-api"
GET_PROVIDERS = "kubectl get deployments -A -l cluster.x-k8s.io/provider"
FLUX_MANAGER_FLAG = "--field-manager=flux-client-side-apply"
"""The kubectl flag that keeps Flux from undoing a change.

A Flux sync removes fields whose field manager is named kubectl*.
"""


def store_talosconfig_remedy(parameters: Parameters) -> Remedy:
    """Return the steps that give the runs a Talos credential. They keep the Secret's keys for other clusters."""
    key = talosconfig_key(parameters.cluster_namespace, parameters.cluster_name)
    kubectl = f"kubectl -n {parameters.workflow_namespace}"
    issue = f"talosctl -n CONTROL_PLANE_ADDRESS config new --roles=os:operator --crt-ttl=720h {key}"
    print_secret = f"{kubectl} create secret generic {TALOS_SECRET} --from-file={key} --dry-run=client -o json"
    return safe_remedy(
        f"store it as the key {key} of Secret {TALOS_SECRET}, or of the one that `remediation.talosSecret` names",
        f"{print_secret} | {kubectl} apply --server-side --force-conflicts --field-manager={key} -f -",
        Step("issue an os:operator talosconfig for the cluster (docs/hosts.md#the-credential)", issue),
    )


def cli(poll: Poll, verb: str, flags: str = "") -> str:
    """Return a command line of this project's CLI for the polled Cluster."""
    return _cli(poll.snapshot, poll.parameters, verb, flags)


def _cli(snapshot: Snapshot, parameters: Parameters, verb: str, flags: str = "") -> str:
    namespace_flag = runs_namespace_flag(parameters.workflow_namespace)
    return cli_hint(verb, snapshot.cluster.name, snapshot.cluster.namespace, flags, namespace_flag)


def stop_step(poll: Poll, text: str = "stop the run") -> Step:
    return Step(text, cli(poll, "stop"), stops_the_run=True)


def submit(poll: Poll, *, scope: Scope | None = None, acknowledge: bool = False) -> AdvisedRun:
    """Return another run, which has this run's scope and pools unless `scope` is given.

    A run with `--replace` keeps its word until the machine leaves, because the next one could be refused without it.
    """
    parameters = poll.parameters
    named = poll.snapshot.find_machine(parameters.replace_machine)
    if named and not named.deleting_since and named.name in parameters.repair_machines:
        return submit_replacement(poll, named.name, has_copy_elsewhere=True)
    if parameters.kind is not RunKind.REPAIR:
        parameters = parameters.with_scope(parameters.scope, poll.pool_names_to_advise)
    return _repeat(_plain_run(poll), parameters, scope, acknowledge=acknowledge)


def submit_with_budget_per_scope(poll: Poll, *, acknowledge: bool = False) -> AdvisedRun:
    return replace(submit(poll, acknowledge=acknowledge), has_budget_per_scope=True)


def submit_everything(poll: Poll) -> AdvisedRun:
    """Return an ordinary run of every pool that a run can cover."""
    return replace(_plain_run(poll), scope=Scope.WORKERS if poll.snapshot.control_plane_kind_error else "")


def submit_after_stop(poll: Poll) -> AdvisedRun:
    """Return the run after one that a stop ends. That is no failure, so a retry leaves nothing to acknowledge."""
    is_retry = poll.parameters.kind is RunKind.RETRY
    return submit(replace(poll, parameters=poll.parameters.for_run(RunKind.ORDINARY)) if is_retry else poll)


def submit_without_a_poll(parameters: Parameters, scope: Scope | None = None) -> AdvisedRun:
    """Return what `submit` does, for a caller that has not read the Cluster."""
    workflow_namespace = parameters.workflow_namespace or ARGO_NAMESPACE
    plain = AdvisedRun(parameters.cluster_name, parameters.cluster_namespace, workflow_namespace)
    return _repeat(plain, parameters, scope, acknowledge=False)


def submit_named_machines(poll: Poll) -> AdvisedRun:
    """Return this run again, including the word about a machine's data, which `submit` leaves out.

    The run parameters can give that word for several machines. A command takes one, so this is the first that is left.
    """
    parameters = poll.parameters
    names = sorted(parameters.repair_machines, key=lambda name: poll.snapshot.find_machine(name) is None)
    if not names:
        return replace(submit(poll), acknowledge=False)
    return submit_replacement(poll, parameters.replace_machine or names[0], has_copy_elsewhere=True)


def submit_replacement(poll: Poll, machine_name: str, *, has_copy_elsewhere: bool = False) -> AdvisedRun:
    """Return the run that replaces one machine. `has_copy_elsewhere` adds the word that a last copy needs."""
    run = replace(_plain_run(poll), kind=RunKind.REPLACE, replaced_machine=machine_name)
    return replace(run, data_exists_elsewhere=has_copy_elsewhere)


def submit_for_pool(poll: Poll, pool: Pool, *, acknowledge: bool = False) -> AdvisedRun:
    """Return another run, which is wider than this one if that does not cover the pool."""
    if poll.covers(pool):
        return submit(poll, acknowledge=acknowledge)
    return submit_wider(poll, pool, acknowledge=acknowledge)


def submit_wider(poll: Poll, pool: Pool, *, acknowledge: bool = False) -> AdvisedRun:
    """Return a run of this run's named pools and `pool`, or of the whole cluster if it names none."""
    if not poll.parameters.pools:
        return submit(poll, scope=Scope.ALL, acknowledge=acknowledge)
    names = poll.parameters.pools if poll.covers(pool) else (pool.selectors[0], *poll.parameters.pools)
    wider = poll.parameters.with_scope(Scope.ALL, names)
    return submit(replace(poll, parameters=wider), acknowledge=acknowledge)


def _plain_run(poll: Poll) -> AdvisedRun:
    cluster = poll.snapshot.cluster
    return AdvisedRun(cluster.name, cluster.namespace, poll.parameters.workflow_namespace or ARGO_NAMESPACE)


def _with_selection(run: AdvisedRun, parameters: Parameters) -> AdvisedRun:
    if parameters.pools:
        return replace(run, pools=parameters.pools)
    return run if parameters.scope is Scope.ALL else replace(run, scope=parameters.scope)


def _repeat(plain: AdvisedRun, parameters: Parameters, scope: Scope | None, *, acknowledge: bool) -> AdvisedRun:
    """Return `plain` with the kind of these parameters, and with their scope or pools unless `scope` is given.

    A retry becomes an ordinary run. Naming a machine can lose data, so a remedy that does so must warn of it.

    Set `acknowledge` to acknowledge a failure even if this run did not.
    """
    if parameters.kind is RunKind.REPLACE:  # any other run would roll out a pending commit
        return replace(plain, kind=RunKind.REPLACE, replaced_machine=parameters.replace_machine)
    run = replace(plain, scope=scope) if scope else _with_selection(plain, parameters)
    if parameters.kind is RunKind.REPAIR:
        return replace(run, kind=RunKind.REPAIR)
    return replace(run, acknowledge=acknowledge or parameters.acknowledges)


def kubectl(poll: Poll, arguments: str) -> str:
    """Return a kubectl command in the Cluster's namespace."""
    return f"kubectl -n {poll.snapshot.cluster.namespace} {arguments}"


def talosctl(machines: Iterable[Machine], arguments: str) -> str:
    """Return a talosctl command for these machines. One without an address is listed by its name."""
    nodes = []
    for machine in machines:
        nodes.append(machine.addresses[0] if machine.addresses else machine.name)
    return f"talosctl -n {','.join(nodes)} {arguments}"


def describe_machines(poll: Poll, *machines: Machine) -> str:
    """Return the `kubectl describe` command for these Machines."""
    return kubectl(poll, f"describe {MACHINES} {' '.join(machine.name for machine in machines)}")


def repair_remedy(poll: Poll, *machines: Machine) -> Remedy:
    """Return the advice to fix failed machines by hand, which keeps their data. It does not start a repair run."""
    command = describe_machines(poll, *machines[:MAX_NAMED_MACHINES])
    return inspection_remedy(f"repair {join_machine_names(machines)}", command)


def override_gate(poll: Poll, machine: Machine) -> str:
    """Return the `gate open` command that allows one machine's removal, bypassing whatever blocks it."""
    return cli(poll, "gate open", f"--machine {machine.name} --reason REASON")


def override_remedy(poll: Poll, machine: Machine, text: str) -> Remedy:
    """Return the remedy that overrides the gate for one machine. `text` must say which safeguards are skipped.

    For a machine under maintenance, return the remedy that ends the maintenance instead. An override does nothing
    for a run with `--replace`, so that is started anew.
    """
    if machine.maintenance_annotations:
        return end_maintenance_remedy(poll, machine)
    if poll.parameters.kind is RunKind.REPLACE:
        text = f"once the cause is fixed, replace {poll.parameters.replace_machine} anew"
        return new_run_remedy(submit_named_machines(poll), stop_step(poll), text=text, loss=Risk.DATA)
    if machine.scope is Scope.CONTROL_PLANE:
        text += " (etcd must have its quorum without that machine)"
    return Remedy(text, override_gate(poll, machine), removal_risk(machine))


def describe_override(machines_text: str) -> str:
    """Return the text of an `override_remedy` that lets these machines past a wait."""
    return f"override the gate, which may destroy data: it skips the checks and hooks of {machines_text}"


def close_gate_remedy(command: str) -> Remedy:
    """Return the remedy that ends an override with this `gate close` command."""
    return multi_command_remedy("if the override is no longer needed, close the gate", [command], Purpose.BRAKE)


def removal_risk(machine: Machine) -> Risk:
    """Return what is at risk if the machine is removed without the gate's rules."""
    return Risk.QUORUM if machine.scope is Scope.CONTROL_PLANE else Risk.DATA


def explain_remedy(poll: Poll) -> Remedy:
    return Remedy("see the current state and remedies", cli(poll, "explain"), Risk.NOTHING, purpose=Purpose.EXPLAIN)


def connect_cluster_remedy(snapshot: Snapshot, parameters: Parameters, *, lacks_kubeconfig: bool = False) -> Remedy:
    """Return the remedy for a workload cluster that the run cannot read."""
    text = "connect the cluster" if lacks_kubeconfig else "if access is missing, connect the cluster"
    return Remedy(text, _cli(snapshot, parameters, "connect"), Risk.NOTHING, purpose=Purpose.CONNECT)


def find_cause_remedy(command: str) -> Remedy:
    """Return the remedy for a failure that has no specific one. `command` shows more, such as the run's logs."""
    return inspection_remedy("find the cause and fix it", command)


def inspect_machine_remedy(poll: Poll, machine: Machine) -> Remedy:
    return inspection_remedy(f"check {machine.name}", describe_machines(poll, machine))


def inspect_machines_remedy(poll: Poll) -> Remedy:
    return inspection_remedy("check the machines", kubectl(poll, f"get {MACHINES}"))


def inspect_cluster_remedy(poll: Poll) -> Remedy:
    return inspection_remedy("check the Cluster", kubectl(poll, f"describe {CLUSTERS} {poll.snapshot.cluster.name}"))


def remove_hold_remedy(poll: Poll) -> Remedy:
    command = kubectl(poll, f"annotate {CLUSTERS} {poll.snapshot.cluster.name} {HOLD_ANNOTATION}-")
    return safe_remedy("remove the hold annotation", command)


def end_maintenance_remedy(poll: Poll, machine: Machine) -> Remedy:
    """Return the remedy that removes a Machine's maintenance annotations.

    The operator should wait for a Ready Node, because a machine that is still down then counts as broken.
    """
    removal_arguments = " ".join(f"{annotation}-" for annotation in machine.maintenance_annotations)
    text = f"end the maintenance of {machine.name} once the work is done and its Node is Ready"
    return safe_remedy(text, kubectl(poll, f"annotate {MACHINES} {machine.name} {removal_arguments}"))


def trigger_reconcile(poll: Poll, pool: Pool) -> str:
    """Return a kubectl command that annotates the pool, which ends its controller's back-off."""
    return kubectl(poll, f"annotate {pool.kubectl_resource} {pool.name} {NUDGE_ANNOTATION}=$(date +%s) --overwrite")


def delete_machine(poll: Poll, machine_name: str) -> str:
    """Return the kubectl command that deletes a Machine, past every check and hook."""
    return kubectl(poll, f"delete {MACHINES} {machine_name}")


def mark_for_deletion(poll: Poll, machine_name: str) -> str:
    """Return the kubectl command that annotates this Machine to be removed before the others in its pool."""
    return kubectl(poll, f"annotate {MACHINES} {machine_name} {DELETE_MACHINE}=true")


def unmark_for_deletion(poll: Poll, machine_name: str) -> str:
    """Return the kubectl command that removes the `delete-machine` annotation from a Machine."""
    return kubectl(poll, f"annotate {MACHINES} {machine_name} {DELETE_MACHINE}-")


def skip_upgrade_wait_remedy(poll: Poll, workers: Pool) -> Remedy:
    """Return the remedy that makes Cluster API create this pool's machines before the control plane is upgraded."""
    # The annotation is overwritten, so it must repeat the checks that it already lists.
    skipped_checks = [check for check in workers.skipped_preflight_checks if check]
    skipped_checks.append(STABLE_CONTROL_PLANE)
    value = shlex.quote(",".join(skipped_checks))
    annotate = f"annotate {MACHINE_DEPLOYMENTS} {workers.name} {SKIP_CHECKS}={value} --overwrite {FLUX_MANAGER_FLAG}"
    text = f"let Cluster API create the machines of {workers} during the control plane's upgrade (undo that afterwards)"
    return Remedy(text, kubectl(poll, annotate), Risk.SAFEGUARDS)


def format_resource(target: Reference) -> str:
    """Return kubectl's arguments for an object of any provider's kind."""
    return f"{shlex.quote(target.kind_and_group.lower())} {shlex.quote(target.name)}"


def drop_finalizers(poll: Poll, target: Reference) -> str:
    """Return the kubectl command that removes all finalizers of an object."""
    patch = '{"metadata":{"finalizers":null}}'
    return kubectl(poll, f"patch {format_resource(target)} --type merge -p '{patch}'")


def resume_workflow(poll: Poll) -> str:
    """Return the `argo resume` command for this Workflow."""
    return f"argo resume -n {poll.parameters.workflow_namespace} {poll.parameters.workflow_name}"


def unmark_connected(poll: Poll) -> str:
    """Return the kubectl command that makes later runs treat the cluster as not connected.

    It works while the workload cluster is unreachable, and keeps the stored kubeconfig.
    """
    cluster = poll.snapshot.cluster
    patch = json.dumps({"data": {connected_marker_key(cluster.namespace, cluster.name): None}}, separators=(",", ":"))
    namespace = poll.parameters.workflow_namespace
    return f"kubectl -n {namespace} patch secret {KUBECONFIGS_SECRET} --type merge -p {shlex.quote(patch)}"


def close_replacement(poll: Poll, record: Replacement) -> str:
    """Return the command that stops tracking an unfinished replacement. `describe_closing` has the warning for it."""
    since = _prefer_stored_record(poll, record).started_at_rfc3339
    return cli(poll, "gate skip", f"--replacement {record.name} --since {since}")


def _prefer_stored_record(poll: Poll, record: Replacement) -> Replacement:
    """Return the RolloutPermit's version of the record, if it has one. That can be older while no run is active."""
    if poll.snapshot.gate:
        for stored_record in poll.snapshot.gate.records.replacements:
            if stored_record.name == record.name:
                return stored_record
    return record


def describe_closing(record: Replacement) -> str:
    return f"close {record}, which discards {record.skip_warning_message}"


def skip_hooks(poll: Poll, record: Replacement, machine_name: str) -> str:
    """Return the command that drops one machine's pending hooks. It has no effect if it is run late or twice."""
    flags = f"--replacement {record.name} --hooks-of {machine_name} --since {record.started_at_rfc3339}"
    return cli(poll, "gate skip", flags)
