"""A simulation of the KubeadmControlPlane controller, as far as the gate depends on it.

Each reconcile writes the health conditions, and then does one thing: it handles the pre-terminate hook of a deleting
Machine, or creates or deletes a Machine. Its preflight checks wait for the static pods and for etcd, but not for a Node
to be Ready. Failure domains, external etcd, remediation and in-place updates are not simulated.

Source: cluster-api v1.14.2, controlplane/kubeadm/reconcilers/kubeadmcontrolplane. A name in parentheses at the end
of a docstring is the Go function that is simulated.
"""

from dataclasses import dataclass

from guards.simulator.admission import KUBEADM_HOOK
from guards.simulator.back_off import back_off
from guards.simulator.conditions import ETCD_MEMBER, STATIC_PODS, hooks
from guards.simulator.control_plane import add_hooks, next_to_go, outdated_in, surge_of, waiting_for_hook
from guards.simulator.deletion import delete
from guards.simulator.etcd import quorum
from guards.simulator.kubeadm_conditions import COMPONENTS_HEALTHY, inspect_machines
from guards.simulator.kubeadm_status import write_status
from guards.simulator.lifecycle import create_machine, has_lost_contact, provision
from guards.simulator.records import MachineRecord, Pool
from guards.simulator.state import State

# Seconds until the next reconcile: during a deletion, after failed preflight checks, and while a pod is unhealthy.
DELETION_RETRY = 30.0
PREFLIGHT_RETRY = 15.0
UNHEALTHY_RETRY = 20.0
# The fewest seconds between two reconciles: normally, and after failed preflight checks.
RATE_LIMIT = 1.0
PREFLIGHT_RATE_LIMIT = 5.0


@dataclass(frozen=True, slots=True)
class Result:
    """How a reconcile has ended."""

    failed: bool = False
    retry_after: float = 0.0
    """The seconds until the next reconcile, or 0 if none is requested."""
    waits_for: tuple[str, ...] = ()
    """What the preflight checks wait for. Empty unless they have failed."""


def reconcile_kubeadm(world: State, pool: Pool) -> None:
    """Reconcile a KubeadmControlPlane, if that is due, and schedule the next reconcile (Reconcile)."""
    if world.is_paused(pool):
        pool.watched = None
        return
    if not _is_due(world, pool):
        return

    machines = world.machines(pool)
    result = _reconcile(world, pool, machines)
    write_status(world, pool, machines, result.waits_for, failed=result.failed)

    pause = PREFLIGHT_RATE_LIMIT if result.waits_for else RATE_LIMIT
    pool.not_before = round(world.engine.seconds + pause, 3)
    if result.failed:
        back_off(world, pool)
        return

    pool.failures = 0
    if result.retry_after:
        world.requeue(pool, result.retry_after)
    elif pool.conditions[COMPONENTS_HEALTHY].status == "False":
        world.requeue(pool, UNHEALTHY_RETRY)


def _is_due(world: State, pool: Pool) -> bool:
    """Return whether the controller reconciles now. It watches its Machines, but neither pods nor the RolloutPermit.

    See SetupWithManager, and reconcilerWrapper.Reconcile in util/controller for the rate limit.
    """
    now = world.engine.seconds
    versions = [machine.version for machine in world.machines(pool)]
    watched = pool.generation, dict(pool.annotations), versions, world.workload_reachable, has_lost_contact(world)
    if watched == pool.watched and now < pool.retry_at:
        return False
    if now < pool.not_before:
        world.requeue(pool, pool.not_before - now)
        return False
    pool.watched = watched
    return True


