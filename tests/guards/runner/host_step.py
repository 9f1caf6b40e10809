"""The in-memory API server with Server s-0, whose host answers through the Talos API."""

from guards.core.evidence import Credential, EtcdMemberInfo, EtcdView, TalosAnswers
from guards.core.freed import FreedHost
from guards.core.poll import Poll
from guards.kube.access import Kind, pluralize_kind
from guards.probes.context import ProbeTools
from guards.probes.prober import Prober
from guards.runner.freed_hosts import FreedHostTracker, HostRebooter
from guards.runner.session import LeaseSession
from tests.guards.runner.api_server import RUN, ApiServer
from tests.support.core.builders import WORKERS, after
from tests.support.gate.polls import with_snapshot
from tests.support.hosts.polls import ANSWER, poll_with


class HostStep(ApiServer):
    """A `workers` step that may reboot the released host. Calls to Talos and storage count as requests too."""

    def __init__(self) -> None:
        self.during = {}
        """What happens during the next attempt of a request, keyed like `errors`."""
        super().__init__()
        self.put("Cluster", "homelab")
        self.put("Server", "s-0", spec={"accepted": True})
        self.facts = {}
        """The arguments for `poll_with`."""
        self.roles = ("os:operator",)
        self.answer = ANSWER
        self.storage_risks = ()
        self.etcd_peers = []
        """Which of etcd's members 1 to 3 answer."""
        self.reboots = []
        self.lines = []

        self.session = LeaseSession(self, self, self, self.parameters, WORKERS)
        self.session.reacquire()
        prober = Prober(self, self.parameters, (), ProbeTools(hosts=self))
        self.rebooter = HostRebooter(self, self, self, self.session, prober, lambda: self.poll_with().snapshot)
        self.tracker = FreedHostTracker(self, self, self.session, self.rebooter)
        self.requests.clear()

    def poll_with(self, *hosts: FreedHost) -> Poll:
        return with_snapshot(poll_with(*hosts, **RUN | self.facts), taken_at=self.now())

    def try_reboot(self, host: FreedHost) -> FreedHost:
        return self.rebooter.try_reboot(self.poll_with(host), host).run_state.hosts.freed_hosts[host.server_name]

    def stored_hosts(self) -> list[FreedHost]:
        """Return the hosts that the next pod would find in the Lease."""
        lease_state, _ = self.session.lock.read_without_acquiring()
        return list(lease_state.run_state.hosts.freed_hosts.values()) if lease_state.run_state else []

    def log_line(self, _now, text, _event=None):
        self.lines.append(str(text))

    def find_storage_risks(self, _context, _poll, _host):
        self._request("read storage")
        return self.storage_risks

    def _request(self, request: str) -> None:
        super()._request(request)
        if request in self.during:
            self.during.pop(request)()

    # The management cluster

    def served_version(self, _kind):
        return "v1beta2"

    def discovered(self, group, name):
        return Kind(name, group, pluralize_kind(name), ("v1",))

    def list(self, kind, _namespace, _labels, read):
        self._request(f"list {kind.name}")
        return [read(body) for (kind_name, _), body in self.objects.items() if kind_name == kind.name]

    # The Talos API

    def credential(self):
        return Credential(self.roles, after(86400))

    def identify(self, addresses):
        self._request("identify")
        return {server: [self.answer] for server in addresses}

    def ask(self, _targets):
        self._request("ask etcd")
        members = tuple(EtcdMemberInfo(number, "", False, ()) for number in (1, 2, 3))
        views = {str(number): EtcdView(number, 1, False, (), (), members) for number in self.etcd_peers}
        return TalosAnswers(self.now(), {}, views)

    def connect_to(self, _expected):
        self._request("connect")
        return self

    def reboot(self, mode):
        self._request("reboot")
        self.reboots.append(mode)

    def close(self):
        self._request("close")
