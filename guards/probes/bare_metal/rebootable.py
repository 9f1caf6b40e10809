"""Prove before a permit that the run can reach and identify the hosts that it is to reboot (`hosts.rebootFreed`).

Sidero wipes a released host by power-cycling it, so a host without a BMC normally fails the `hosts` precondition. With
`rebootFreed`, the run reboots such a host through the Talos API instead. The host passes if the Talos installation at
one of its addresses reports the host's own UUID. The host of a dead machine that `--replace` names need not answer.
"""

from collections.abc import Iterable
from dataclasses import replace

from guards.core.evidence import FailedQuery, NoAnswerReason
from guards.core.gate.preconditions.host_supply import machines_to_replace
from guards.core.gate.preconditions.hosts import Host, HostProblem, HostState, Inventory
from guards.core.model import Machine
from guards.core.remediation.credential import unusable_credential_reason
from guards.core.wording.host_providers import may_have_dead_host
from guards.probes.context import ProbeContext
from guards.shared.values import TalosInstallation
from guards.talos.ports import BadCredential, NoCredential, TalosHosts


def allow_rebootable_hosts(context: ProbeContext, inventory: Inventory) -> Inventory:
    """Return the inventory without the power problem of each host that the run can reboot in place of a BMC.

    The installation that answers on such a host is added to the context. A host that was freed without a run keeps its
    problem, because no run reboots it.
    """
    outdated_machines = _outdated_machines_by_name(context, inventory)
    to_reboot = []
    addresses = {}
    for host in inventory.hosts:
        if _is_to_be_rebooted(host, outdated_machines):
            to_reboot.append(host)
            addresses[host.name] = (*outdated_machines[host.machine_name].addresses, *host.addresses)

    talos = context.tools.hosts
    problems: dict[str, HostProblem] = {}
    if talos is not None:  # only a pod has the credential; elsewhere, the probe reports the hosts as not checked
        problems = _identify_hosts(context, talos, to_reboot, addresses)
        for host in to_reboot:
            if _is_reset_by_hand(context, outdated_machines[host.machine_name]):
                problems.pop(host.name, None)

    hosts = []
    for host in inventory.hosts:
        if _is_to_be_rebooted(host, outdated_machines):
            hosts.append(replace(host, power_problem=problems.get(host.name)))
        elif host.needs_reboot_to_wipe and host.state is HostState.FREE:
            hosts.append(replace(host, power_problem=None))  # it reboots by itself until Sidero allocates it
        else:
            hosts.append(host)
    return replace(inventory, hosts=tuple(hosts))


def _is_reset_by_hand(context: ProbeContext, machine: Machine) -> bool:
    """Return whether a person replaces this dead machine by name. The run asks them to reset a host that is silent."""
    return machine.name == context.parameters.replace_machine and may_have_dead_host(machine)


def _is_to_be_rebooted(host: Host, outdated_machines: dict[str, Machine]) -> bool:
    return host.needs_reboot_to_wipe and host.machine_name in outdated_machines


def _outdated_machines_by_name(context: ProbeContext, inventory: Inventory) -> dict[str, Machine]:
    outdated_machines: dict[str, Machine] = {}
    for pool in context.snapshot.pools:
        if pool.reference in inventory.template_matches:
            for machine in machines_to_replace(context.snapshot, pool):
                outdated_machines[machine.name] = machine
    return outdated_machines


def _identify_hosts(
    context: ProbeContext, talos: TalosHosts, hosts: list[Host], addresses: dict[str, tuple[str, ...]]
) -> dict[str, HostProblem]:
    """Contact each host at its addresses. Add its installation to the context, or else return its problem by name."""
    if credential_error := _credential_problem(talos, context):
        cause = f"has no power management, and the run cannot reboot it ({credential_error})"
        problem = HostProblem(cause, "store a Talos credential (docs/hosts.md#the-credential)")
        return {host.name: problem for host in hosts}

    installations = {}
    problems = {}
    answers = talos.identify(addresses)
    for host in hosts:
        answer = _find_installation(host, answers[host.name])
        if isinstance(answer, TalosInstallation):
            installations[host.machine_name] = answer
        else:
            problems[host.name] = answer
    context.talos_installations.update(installations)
    return problems


def _credential_problem(talos: TalosHosts, context: ProbeContext) -> str | None:
    """Return why the run's Talos credential cannot be used, or None if it can."""
    try:
        return unusable_credential_reason(talos.credential(), context.snapshot.taken_at, context.parameters)
    except (NoCredential, BadCredential) as error:
        return str(error)


def _find_installation(
    host: Host, answers: Iterable[TalosInstallation | FailedQuery]
) -> TalosInstallation | HostProblem:
    """Return the installation that runs on this host, or a problem that says what each of its addresses answered."""
    failures = []
    may_recover = False
    for answer in answers:
        if isinstance(answer, FailedQuery):
            failures.append(answer.message)
            if answer.reason is NoAnswerReason.UNREACHABLE:
                may_recover = True
        elif answer.runs_on(host.name):  # Sidero names a Server after its UUID
            return answer
        else:
            failures.append(f"{answer.address}: the host has the UUID {answer.host_uuid}")

    details = "; ".join(failures) or "it has no IP address"
    return HostProblem(
        f"has no power management, and does not identify itself to the run ({details})",
        "let the run's pods reach its Talos API, or waive this and reboot it by hand",
        is_inconclusive=may_recover,
    )
