"""Test cases for the `hosts` precondition: Sidero and Metal3 host states with their expected outcomes.

The cases run both in memory and on a real API server.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

from guards.core.outcomes import PreconditionOutcome
from tests.support.hosts.racks import NEW, NOW, OLD, PASSWORD, WORKERS, Metal3, Rack, Sidero

REUSE = "infrastructure.cluster.x-k8s.io/node-reuse"
SECRET = {"secretKeyRef": {"namespace": "default", "name": "bmc", "key": "key"}}
CP_HOSTS, WORKER_HOSTS = "cp-1 cp-2 cp-3", "w-1 w-2"
Change = Callable[[Any], object]


@dataclass(frozen=True)
class Case:
    rack: type[Rack]
    name: str
    changes: tuple[Change, ...]
    expected: frozenset[str]
    """The expected outcomes of the `hosts` precondition, each formatted as `STATUS RULE/NAME`."""

    def __str__(self) -> str:
        return f"{self.rack.__name__}: {self.name}"

    def verify(self, outcomes: Iterable[PreconditionOutcome]) -> None:
        outcomes = list(outcomes)
        assert {f"{each.status} {each.rule}/{each.object_name}" for each in outcomes} == self.expected, outcomes
        assert PASSWORD not in repr(outcomes)


CASES: list[Case] = []


def case(rack: type[Rack], name: str, *changes: Change, rule: str = "", of: str = "", status: str = "failed") -> None:
    CASES.append(Case(rack, name, changes, frozenset(f"{status} host-{rule}/{each}" for each in of.split())))


def edit(host: str, part: str, **fields: object) -> Change:
    """Return a function that sets fields in one part (metadata, spec or status) of a host object.

    A value of None removes the field.
    """

    def change(rack: Rack) -> None:
        merged = rack.hosts[host][part] | fields
        rack.hosts[host][part] = {key: value for key, value in merged.items() if value is not None}

    return change


def annotated(host: str, name: str, value: str = "") -> Change:
    return edit(host, "metadata", annotations={name: value})


def spare(rack: Rack) -> None:
    rack.host("spare")


def rival(rack: Rack) -> None:
    rack.machine("rival")


def deleting(host: str) -> Change:
    return lambda rack: rack.hosts[host].update(deleting=True)


for each in (Sidero, Metal3):
    ALL = f"{CP_HOSTS} {WORKER_HOSTS}"
    case(each, "healthy")
    case(each, "host being deleted", deleting("w-1"), rule="match", of="w-1")
    case(each, "host being deleted, and a spare", deleting("w-1"), spare)
    case(each, "two hosts lost, one spare", deleting("w-1"), deleting("w-2"), spare, rule="match", of="w-1 w-2")
    case(each, "two pools, one spare", deleting("w-1"), deleting("cp-1"), spare, rule="match", of="w-1 cp-1")
    case(each, "spare being deleted", deleting("w-1"), spare, deleting("spare"), rule="match", of="w-1")
    case(each, "waiting machine", rival, rule="contention", of=ALL)
    case(each, "waiting machine, and a spare", rival, spare)
    case(each, "waiting machine being deleted", lambda r: r.machine("rival").update(deleting=True))
    case(each, "waiting machine without an owner", lambda r: r.machine("rival")["metadata"].pop("ownerReferences"))
    case(each, "other cluster on its own host", lambda r: r.host("theirs", r.machine("rival")))
    case(
        each,
        "waiting machine whose host is being released",
        rival,
        lambda r: r.host("theirs", r.machine("predecessor")),
        lambda r: next(o for o in r.objects if o["metadata"]["name"] == "predecessor").update(deleting=True),
        rule="contention", of=ALL, status="unknown",
    )  # fmt: skip
    case(each, "host missing", lambda r: r.objects.remove(r.hosts["cp-2"]), spare, rule="match", of="homelab-cp-2",
         status="unknown")  # fmt: skip
    case(each, "template missing", lambda r: r.objects.remove(r.templates[NEW[WORKERS]]), rule="match", of=WORKERS,
         status="skipped")  # fmt: skip

# Sidero Metal

NO_BMC, DIRTY = edit("w-1", "spec", bmc=None), edit("spare", "status", isClean=False, ready=False)


def workers_in(*members: str) -> Change:
    return lambda r: r.new_workers.update(serverClassRef=r.server_class("new", *members))


def bmc(**fields: object) -> Change:
    return edit("w-1", "spec", bmc={"endpoint": "bmc.invalid", **fields})


case(Sidero, "new class with the same Servers", workers_in("w-1", "w-2"))
case(Sidero, "new class without a Server", workers_in("w-1"), rule="match", of="w-2")
case(Sidero, "new class with a spare", spare, workers_in("w-1", "spare"))
case(Sidero, "spare of another class", spare, workers_in("w-1"), rule="match", of="w-2")
case(Sidero, "class missing", lambda r: r.new_workers.update(serverClassRef={"name": "typo"}), rule="match",
     of=WORKER_HOSTS)  # fmt: skip
case(Sidero, "no reference", lambda r: r.new_workers.pop("serverClassRef"), rule="match", of=WORKER_HOSTS)
case(Sidero, "class without status", workers_in(), lambda r: r.objects[-1].pop("status"), rule="match", of=WORKERS,
     status="unknown")  # fmt: skip
case(Sidero, "serverRef", lambda r: r.new_workers.update(serverRef={"name": "w-1"}), edit("w-1", "spec", cordoned=True),
     rule="match", of=WORKER_HOSTS)  # fmt: skip
case(Sidero, "serverRef, and a spare", spare, lambda r: r.new_workers.update(serverRef={"name": "w-1"}), rule="match",
     of=WORKER_HOSTS)  # fmt: skip
case(Sidero, "managementApi beside a BMC without credentials",
     edit("w-1", "spec", bmc={"endpoint": "bmc.invalid"}, managementApi={"endpoint": "plug.invalid"}),
     rule="power", of="w-1")  # fmt: skip
case(Sidero, "cordoned", edit("cp-1", "spec", cordoned=True), rule="match", of="cp-1")
case(Sidero, "not accepted", edit("cp-1", "spec", accepted=False), rule="match", of="cp-1")
case(Sidero, "no power management", NO_BMC, rule="power", of="w-1")
case(Sidero, "no power management, and a spare", NO_BMC, spare)
case(Sidero, "spare without power management", NO_BMC, spare, edit("spare", "spec", bmc=None), rule="power", of="w-1")
case(Sidero, "spare being wiped", NO_BMC, spare, DIRTY, rule="power", of="w-1", status="unknown")
case(Sidero, "spare that cannot be wiped", NO_BMC, spare, DIRTY, edit("spare", "status", power="unknown"),
     rule="power", of="w-1")  # fmt: skip
case(Sidero, "BMC without a password", bmc(user="admin"), rule="power", of="w-1")
case(Sidero, "BMC credentials in a Secret", bmc(userFrom=SECRET, passFrom=SECRET))
case(Sidero, "management API", NO_BMC, edit("w-1", "spec", managementApi={"endpoint": "api.invalid"}))
case(Sidero, "dead BMC", edit("cp-3", "status", ready=False, power="unknown"), rule="power", of="cp-3")
case(Sidero, "not ready", edit("cp-3", "status", ready=False), rule="power", of="cp-3")
case(Sidero, "waiting namesake in another namespace", lambda r: r.machine("homelab-cp-1", namespace="default"),
     rule="contention", of=ALL)  # fmt: skip
case(Sidero, "waiting for another class", lambda r: r.machine("rival", serverClassRef=r.server_class("gpu", "w-2")),
     rule="contention", of="w-2")  # fmt: skip
case(Sidero, "waiting for one Server", lambda r: r.machine("rival", serverRef={"name": "cp-2"}), rule="contention",
     of="cp-2")  # fmt: skip

# Metal3

IN_RACK_B = edit("w-1", "metadata", labels={"rack": "b"})
ERROR = {"errorMessage": f"ipmi://admin:{PASSWORD}@bmc.invalid failed", "operationalStatus": "error"}
UNMANAGEABLE = {"type": "Manageable", "status": "False", "reason": "PowerFailure", "message": PASSWORD}
POWER_FAILURE = edit("w-1", "status", conditions=[UNMANAGEABLE | {"lastTransitionTime": NOW}])
UNHEALTHY = annotated("w-1", "capi.metal3.io/unhealthy")


def selecting(key: str, operator: str, *values: str) -> Change:
    term = {"key": key, "operator": operator, "values": list(values)}
    return lambda r: r.new_workers.update(hostSelector={"matchExpressions": [term]})


def reusing(*templates: str) -> Change:
    return lambda r: [r.templates[name]["spec"].update(nodeReuse=True) for name in templates]


def in_state(host: str, state: str) -> Change:
    return edit(host, "status", provisioning={"ID": host, "state": state})


case(Metal3, "matchLabels", IN_RACK_B, lambda r: r.new_workers.update(hostSelector={"matchLabels": {"rack": "a"}}),
     rule="match", of="w-1")  # fmt: skip
for term, misfits in {
    ("rack", "In", "a", "c"): "w-1",
    ("rack", "notin", "a"): "w-2",
    ("rack", "==", "b"): "w-2",
    ("rack", "!=", "b"): "w-1",
    ("cores", "gt", "4"): "w-1",
    ("cores", "lt", "8"): WORKER_HOSTS,
    ("cores", "exists"): "w-1",
    ("cores", "!"): "w-2",
    ("gpu", "DoesNotExist"): WORKER_HOSTS,
}.items():
    case(Metal3, " ".join(term), IN_RACK_B, selecting(*term), rule="match", of=misfits)
for name in ("baremetalhost.metal3.io/paused", "capm3.metal3.io/unhealthy", "capi.metal3.io/unhealthy"):
    case(Metal3, name, annotated("w-1", name), rule="match", of="w-1")
case(Metal3, "paused, and a spare", annotated("w-1", "baremetalhost.metal3.io/paused"), spare, rule="match", of="w-1")
case(Metal3, "paused with its Cluster", annotated("w-1", "baremetalhost.metal3.io/paused", "metal3.io/capm3"))
case(Metal3, "error", edit("w-1", "status", errorType="power management error", **ERROR), rule="power", of="w-1")
case(
    Metal3, "bad image", edit("w-1", "status", errorType="provisioning error", **ERROR), in_state("w-1", "provisioning")
)
case(Metal3, "detached", edit("w-1", "status", operationalStatus="detached"), rule="power", of="w-1")
case(Metal3, "about to be detached", annotated("w-1", "baremetalhost.metal3.io/detached"), rule="power", of="w-1")
case(Metal3, "dead BMC", POWER_FAILURE, rule="power", of="w-1")
case(Metal3, "dead BMC, and a spare", POWER_FAILURE, spare, rule="power", of="w-1")
case(Metal3, "spare being inspected", UNHEALTHY, spare, in_state("spare", "inspecting"), rule="match", of="w-1")
case(Metal3, "spare with firmware changes", UNHEALTHY, spare, in_state("spare", "preparing"), rule="match", of="w-1",
     status="unknown")  # fmt: skip
case(Metal3, "spare that fails cleaning", UNHEALTHY, spare, in_state("spare", "deprovisioning"),
     edit("spare", "status", errorType="provisioning error", **ERROR), rule="match", of="w-1")  # fmt: skip
case(
    Metal3, "spare reserved for the pool", UNHEALTHY, spare, edit("spare", "metadata", labels={REUSE: f"md-{WORKERS}"})
)
case(Metal3, "spare reserved for another pool", UNHEALTHY, spare, edit("spare", "metadata", labels={REUSE: "md-other"}),
     rule="match", of="w-1")  # fmt: skip
FOR_THE_CLUSTER = edit("spare", "spec", consumerRef={"kind": "Cluster", "name": "homelab"})
case(Metal3, "spare reserved by Metal3 1.14", UNHEALTHY, spare, FOR_THE_CLUSTER,
     edit("spare", "metadata", labels={REUSE: f"md-{WORKERS}"}))  # fmt: skip
case(Metal3, "spare that a Cluster consumes", UNHEALTHY, spare, FOR_THE_CLUSTER, rule="match", of="w-1")
case(Metal3, "nodeReuse", rival, reusing(OLD, *NEW.values()))
case(Metal3, "nodeReuse only in the old template", rival, reusing(OLD), rule="contention", of=CP_HOSTS)
case(Metal3, "nodeReuse, old template pruned", rival, reusing(*NEW.values()),
     lambda r: r.objects.remove(r.templates[OLD]), rule="contention", of=ALL)  # fmt: skip
case(Metal3, "waiting in another namespace", lambda r: r.machine("rival", namespace="default"))
case(Metal3, "waiting for another rack", IN_RACK_B,
     lambda r: r.machine("rival", hostSelector={"matchLabels": {"rack": "b"}}), rule="contention",
     of="w-1")  # fmt: skip
