"""What each bare-metal provider does with the host of a deleted Machine, and how to retire a host that is lost.

The host's object is named from the Machine's providerID, so the advice needs no permission to read it. A host is
*retired* if its provider neither powers it on nor gives it to another Machine. No run retires one.
"""

import json
import shlex
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from guards.core.model import Machine
from guards.core.poll import Poll, is_ready, is_state_unknown
from guards.core.wording import commands
from guards.parameters import Scope
from guards.shared.messages.remedies import Remedy, Step, inspection_remedy
from guards.shared.messages.sentences import as_sentence
from guards.shared.naming import METAL3_PAUSED, PAUSED_ANNOTATION, RETIRED_HOST
from guards.shared.values import Ready

DEAD_HOST_PAGE = "docs/runbook.md#a-dead-host"
DISCONNECT_POWER = Step("power the host off and disconnect its power, so that it cannot rejoin with its old data")


@dataclass(frozen=True, slots=True)
class HostAdvice:
    """What differs between infrastructure providers, for the host of one Machine."""

    fate: str  # what the provider does with the host once the Machine is deleted
    investigate: Remedy  # how to find out why the provider does not release the host
    retire: Step
    """It also frees the host's object from its owner, or the garbage collector deletes it with that owner."""
    waits_for_host: bool = False  # the Machine's deletion ends only once the host has answered


def may_have_dead_host(machine: Machine) -> bool:
    """Return whether the machine has a host, and is known to have no Ready Node on it."""
    has_live_node = is_ready(machine) or machine.node_ready_status is Ready.TRUE
    return machine.has_host and not has_live_node and not is_state_unknown(machine)


def describe_host_fate(poll: Poll, machine: Machine) -> tuple[str, ...]:
    """Return the lines that say what becomes of the host of a machine that is down, and how to retire it instead.

    There are none for any other machine. A command is a line of its own, and is indented.
    """
    if not may_have_dead_host(machine):
        return ()

    advice = host_advice(poll, machine)
    steps = [advice.retire, DISCONNECT_POWER]
    if machine.scope is Scope.CONTROL_PLANE:  # its member can outlive its kubelet
        steps.insert(0, Step("check that all other etcd members are healthy, because this one may still vote"))
    if advice.waits_for_host:
        steps.append(_bypass_provider_step(poll, machine))
    lines = [
        as_sentence(advice.fate),
        "If the host is beyond repair and not retired yet, do this first, and repeat the command. A successor then "
        "needs a spare host:",
    ]
    for number, step in enumerate(steps, start=1):
        lines.append(f"{number}. {as_sentence(step.text)}")
        if step.command:
            lines.append(f"  {step.command}")
    return tuple(lines)


def host_advice(poll: Poll, machine: Machine) -> HostAdvice:
    """Return the provider's own advice, with commands if the providerID names the host's object."""
    advise = _ADVICE_BY_KIND.get(machine.infrastructure_ref.kind, _general_advice)
    return advise(poll, machine)


def _bypass_provider_step(poll: Poll, machine: Machine) -> Step:
    """Return the step that lets a later deletion end without the provider, which would restore its finalizer."""
    target = machine.infrastructure_ref
    patch = _merge_patch({"metadata": {"annotations": {PAUSED_ANNOTATION: RETIRED_HOST}, "finalizers": None}})
    text = f"pause {target} and remove its finalizers, so that the deletion ends without the host, which is not wiped"
    return Step(text, commands.kubectl(poll, f"patch {commands.format_resource(target)} {patch}"))


def _general_advice(poll: Poll, machine: Machine) -> HostAdvice:
    fate = (
        f"it is not known what the provider of {machine.infrastructure_ref} does with a host that does not boot: "
        "the deletion may never end, or the successor may get the same host"
    )
    retire = (
        "keep the provider from allocating the host or powering it on, and remove any ownerReferences of the host's "
        "object, or it is deleted too (docs/runbook.md#give-up-a-host)"
    )
    repair = f"repair what keeps the provider from releasing the host of {machine.name}"
    describe = commands.kubectl(poll, f"describe {commands.format_resource(machine.infrastructure_ref)}")
    return HostAdvice(fate, inspection_remedy(repair, describe), Step(retire))


