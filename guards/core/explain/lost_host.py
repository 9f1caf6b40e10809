"""The remedies for an infrastructure object whose provider does not release it, as when its host has died.

A Machine's deletion ends only when the infrastructure provider has removed its finalizer from the infrastructure
object, such as a MetalMachine. The operator can either fix what blocks the provider (`investigation_remedy`), or
abandon the host and remove the finalizer by hand (`abandon_host_remedies`).

A `Teardown` describes the deletion in progress. It names the infrastructure object, and has the providerID from which
the host's own object, a Server or a BareMetalHost, is found.
"""

import shlex
from collections.abc import Iterator
from dataclasses import dataclass

from guards.core.gate import commands
from guards.core.gate.machines.order import exclude_deleting
from guards.core.model import Machine, Teardown
from guards.core.poll import Poll
from guards.parameters import Scope
from guards.shared.remedies import Remedy, Step, inspection_remedy


@dataclass(frozen=True, slots=True)
class _ProviderAdvice:
    """What differs between infrastructure providers."""

    investigate: Remedy
    """How to find out why the provider does not release the host."""
    retire: Step
    """What keeps the provider from giving the host to another Machine, and from powering it on.

    It also frees the host's object from its owner, or the garbage collector deletes it with the infrastructure object.
    """


def investigation_remedy(poll: Poll, machine: Machine, teardown: Teardown) -> Remedy:
    """Return the remedy that lets the provider finish the deletion."""
    return _provider_advice(poll, machine, teardown).investigate


def abandon_host_remedies(poll: Poll, machine: Machine, teardown: Teardown) -> Iterator[Remedy]:
    """Yield how to end the deletion without the provider. The last control-plane machine is never given up.

    The host may still run with its disks, so it must leave etcd, be retired and be powered off, in that order.
    """
    steps = [Step(f"if the host of {machine.name} is lost, check that its data exists elsewhere")]
    if machine.scope is Scope.CONTROL_PLANE:
        other_members = exclude_deleting(poll.snapshot.machines_in_scope(Scope.CONTROL_PLANE))
        if not other_members:
            return  # its disks have the only copy of etcd's data
        steps.append(_etcd_removal_step(poll, machine, other_members))

    steps.append(_provider_advice(poll, machine, teardown).retire)
    steps.append(Step("power the host off and disconnect its power, so that it cannot rejoin with its old data"))
    text = (
        f"remove the finalizers of {teardown.infrastructure_ref}, which gives up the host and its data "
        "without a wipe, so that its successor needs another host"
    )
    drop_finalizers = commands.drop_finalizers(poll, teardown.infrastructure_ref)
    yield Remedy(text, drop_finalizers, commands.removal_risk(machine), tuple(steps))


def _etcd_removal_step(poll: Poll, machine: Machine, other_members: list[Machine]) -> Step:
    text = (
        "check that the other etcd members are healthy, have the quorum and do not list "
        f"{machine.node_name or machine.name}, and remove that member if they do"
    )
    if any(pool.provider.startswith("talos") for pool in poll.snapshot.pools_in_scope(Scope.CONTROL_PLANE)):
        return Step(text, commands.talosctl(other_members, "etcd members"))
    return Step(text)


def _provider_advice(poll: Poll, machine: Machine, teardown: Teardown) -> _ProviderAdvice:
    """Return the provider's own commands if the providerID names the host's object, and general advice otherwise."""
    kind = teardown.infrastructure_ref.kind
    scheme, _, path = teardown.provider_id.partition("://")
    # sidero://SERVER
    if kind == "MetalMachine" and scheme == "sidero" and path:
        return _sidero_advice(teardown, server=path)
    # metal3://NAMESPACE/HOST/METAL3MACHINE
    if kind == "Metal3Machine" and scheme == "metal3" and path.count("/") == 2:
        namespace, host_name, _ = path.split("/")
        return _metal3_advice(namespace, host_name)

    describe = commands.kubectl(poll, f"describe {commands.format_resource(teardown.infrastructure_ref)}")
    retire = (
        "keep the provider from allocating the host or powering it on, and remove any ownerReferences of the host's "
        "object, or it is deleted too (docs/troubleshooting.md#give-up-a-host)"
    )
    repair = f"repair what keeps the provider from releasing the host of {machine.name}"
    return _ProviderAdvice(investigate=inspection_remedy(repair, describe), retire=Step(retire))


def _sidero_advice(teardown: Teardown, server: str) -> _ProviderAdvice:
    """Return the advice for a host of Sidero Metal.

    Sidero Metal releases a MetalMachine once its ServerBinding is gone, and wipes the Server afterwards.

    Sidero would power an allocated Server on again. Setting `accepted: false` prevents this, and also removes the
    Server from every ServerClass, so that no other Machine gets it.
    """
    check = f"check Sidero's caps-controller-manager, which needs no host to release {teardown.infrastructure_ref}"
    retire = "withdraw its Server, also in git, so that Sidero neither allocates it nor powers it on"
    patch = shlex.quote('{"spec":{"accepted":false}}')
    return _ProviderAdvice(
        investigate=inspection_remedy(check, commands.GET_PROVIDERS),
        retire=Step(retire, f"kubectl patch server.metal.sidero.dev {shlex.quote(server)} --type merge -p {patch}"),
    )


def _metal3_advice(namespace: str, name: str) -> _ProviderAdvice:
    """Return the advice for a host of Metal3.

    Metal3 releases a Metal3Machine once its BareMetalHost is deprovisioned, and retries that without end.

    The operator therefore pauses the host, so that it is neither reconciled nor chosen for another machine.

    Before version 1.14, the Metal3Machine owns the BareMetalHost, so the garbage collector would delete the host and
    its BMC's Secret too. Removing the owner reference prevents this, and a deleting Metal3Machine does not restore it.
    """
    kubectl = f"kubectl -n {shlex.quote(namespace)}"
    host = f"baremetalhost.metal3.io {shlex.quote(name)}"
    retire = "pause its BareMetalHost and remove its owner, so that it is not allocated, deprovisioned or deleted"
    patch = shlex.quote('{"metadata":{"annotations":{"baremetalhost.metal3.io/paused":"lost"},"ownerReferences":null}}')
    repair = f"repair the BMC or the cleaning of BareMetalHost {name}"
    return _ProviderAdvice(
        investigate=inspection_remedy(repair, f"{kubectl} describe {host}"),
        retire=Step(retire, f"{kubectl} patch {host} --type merge -p {patch}"),
    )
