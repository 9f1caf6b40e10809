"""An API server and a clock in memory, with only the RolloutPermit, Leases and Workflows."""

from copy import deepcopy
from dataclasses import replace
from datetime import timedelta

from guards.core.permits import Gate
from guards.core.poll import Poll
from guards.kube.errors import Conflict, Invalid, NotFound
from guards.kube.permits import read_gate, write_gate
from guards.shared.admission import GATE_CLOCK_PREFIX, GATE_LIVE_PREFIX, GATES_SPEC_MARKER
from tests.support.core.builders import NOON
from tests.support.gate.polls import make_poll

NAME, ATTENTION = "capi-rollout-homelab", "capi-rollout.attention.homelab"
RUN = {"workflowNamespace": "argo", "workflowName": "run", "workflowUid": "uid-run"}


class ApiServer:
    """A fake API server in which the Workflow named `run` is in its `workers` step and holds the Lease.

    The keyword arguments describe the cluster, as for `make_poll`.
    """

    def __init__(self, **state) -> None:
        self.state, self.objects = RUN | state, {}
        self.seconds, self.ahead = 0.0, timedelta(0)
        self.policy = GATES_SPEC_MARKER
        """The text that the admission policy includes when it rejects a dry-run probe of the gate.

        None if the policy is missing.
        """
        self.clock_error: timedelta | None = timedelta(0)
        """How far the admission policy's clock is ahead of the API server's. None if the policy has no clock."""
        self.errors: dict[str, list[Exception]] = {}
        """The errors to raise on the next attempts of a request, keyed by its description, such as "update Lease"."""
        self.requests: list[str] = []
        self.waits: list[float] = []
        self.start("run")
        self.put("Lease", NAME, spec={"holderIdentity": "argo/run/uid-run"})
        self.put("RolloutPermit", NAME)
        first = make_poll(**self.state)
        self.parameters = first.parameters
        write_gate(self, replace(first.snapshot.gate, raw_object=self.gate.raw_object))
        self.requests.clear()

    def put(self, kind: str, name: str, /, **fields) -> dict:
        """Change an object as another client would."""
        metadata = {"name": name, "namespace": "argo" if kind == "Workflow" else "default", "uid": f"uid-{name}"}
        old = self.objects.get((kind, name), {"metadata": {"resourceVersion": "0"}})
        metadata["resourceVersion"] = str(int(old["metadata"]["resourceVersion"]) + 1)
        metadata = deepcopy(fields.get("metadata", {})) | metadata
        self.objects[kind, name] = old | deepcopy(fields) | {"metadata": metadata}
        return deepcopy(self.objects[kind, name])

    def start(self, run: str) -> None:
        node = {"type": "Pod", "templateName": "workers", "phase": "Running", "name": f"{run}[0].workers"}
        self.put("Workflow", run, status={"phase": "Running", "nodes": {"1": node}})

    def edit_gate(self, **changes) -> None:
        write_gate(self, replace(self.gate, **changes))
        self.requests.clear()

    @property
    def gate(self) -> Gate:
        gate = read_gate(self, "default", "homelab")
        self.requests.pop()
        return gate

    @property
    def attention(self) -> str | None:
        return self.objects.get(("Lease", ATTENTION), {}).get("spec", {}).get("renewTime")

    def poll(self, **changes) -> Poll:
        poll = make_poll(**self.state | changes)
        return replace(poll, snapshot=replace(poll.snapshot, gate=self.gate, taken_at=self.now()))

    def now(self):
        return NOON + timedelta(seconds=self.seconds)

    def server_ahead(self):
        return self.ahead

    def wait(self, seconds):
        self.waits.append(seconds)
        self.seconds += seconds
        assert self.seconds < 3600, "the wait never ends"

    def _request(self, request: str) -> None:
        self.requests.append(request)
        if self.errors.get(request):
            raise self.errors[request].pop(0)

    def get(self, kind, namespace, name):
        self._request("get attention" if name == ATTENTION else f"get {kind}")
        found = self.objects.get((kind.name, name))
        if found is None or found["metadata"]["namespace"] != namespace:
            raise NotFound(name)
        return deepcopy(found)

    def create(self, kind, _namespace, body):
        self._request(f"create {kind}")
        return self.put(kind.name, body["metadata"]["name"], **body)

    def update(self, kind, _namespace, body):
        self._request(f"update {kind}")
        name = body["metadata"]["name"]
        if body["metadata"]["resourceVersion"] != self.objects[kind.name, name]["metadata"]["resourceVersion"]:
            raise Conflict(f"{kind} was modified")
        return self.put(kind.name, name, **body)

    def update_status(self, kind, namespace, body, *, dry_run=False):
        if not dry_run:
            return self.update(kind, namespace, body)
        self._request("probe")
        if self.policy is not None:
            error = self.clock_error
            clock = "" if error is None else f"{GATE_CLOCK_PREFIX}{self.now() + self.ahead + error:%FT%TZ}."
            raise Invalid(f"{GATE_LIVE_PREFIX}{body['metadata']['resourceVersion']}.{self.policy}{clock}")
        return body