def _sidero_advice(_poll: Poll, machine: Machine) -> HostAdvice:
    """Return the advice for a host of Sidero Metal, whose providerID is `sidero://SERVER`.

    Sidero releases a MetalMachine once its ServerBinding is gone, and wipes the Server afterwards. Its agent skips a
    disk that is absent. A cordon would keep the Server from other Machines, but only `accepted: false` also keeps
    Sidero from powering it on.
    """
    names = _names_in_provider_id(machine, "sidero", count=1)
    server = f"Server {names[0]}" if names else f"the Server in the serverRef of {machine.infrastructure_ref}"
    fate = (
        f"Sidero Metal will free {server}, and erase all its disks when it next boots from the network. If it does "
        "not boot, the successor needs another host. If a disk is missing, it still counts as clean, and a new "
        "machine can get it"
    )
    check = f"check Sidero's caps-controller-manager, which needs no host to release {machine.infrastructure_ref}"
    retire = f"set accepted: false on {server}, also in git, so that Sidero neither allocates it nor powers it on"
    command = ""
    if names:
        command = f"kubectl patch server.metal.sidero.dev {names[0]} {_merge_patch({'spec': {'accepted': False}})}"
    return HostAdvice(fate, inspection_remedy(check, commands.GET_PROVIDERS), Step(retire, command))


def _metal3_advice(poll: Poll, machine: Machine) -> HostAdvice:
    """Return the advice for a host of Metal3, whose providerID is `metal3://NAMESPACE/HOST/METAL3MACHINE`.

    Metal3 releases a Metal3Machine once its BareMetalHost is deprovisioned, and retries that without end. A paused
    host is neither reconciled nor chosen for another machine.

    Before version 1.14, the Metal3Machine owns the BareMetalHost, so the garbage collector would delete the host and
    its BMC's Secret too. Neither a paused nor a deleting Metal3Machine restores the owner reference.
    """
    names = _names_in_provider_id(machine, "metal3", count=3)
    host = f"BareMetalHost {names[1]}" if names else f"the BareMetalHost that {machine.infrastructure_ref} consumes"
    fate = (
        f"Metal3 will deprovision {host}, which needs its BMC, and must boot it unless cleaning is disabled. Until "
        "that succeeds, the deletion does not end, and a spare host does not help"
    )
    repair = f"repair the BMC or the cleaning of {host}"
    retire = (
        f"annotate {host} with {METAL3_PAUSED}={RETIRED_HOST} and remove its ownerReferences, so that it is not "
        "allocated, deprovisioned or deleted"
    )
    describe, command = commands.kubectl(poll, "get baremetalhosts.metal3.io"), ""
    if names:
        target = f"baremetalhost.metal3.io {names[1]}"
        patch = _merge_patch({"metadata": {"annotations": {METAL3_PAUSED: RETIRED_HOST}, "ownerReferences": None}})
        describe, command = f"kubectl -n {names[0]} describe {target}", f"kubectl -n {names[0]} patch {target} {patch}"
    return HostAdvice(fate, inspection_remedy(repair, describe), Step(retire, command), waits_for_host=True)


def _tinkerbell_advice(_poll: Poll, machine: Machine) -> HostAdvice:
    """Return the advice for a host of Tinkerbell, whose providerID is `tinkerbell://NAMESPACE/HARDWARE`.

    The provider powers the host off with one Job, and then removes the Hardware's owner labels. It never selects
    Hardware that has those. Changing them by hand would make a live TinkerbellMachine claim a second host.
    """
    names = _names_in_provider_id(machine, "tinkerbell", count=2)
    hardware = f"Hardware {names[1]}" if names else f"the Hardware of {machine.infrastructure_ref}"
    fate = (
        f"Tinkerbell will power off {hardware} if it has a BMC, and free it without a wipe. If that BMC is dead, the "
        "deletion does not end. Otherwise the successor can get the same host, even if a spare is free"
    )
    repair = f"repair the BMC of {hardware}, and delete its failed power-off Job, which is only then repeated"
    jobs = "kubectl get jobs.bmc.tinkerbell.org -A"
    retire = f"keep {hardware} with its owner labels and its bmcRef, so that no other machine gets it"
    return HostAdvice(fate, inspection_remedy(repair, jobs), Step(retire), waits_for_host=True)


def _names_in_provider_id(machine: Machine, scheme: str, count: int) -> list[str]:
    """Return the object names in the providerID, or none if it has another form."""
    actual_scheme, _, path = machine.provider_id.partition("://")
    names = path.split("/")
    return names if actual_scheme == scheme and len(names) == count else []


def _merge_patch(patch: Mapping[str, object]) -> str:
    return f"--type merge -p {shlex.quote(json.dumps(patch, separators=(',', ':')))}"


_ADVICE_BY_KIND: Mapping[str, Callable[[Poll, Machine], HostAdvice]] = {
    "MetalMachine": _sidero_advice,
    "Metal3Machine": _metal3_advice,
    "TinkerbellMachine": _tinkerbell_advice,
}
"""By the kind of the infrastructure machine."""
