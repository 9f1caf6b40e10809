"""A simulated cluster on hosts without a BMC under Sidero Metal, with no spare host."""

from guards.probes.context import ProbeTools
from tests.support.rollouts.lab import Lab
from tests.support.rollouts.watched import WatchedRun
from tests.support.simulator.hosts import Host
from tests.support.simulator.sidero import SideroSimulation, SimulatedHostClient

SEVEN = {"workers": {"a": 1, "b": 1, "c": 1, "d": 1}}
"""Options for three control-plane machines and four pools of one worker."""
BY_HAND = {"rebootFreed": "false", "waive": "host-power"}
"""The parameters of a run whose operator presses the reset button."""


class Homelab(Lab, SideroSimulation):
    """Its runs have `hosts.rebootFreed`. Each host has the name of its first Machine, such as `cp-1`."""

    def __init__(self, *changed: str, **options) -> None:
        super().__init__(*changed, **options)
        self.host_client = SimulatedHostClient(self)

    def start(self, **parameters: str) -> WatchedRun:
        return super().start(kind=WatchedRun, **{"preconditions": "hosts", "rebootFreed": "true"} | parameters)

    def tools_of_a_new_pod(self) -> ProbeTools:
        return ProbeTools(hosts=self.host_client)

    def host(self, name: str) -> Host:
        return self.sidero.named_host(name)

    def press_reset(self, name: str) -> None:
        self.sidero.power_cycle(self.host(name))

    def on_release(self, name: str, action) -> None:
        """Call `action` as soon as the host's ServerBinding is gone, before its Machine is."""
        self.schedule_when(lambda: self.host(name).machine is None, action)

    @property
    def reboot_requests(self) -> dict[str, int]:
        """How many reboot requests have reached each host that got any."""
        return {host.hostname: len(host.requests) for host in self.sidero.hosts if host.requests}
