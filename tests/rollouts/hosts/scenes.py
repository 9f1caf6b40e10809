"""The smallest homelabs that show a rule, and the moments around a reboot request at which a test can act."""

from collections.abc import Callable
from dataclasses import replace
from types import SimpleNamespace

from tests.support.rollouts.homelab import Homelab
from tests.support.rollouts.watched import WatchedRun

RESEND, REPAIR_AFTER, STUCK_AFTER, TIMEOUT = 120, 270, 320, 330
"""In seconds: the documented pause between two requests, and the parameters of these runs."""
SOON = 35
"""The seconds within which a run reacts to a Server, which it does not watch."""
PARAMETERS = {
    "repairAfter": f"{REPAIR_AFTER}s",
    "stuckAfter": f"{STUCK_AFTER}s",
    "controlPlaneTimeout": f"{TIMEOUT}s",
    "workersTimeout": f"{TIMEOUT}s",
    "pollInterval": "2m",
}
Action = Callable[[], object]


class Scene(Homelab):
    """A homelab in which only the Machine `name` is outdated. Every run ends with a check of all reboot requests."""

    def __init__(self, name: str = "w-1", **options) -> None:
        self.name = name
        if name.startswith("cp"):
            super().__init__(**{"workers": {}} | options)
            machine = self.machine(name)
            machine.template = replace(machine.template, config="old")
            self.touch(machine)
            self.touch(machine.bootstrap_config)
            self.refresh_all()
            self.advance(3)
        else:
            super().__init__("w", **{"control_planes": 1, "workers": {"w": 1}} | options)
        self.freed = self.host(name)
        self.first_installations = {host.installation for host in self.sidero.hosts}
        self.released_at = float("inf")
        self.on_release(name, lambda: setattr(self, "released_at", self.seconds))

    def start(self, **parameters: str) -> WatchedRun:
        scope = "control-plane" if self.name.startswith("cp") else "workers"
        return super().start(**PARAMETERS | {"scope": scope} | parameters)

    def run(self, *arguments, **parameters) -> WatchedRun:
        run = super().run(*arguments, **parameters)
        requests = [request for host in self.sidero.hosts for request in host.requests]
        assert [request for request in requests if request.bound] == []
        assert {request.installation for request in requests} <= self.first_installations
        return run

    @property
    def requested_at(self) -> list[float]:
        return [request.at for request in self.freed.requests]

    @property
    def pages(self) -> list[SimpleNamespace]:
        return [message for message in self.urgent if "[freed-host]" in message.text]

    def when_released(self, action: Action, delay: float = 0) -> None:
        self.on_release(self.name, (lambda: self.after(delay, action)) if delay else action)

    def when_connected(self, action: Action) -> None:
        """Call `action` once, as soon as the run has opened the connection for a request."""
        connect = self.host_client.connect_to

        def connect_then_act(expected):
            channel = connect(expected)
            self.host_client.connect_to = connect
            action()
            return channel

        self.host_client.connect_to = connect_then_act

    def when_recorded(self, action: Action) -> None:
        """Call `action` once, after the Lease write that precedes the request."""

        def write_then_act(body, send):
            stored = send()
            if body["kind"] == "Lease":
                self.around_write = lambda body, send: send()
                action()
            return stored

        self.when_connected(lambda: setattr(self, "around_write", write_then_act))

    def around_request(self, wrapper: Callable[[Action], object]) -> None:
        """Let `wrapper` decide whether and when the first request is sent. It gets a function that sends it."""
        receive = self.sidero.request_reboot

        def wrapped(host, mode):
            self.sidero.request_reboot = receive
            wrapper(lambda: receive(host, mode))

        self.sidero.request_reboot = wrapped

    def stop_sidero(self) -> None:
        self.sidero.is_up = False

    def start_sidero(self) -> None:
        self.sidero.is_up = True
        self.sidero.reconcile()

    def release_and_stop_sidero(self) -> None:
        self.sidero.reconcile()
        self.stop_sidero()
