"""Tell a new user of Sidero Metal that some hosts have no BMC, before the first rollout is held for it.

Sidero wipes a freed host only after a reboot, and cannot reboot one without a baseboard management controller (BMC).
Such a host would not come back for the successor, so the precondition `host-power` holds its machine.
"""

from collections.abc import Iterator

from guards.core.wording.phrases import join_truncated
from guards.kube.access import SIDERO_GROUP
from guards.kube.errors import Forbidden, NotServed, UnknownApi
from guards.kube.fields import get_str
from guards.kube.ports import ManagementCluster, Object
from guards.probes.bare_metal.sidero_servers import has_power_management


def note_hosts_without_bmc(client: ManagementCluster, machines: list[Object]) -> Iterator[str]:
    """Yield a note if any of these Machines runs on a Sidero Server without power management."""
    provider_ids = {get_str(machine, "spec", "providerID") for machine in machines}
    if not any(provider_id.startswith("sidero://") for provider_id in provider_ids):
        return

    try:
        servers = client.list(client.discovered(SIDERO_GROUP, "Server"), "", "", _name_and_power)
    except Forbidden, NotServed, UnknownApi:
        return  # `host-power` still holds the first rollout

    unmanaged = [name for name, is_managed in servers if not is_managed and f"sidero://{name}" in provider_ids]
    if unmanaged:
        yield (
            f"Sidero cannot reboot Server {join_truncated(unmanaged)}, which has no BMC, "
            "so runs hold its machine [host-power]. "
            "To let them reboot it, set `hosts: {rebootFreed: true}` in the config file, and store a Talos "
            "credential. Or waive host-power, and reboot it by hand when a run asks (docs/hosts.md)"
        )


def _name_and_power(server: Object) -> tuple[str, bool]:
    return get_str(server, "metadata", "name"), has_power_management(server)