def _reconcile(world: State, pool: Pool, machines: list[MachineRecord]) -> Result:
    """Take the next step of a rollout or of scaling (reconcile, rollingUpdate)."""
    add_hooks(world, machines, KUBEADM_HOOK)
    inspect_machines(world, pool, machines)
    if not world.workload_reachable:
        return Result(failed=True)

    # Unknown members are removed only once every Machine has a Node to match them by (reconcileEtcdMembers).
    if all(machine.node_seen for machine in machines):
        world.etcd.audit({machine.hostname for machine in machines})
    if any(machine.deleted for machine in machines):
        return _handle_pre_terminate_hook(world, machines)

    outdated = outdated_in(pool, machines)
    surge = surge_of(pool) if outdated else 0
    if len(machines) < pool.replicas + surge:
        return _scale_up(world, pool, machines)
    if outdated or len(machines) > pool.replicas:
        return _scale_down(world, machines, next_to_go(machines, outdated))
    return Result()


def _scale_up(world: State, pool: Pool, machines: list[MachineRecord]) -> Result:
    """Create a Machine, once all existing ones are healthy (scaleUpControlPlane)."""
    if waits_for := _unhealthy_components(machines):
        return Result(retry_after=PREFLIGHT_RETRY, waits_for=waits_for)
    created = create_machine(world, pool, pool.template, pool)
    add_hooks(world, [created], KUBEADM_HOOK)
    provision(world, created)
    return Result()


def _scale_down(world: State, machines: list[MachineRecord], victim: MachineRecord) -> Result:
    """Delete the victim, once all other machines are healthy (scaleDownControlPlane)."""
    if waits_for := _unhealthy_components([machine for machine in machines if machine is not victim]):
        return Result(retry_after=PREFLIGHT_RETRY, waits_for=waits_for)
    if not world.admission.admits_delete(victim):
        return Result(failed=True)
    delete(world, victim)
    return Result()


def _unhealthy_components(machines: list[MachineRecord]) -> tuple[str, ...]:
    """Return what is not healthy on these machines. Unknown counts as unhealthy (checkHealthiness)."""
    waits_for = []
    if not all(_all_conditions_true(machine, *STATIC_PODS) for machine in machines):
        waits_for.append("control plane components")
    if not all(_all_conditions_true(machine, ETCD_MEMBER) for machine in machines):
        waits_for.append("etcd cluster")
    return tuple(waits_for)


def _handle_pre_terminate_hook(world: State, machines: list[MachineRecord]) -> Result:
    """Remove the etcd member of a drained Machine, and release the hook (reconcilePreTerminateHook).

    Unlike the community Talos provider, it never gives up.
    """
    retry_later = Result(retry_after=DELETION_RETRY)
    victim = waiting_for_hook(machines, KUBEADM_HOOK)
    # Other hooks run first, because they may need the kubelet, which depends on the local etcd member.
    if victim is None or hooks(victim) != [KUBEADM_HOOK]:
        return retry_later

    other_machines = [machine for machine in machines if machine is not victim]
    if other_machines and not any(_all_conditions_true(machine, *STATIC_PODS) for machine in other_machines):
        return retry_later

    # No member is removed for the last machine of the cluster, or for a machine without a Node, because members are
    # identified by their Node's name.
    if other_machines and victim.node_seen:
        if not world.etcd.has_quorum:
            return Result(failed=True)
        if not _keeps_quorum(world, victim):
            return retry_later
        if not world.etcd.remove(victim):
            return Result(failed=True)

    del victim.annotations[KUBEADM_HOOK]
    world.touch(victim)
    return retry_later


def _keeps_quorum(world: State, victim: MachineRecord) -> bool:
    """Return whether the controller expects etcd to keep its quorum without the victim (targetEtcdClusterHealthy).

    It goes by EtcdMemberHealthy, which stays True for a member that is down. Only etcd itself then refuses.
    """
    staying = [member for member in world.etcd.members if member.machine is not victim]
    if any(member.learner for member in staying):
        return False
    machines = [member.machine for member in staying if world.exists(member.machine)]
    unhealthy = [machine for machine in machines if not machine.reports(ETCD_MEMBER)]
    return len(staying) - len(unhealthy) >= quorum(len(staying))


def _all_conditions_true(machine: MachineRecord, *types: str) -> bool:
    """Return whether the Machine has all these conditions, and all are True."""
    return all(machine.reports(type_) for type_ in types)
