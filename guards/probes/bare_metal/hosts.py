"""The precondition probe that checks that each replacement machine will get a bare-metal host.

Without a spare, a successor needs the host that its predecessor releases. That host must match the pool's new template,
and the provider must be able to power-cycle it. The modules `sidero` and `metal3` read their provider's hosts into an
`Inventory`, from which `host_outcomes` decides.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace

from guards.core.gate.preconditions.host_supply import compute_host_demands, host_outcomes, machines_to_replace
from guards.core.gate.preconditions.hosts import Inventory
from guards.core.gate.preconditions.unmet import pools_to_replace
from guards.core.model import Pool, Snapshot
from guards.core.outcomes import PreconditionOutcome, Status
from guards.kube.access import INFRA_GROUP
from guards.kube.errors import NotServed
from guards.kube.ports import Object
from guards.probes.bare_metal import metal3, sidero
from guards.probes.bare_metal.rebootable import allow_rebootable_hosts
from guards.probes.bare_metal.sidero_servers import BOOT_SERVICE_SELECTOR, boot_service_nodes
from guards.probes.context import ProbeContext
from guards.shared.messages.remedies import inspection_remedy
from guards.shared.messages.text import printable

_Provider = tuple[str, str]  # the API group and kind of an infrastructure provider's machine templates

_MAX_REASON_CHARS = 400
_SIDERO = INFRA_GROUP, "MetalMachineTemplate"
INVENTORY_READERS: dict[_Provider, Callable[[ProbeContext, Mapping[Pool, Object]], Inventory]] = {
    _SIDERO: sidero.read_inventory,
    (INFRA_GROUP, "Metal3MachineTemplate"): metal3.read_inventory,
}


def check_hosts(context: ProbeContext, pool: Pool) -> Iterator[PreconditionOutcome]:
    """Yield an unmet precondition for each bare-metal host of the pool that a replacement machine could not use again.

    Yield nothing if enough other hosts are free.
    """
    template_ref = context.infrastructure_ref_of(pool)
    provider = template_ref.group, template_ref.kind
    if provider not in INVENTORY_READERS:
        reason = f"hosts are checked only for Sidero Metal and Metal3, not for {template_ref.kind}"
        yield _host_match_skipped(pool, reason)
    elif _find_template(context, pool) is None:
        reason = f"hosts cannot be compared with {template_ref}, which does not exist"
        yield _host_match_skipped(pool, reason)
    else:
        yield from _check_against_inventory(context, pool, provider)


def _host_match_skipped(pool: Pool, reason: str) -> PreconditionOutcome:
    message = printable(reason, _MAX_REASON_CHARS)
    return PreconditionOutcome("host-match", Status.SKIPPED, pool.reference, pool.name, message)


def _check_against_inventory(context: ProbeContext, pool: Pool, provider: _Provider) -> Iterator[PreconditionOutcome]:
    """Check the pool against its provider's hosts, which are read once for all pools that compete for them."""
    snapshot = context.read_once(_snapshot_to_evaluate)
    inventory = context.cached(provider, lambda: _read_inventory(replace(context, snapshot=snapshot), provider))
    waivers = context.parameters.waive
    demands = context.cached((provider, "demands"), lambda: compute_host_demands(snapshot, inventory, waivers))

    yield from host_outcomes(snapshot, pool, inventory, waivers, demands)
    yield from _report_uncontacted_hosts(context, pool, inventory)
    if provider == _SIDERO and machines_to_replace(snapshot, pool):
        yield from _check_sidero_running(context, pool)


def _snapshot_to_evaluate(context: ProbeContext) -> Snapshot:
    """Return the snapshot. For a drill, mark every machine as outdated, so that all their hosts are checked."""
    if not context.evaluates_all_pools:
        return context.snapshot
    machines = tuple(replace(machine, outdated_reasons=("drill",)) for machine in context.snapshot.machines)
    return replace(context.snapshot, machines=machines)


def _read_inventory(context: ProbeContext, provider: _Provider) -> Inventory:
    read_provider_inventory = INVENTORY_READERS[provider]
    inventory = read_provider_inventory(context, _templates_by_pool(context, provider))
    if context.parameters.reboot_freed:
        return allow_rebootable_hosts(context, inventory)
    return inventory


def _report_uncontacted_hosts(context: ProbeContext, pool: Pool, inventory: Inventory) -> Iterator[PreconditionOutcome]:
    """Yield a "not checked" outcome if the pool has hosts to reboot, but the caller has no Talos client to try them."""
    if not context.parameters.reboot_freed or context.tools.hosts is not None:
        return
    machine_names = {machine.name for machine in context.snapshot.machines_in_pool(pool)}
    if any(host.needs_reboot_to_wipe and host.machine_name in machine_names for host in inventory.hosts):
        message = "whether the hosts without a BMC answer, which a run or `capi-rollout drill` checks from its pod"
        yield PreconditionOutcome("host-power", Status.SKIPPED, pool.reference, pool.name, message)


def _check_sidero_running(context: ProbeContext, pool: Pool) -> Iterator[PreconditionOutcome]:
    """Yield an outcome if Sidero is known to be down. Its Servers do not show that, because they keep their status."""
    ready_nodes = context.cached(BOOT_SERVICE_SELECTOR, lambda: boot_service_nodes(context.cluster))
    has_boot_service = ready_nodes is not None
    if has_boot_service and not ready_nodes:
        reason = "Sidero's controller has no ready pod, so no host can be wiped or installed"
        command = f"kubectl get endpointslices -A -l {BOOT_SERVICE_SELECTOR}"
        remedy = inspection_remedy("find Sidero's namespace, and bring its controller back", command)
        yield PreconditionOutcome("host-provider", Status.FAILED, pool.reference, "sidero", reason, remedies=(remedy,))


def _find_template(context: ProbeContext, pool: Pool) -> Object | None:
    try:
        return context.find_template(context.infrastructure_ref_of(pool))
    except NotServed:
        return None


def _templates_by_pool(context: ProbeContext, provider: _Provider) -> dict[Pool, Object]:
    """Return the infrastructure template of each pool that has machines to replace and uses this provider."""
    references = {pool: context.infrastructure_ref_of(pool) for pool in pools_to_replace(context.snapshot)}
    templates = {}
    for pool, reference in references.items():
        if (reference.group, reference.kind) != provider:
            continue
        template = _find_template(context, pool)
        if template is not None:
            templates[pool] = template
    return templates
