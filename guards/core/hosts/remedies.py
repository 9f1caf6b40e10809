"""What an operator can do about a host that Sidero has not wiped after its Machine was deleted.

Most remedies end in a reboot by hand. Sidero then erases the disks, so they say what must be verified first.
"""

import shlex

from guards.core.freed import FreedHost, HostStage
from guards.core.gate import commands
from guards.core.hosts.last_copies import is_safe_to_wipe
from guards.core.hosts.problems import blocking_data_risks, blocking_heartbeat_risks
from guards.core.hosts.reboots import manual_reboot_reason
from guards.core.poll import Poll
from guards.parameters import Scope
from guards.shared.preconditions import waiver_instructions
from guards.shared.remedies import Remedy, Risk, Step, inspection_remedy, new_run_remedy, safe_remedy

SERVER_RESOURCE = "server.metal.sidero.dev"


def build_remedies(poll: Poll, host: FreedHost) -> tuple[Remedy, ...]:
    """Return what an operator can do about the host at its current stage."""
    describe = f"kubectl describe {SERVER_RESOURCE} {host.server_name}"
    if host.stage is HostStage.WIPING:
        text = f"read the errors of Sidero's agent on the console of {host}, and its events"
        return (inspection_remedy(text, describe),)
    if host.stage is HostStage.RETURNED:
        return (_old_installation_remedy(poll, host),)
    if host.stage is HostStage.REBOOTED and not host.reboot_blocked_reason:
        check = f"check the power, console and network link of {host}, and that it boots from the network first"
        return (safe_remedy(check, describe),)
    return (*_data_risk_remedies(poll, host), _manual_reboot_remedy(poll, host))


def _data_risk_remedies(poll: Poll, host: FreedHost) -> list[Remedy]:
    """Return how to end the risks to the data, and how to accept them."""
    risks = blocking_data_risks(poll, host) or blocking_heartbeat_risks(poll, host)
    if not risks:
        return []

    remedies = [remedy for risk in risks for remedy in risk.remedies]
    remedies.append(rescue_remedy(host))
    can_waive_all = all(risk.waiver_name for risk in risks)  # a waiver refers to a risk by its name
    if can_waive_all and not manual_reboot_reason(poll, host):
        waivers = [Step(waiver_instructions("last-copy", risk.waiver_name)) for risk in risks]
        stop = Step("stop the run", commands.cli(poll, "stop"))
        remedies.append(new_run_remedy(commands.submit(poll), *waivers, stop, loss=Risk.DATA))
    return remedies


def rescue_remedy(host: FreedHost) -> Remedy:
    return safe_remedy(f"if no other copy returns, rescue the data from {host} (docs/hosts.md#a-withheld-reboot)")


def _old_installation_remedy(poll: Poll, host: FreedHost) -> Remedy:
    """Return the remedy for a host that has booted its old installation instead of booting from the network."""
    steps = [Step(f"make {host} boot from the network first, and check that Sidero's DHCP and iPXE answer it")]
    if host.scope is Scope.CONTROL_PLANE:
        steps.append(Step(f"if {host.node_name or 'it'} has joined etcd again, remove that member"))
    if host.node_name:
        steps.append(
            Step(f"if Node {host.node_name} has registered again in the workload cluster, drain and delete it")
        )
    return _manual_reboot_remedy(poll, host, *steps)


def _manual_reboot_remedy(poll: Poll, host: FreedHost, *earlier_steps: Step) -> Remedy:
    """Return the remedy that reboots the host by hand. Its text lists what the operator must verify first."""
    conditions = []
    loss = Risk.NOTHING
    if not is_safe_to_wipe(poll, host):
        loss = Risk.DATA
        conditions.append(f"the data of {host.machine_name} exists elsewhere")
    if host.scope is Scope.CONTROL_PLANE:  # it still votes if its member could not leave, and a peer can fail later
        conditions.append("etcd has its quorum without it")
        if host.reboot_blocked_reason or loss is Risk.DATA:
            loss = Risk.QUORUM
    if host.is_under_maintenance:  # its Machine was marked for maintenance
        conditions.append("the work on the host is done")
    if host.stage is HostStage.LEFT:
        conditions.append("its Server has no BMC and is not in use")

    text = f"reset or reboot {host}, which lets Sidero erase all its disks"
    if conditions:
        text = f"if {' and '.join(conditions)}, {text}"
    return Remedy(text, _reboot_command(host), loss, earlier_steps)


def _reboot_command(host: FreedHost) -> str:
    """Return a shell command that reboots the host, or "" if it has no known address.

    The command first checks that the Server is still free and still has this address. If an operator runs it
    late, it must not reboot the successor or another host.
    """
    if not host.addresses:
        return ""
    address = shlex.quote(host.addresses[0])
    talosctl = f"talosctl -e {address} -n {address}"
    is_free = f"kubectl get {SERVER_RESOURCE} {host.server_name} -o jsonpath={{.status.inUse}} | grep -qx false"
    is_this_host = f"{talosctl} get systeminformation -o yaml | grep -qi {host.server_name}"
    return f"{is_free} && {is_this_host} && {talosctl} reboot --mode powercycle --wait=false"
