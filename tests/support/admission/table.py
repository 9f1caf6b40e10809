"""What the gate's admission policy rejects and admits.

tests/system/cluster/policies/test_gate_cases.py plays every case on a real API server, and
tests/guards/simulator/test_admission_cases.py those that the simulator can express.
"""

from dataclasses import replace

from tests.support.admission.case import (
    AFTER,
    BEFORE,
    CHANGED,
    COMMUNITY,
    DESIRED,
    LATER,
    LEAVE,
    LEAVING,
    ON_DELETE,
    REVISE,
    REVISION,
    THEN,
    TOUCH,
    UPDATE,
    UPDATING,
    Case,
    Create,
    Delete,
    Installation,
    Object,
    Patch,
    Scale,
    Status,
    Subject,
    annotate,
    machine,
    machine_set,
    override,
    permit,
    scale,
)

REJECTED: dict[str, Case] = {}
ADMITTED: dict[str, Case] = {}


def _add(table: dict[str, Case], cases: dict[str, Case], prefix: str = "", **common: object) -> None:
    for name, case in cases.items():
        assert prefix + name not in REJECTED | ADMITTED, name
        table[prefix + name] = replace(case, **common)


MACHINE, SET, NEW = machine("a"), machine_set("a"), machine_set("new")
TWO_READY = machine_set("two-ready", counts={"readyReplicas": 2})
PINNED = {"currentSets": {"workers": "current"}}
GO_AHEAD = {"goAheads": permit("Machine", run="run", expiresAt=LATER)["permits"]}
OPEN_POOL, OPEN_CLUSTER = override("MachineDeployment/workers"), override("Cluster/a")

# A control-plane machine leaves etcd, or starts an in-place update.

UPDATED = machine("updated", conditions={"Updating": "False"})
for _name, _write in (("leaving: ", LEAVE), ("updating: ", UPDATE)):
    _add(
        REJECTED,
        {
            "no permit": Case(MACHINE, _write),
            "go-ahead": Case(MACHINE, _write, GO_AHEAD),
            "expired permit": Case(MACHINE, _write, permit("Machine", expiresAt=THEN), says="permit has expired"),
            "permit before the last update": Case(UPDATED, _write, permit("Machine", grantedAt=BEFORE)),
            "permit as old as the last update": Case(UPDATED, _write, permit("Machine", grantedAt=CHANGED)),
            "override before the last update": Case(UPDATED, _write, override("Machine/updated", at=BEFORE)),
            "override as old as the last update": Case(UPDATED, _write, override("Machine/updated", at=CHANGED)),
        },
        _name,
    )
    _add(
        ADMITTED,
        {
            "permit": Case(MACHINE, _write, permit("Machine")),
            "permit in time": Case(MACHINE, _write, permit("Machine", expiresAt=LATER)),
            "open control plane": Case(MACHINE, _write, override("TalosControlPlane/cp")),
            "being deleted": Case(machine("deleting", deleting=True), _write),
            "permit after the last update": Case(UPDATED, _write, permit("Machine", grantedAt=AFTER)),
            "override after the last update": Case(UPDATED, _write, override("Machine/updated", at=AFTER)),
        },
        _name,
    )

IN_UPDATE = machine("updating", annotations={UPDATING: ""})
_add(
    REJECTED,
    {
        "leaving changes from false": Case(machine("staying", annotations={LEAVING: "false"}), LEAVE),
        "permit of a namesake": Case(MACHINE, LEAVE, permit("Machine", uid="other")),
        "revoked machine permit": Case(MACHINE, LEAVE, permit("Machine", revokedAt=THEN)),
        "override of another machine": Case(MACHINE, LEAVE, override("Machine/other")),
        "override of a namesake": Case(MACHINE, LEAVE, override("Machine/a", uid="other")),
        "expired machine override": Case(MACHINE, LEAVE, override("Machine/a", expiresAt=THEN)),
        "expired override that admits a DELETE": Case(
            MACHINE, LEAVE, override("Machine/a", expiresAt=THEN, untilRemoved=True)
        ),
        "override of another kind": Case(MACHINE, LEAVE, override("MachineSet/a", generation=1, floor=0)),
        "override of another kind of pool": Case(MACHINE, LEAVE, override("MachineDeployment/cp")),
        "override of another cluster": Case(MACHINE, LEAVE, override("Cluster/b")),
        "override in a neighbour's object": Case(machine("b", cluster="b"), LEAVE, override("Cluster/b")),
    },
)
_add(
    ADMITTED,
    {
        "machine override": Case(MACHINE, LEAVE, override("Machine/a")),
        "machine override with uid": Case(MACHINE, LEAVE, override("Machine/a", uid="$UID")),
        "open cluster, machine": Case(MACHINE, LEAVE, OPEN_CLUSTER),
        "watch mode, machine": Case(machine("watched", cluster="watched"), LEAVE),
        "other change of a machine": Case(MACHINE, TOUCH),
        "leaving is false": Case(MACHINE, Patch(annotate(LEAVING, "false"))),
        "already leaving": Case(machine("leaving", annotations={LEAVING: "true"}), TOUCH),
        "new spec during an update": Case(IN_UPDATE, Patch({"spec": {"version": "v1.35.1"}})),
        "other change during an update": Case(IN_UPDATE, TOUCH),
        "end of an update": Case(IN_UPDATE, Patch(annotate(UPDATING, None))),
        "update of a worker": Case(machine("worker", ("MachineSet", "other")), UPDATE),
        "update by another provider": Case(machine("rke2", ("RKE2ControlPlane", "other")), UPDATE),
    },
)

# A MachineSet is scaled.

_add(
    REJECTED,
    {
        "removing a worker": Case(SET, Scale(2)),
        "scaling and removing in one write": Case(SET, Scale(1, desired=2)),
        "desired replicas missing": Case(SET, Patch(scale(2, {DESIRED: None}))),
        "desired replicas unreadable": Case(SET, Patch(scale(2, {DESIRED: "two"}))),
        "desired replicas negative": Case(SET, Patch(scale(2, {DESIRED: "-1"}))),
        "not OnDelete": Case(SET, Patch(scale(2, {ON_DELETE: "false"}))),
        "below the floor": Case(SET, Scale(1), permit("MachineSet")),
        "another generation": Case(SET, Scale(2), permit("MachineSet", generation=2)),
        "permit of another set": Case(SET, Scale(2), permit("MachineSet", uid="other")),
        "revoked set permit": Case(SET, Scale(2), permit("MachineSet", revokedAt=THEN)),
        "expired set permit": Case(SET, Scale(2), permit("MachineSet", expiresAt=THEN), says="permit has expired"),
        "below an override's floor": Case(SET, Scale(1), override("MachineSet/a", generation=1, floor=2)),
        "used override": Case(SET, Scale(2), override("MachineSet/a", generation=0, floor=2)),
        "override of another deployment": Case(SET, Scale(2), override("MachineDeployment/other")),
        "a machine has failed since the grant": Case(TWO_READY, Scale(2), permit("MachineSet", ready=3)),
        "a machine has recovered since the grant": Case(TWO_READY, Scale(2), permit("MachineSet", ready=1)),
        "no machine is Ready any more": Case(SET, Scale(2), permit("MachineSet", ready=1)),
    },
)
_add(
    ADMITTED,
    {
        "same size below desired": Case(SET, Scale(3, desired=5)),
        "scaling up": Case(SET, Scale(4, desired=5)),
        "scaling down": Case(SET, Scale(2, desired=2)),
        "scaling to zero": Case(SET, Scale(0, desired=0)),
        "OnDelete": Case(SET, Patch(scale(2, {ON_DELETE: "true"}))),
        "annotation on a set": Case(SET, Patch(LEAVE.body)),
        "set without a deployment": Case(machine_set("alone", ("Cluster", "a")), Scale(2)),
        "set being deleted": Case(machine_set("deleting", deleting=True), Scale(2)),
        "set permit": Case(SET, Scale(2), permit("MachineSet")),
        "set permit in time": Case(SET, Scale(2), permit("MachineSet", expiresAt=LATER)),
        "above the floor": Case(SET, Scale(2), permit("MachineSet", floor=1)),
        "set override": Case(SET, Scale(2), override("MachineSet/a", generation=1, floor=2)),
        "open deployment": Case(SET, Scale(0), OPEN_POOL),
        "open cluster, set": Case(SET, Scale(0), OPEN_CLUSTER),
        "watch mode, set": Case(machine_set("watched", cluster="watched"), Scale(0)),
        "as many Ready as at the grant": Case(TWO_READY, Scale(2), permit("MachineSet", ready=2)),
        "none Ready, as at the grant": Case(SET, Scale(2), permit("MachineSet", ready=0)),
        "permit of an earlier release": Case(TWO_READY, Scale(2), permit("MachineSet")),
    },
)
for _target in ("Cluster/a", "MachineDeployment/workers", "MachineSet/a"):
    for _table, _expiry in ((REJECTED, THEN), (ADMITTED, LATER)):
        _status = override(_target, expiresAt=_expiry, generation=1, floor=2)
        _add(_table, {f"override of {_target} until {_expiry[:4]}": Case(SET, Scale(2), _status)})

# A MachineSet becomes the current one while a permit ties its pool to a spec.

_add(
    REJECTED,
    {
        "new set while pinned": Case(NEW, Create(), PINNED),
        "new set while two deployments are pinned": Case(
            NEW, Create(), {"currentSets": {"other": "new", "workers": "current"}}
        ),
        "new revision while pinned": Case(SET, REVISE, PINNED),
        "revision removed while pinned": Case(SET, Patch(annotate(REVISION, None)), PINNED),
        "new revision of a permitted set": Case(SET, Patch(scale(2, {REVISION: "3"})), PINNED | permit("MachineSet")),
    },
)
_add(
    ADMITTED,
    {
        "set permit while pinned": Case(SET, Scale(2), PINNED | permit("MachineSet")),
        "other change while pinned": Case(SET, TOUCH, PINNED),
        "revision on a machine": Case(machine("of-a-deployment", ("MachineDeployment", "workers")), REVISE, PINNED),
        "new revision": Case(SET, REVISE),
        "new revision of the pinned set": Case(SET, REVISE, {"currentSets": {"workers": "a"}}),
        "new revision in an open deployment": Case(SET, REVISE, PINNED | OPEN_POOL),
        "new set": Case(NEW, Create()),
        "pinned set is created again": Case(machine_set("current"), Create(), PINNED),
        "new set of another deployment": Case(machine_set("new", ("MachineDeployment", "other")), Create(), PINNED),
        "new set without a deployment": Case(machine_set("new", ("Cluster", "workers")), Create(), PINNED),
        "new set of another cluster": Case(machine_set("new", cluster="b"), Create(), PINNED),
        "new set in an open deployment": Case(NEW, Create(), PINNED | OPEN_POOL),
        "new set in an open cluster": Case(NEW, Create(), PINNED | OPEN_CLUSTER),
    },
)


def _tied(until: str | None, kind: str = "MachineSet", **entry: str) -> dict[str, Case]:
    status = PINNED | ({"currentSetsExpireAt": until} if until else {}) | permit(kind, **entry)
    return {"new set": Case(NEW, Create(), status), "new revision": Case(SET, REVISE, status)}


_add(ADMITTED, _tied(THEN, expiresAt=THEN), "tie and permit have expired: ")
_add(ADMITTED, _tied(THEN, expiresAt=LATER, revokedAt=THEN), "expired tie, revoked permit: ")
_add(ADMITTED, _tied(THEN, "Machine", expiresAt=LATER), "expired tie, control-plane permit: ")
_add(REJECTED, _tied(THEN, expiresAt=LATER), "expired tie, renewed permit: ")
_add(REJECTED, _tied(THEN), "expired tie, permit without an expiry: ")
_add(REJECTED, _tied(LATER, expiresAt=THEN), "grant is pending: ")
_add(REJECTED, _tied(None, expiresAt=THEN), "tie without an expiry: ")

# A run writes the RolloutPermit.


def _renewal(expiry: str, **entry: str) -> Case:
    return Case(MACHINE, Status(permit("Machine", **entry)), permit("Machine", expiresAt=expiry))


_add(
    REJECTED,
    {"late renewal": _renewal(THEN, expiresAt=LATER), "expiry removed": _renewal(THEN)},
    says="an expired permit cannot be renewed",
)
_add(
    REJECTED,
    {
        "probe": Case(MACHINE, Status({"probe": True})),
        "probe of an open gate": Case(MACHINE, Status({"probe": True}), OPEN_CLUSTER),
    },
    says="capi-rollout gate is live at resourceVersion",
)
_add(
    ADMITTED,
    {
        "renewal in time": _renewal("2998-01-01T00:00:00Z", expiresAt=LATER),
        "revocation after the expiry": _renewal(THEN, expiresAt=THEN, revokedAt=THEN),
        "new grant after the expiry": _renewal(THEN, expiresAt=LATER, grantedAt=AFTER),
    },
)

# A provider removes a control-plane machine by deleting it.

_HOOKS = {COMMUNITY: "tcp-cleanup", "kubeadm": "kcp-cleanup"}


def hooked(provider: str, name: str = "hooked", **more: object) -> Subject:
    owner = "KubeadmControlPlane" if provider == "kubeadm" else "TalosControlPlane", "cp"
    hook = f"pre-terminate.delete.hook.machine.cluster.x-k8s.io/{_HOOKS[provider]}"
    return machine(name, owner, annotations={hook: ""}, **more)


def _health(succeeded: str, remediated: str = "") -> Object:
    return {"conditions": {"HealthCheckSucceeded": succeeded} | ({"OwnerRemediated": remediated} if remediated else {})}


for _provider in _HOOKS:
    _subject, _on = hooked(_provider), Installation(_provider)
    _add(
        REJECTED,
        {
            "no permit": Case(_subject, Delete()),
            "permit of a namesake": Case(_subject, Delete(), permit("Machine", uid="other")),
            "revoked permit": Case(_subject, Delete(), permit("Machine", revokedAt=THEN)),
            "override of another machine": Case(_subject, Delete(), override("Machine/other")),
            "override with an expiry": Case(_subject, Delete(), override("Machine/hooked", expiresAt=LATER)),
            "cluster override with an expiry": Case(_subject, Delete(), override("Cluster/a", expiresAt=LATER)),
            "unhealthy, but not handed over": Case(hooked(_provider, "unhealthy", **_health("False")), Delete()),
            "healthy again": Case(hooked(_provider, "recovered", **_health("True", "False")), Delete()),
            "neighbour that names another provider": Case(hooked(_provider, "talos", cluster="b"), Delete()),
            "go-ahead": Case(_subject, Delete(), GO_AHEAD),
            "leaving etcd is still held": Case(MACHINE, LEAVE),
            "a worker is still held": Case(SET, Scale(2)),
            "probe": Case(MACHINE, Status({"probe": True}), says="It gates the DELETE"),
        },
        f"{_provider}: ",
        on=_on,
    )
    _add(
        ADMITTED,
        {
            "permit": Case(_subject, Delete(), permit("Machine")),
            "expired permit": Case(_subject, Delete(), permit("Machine", expiresAt=THEN)),
            "override until it is removed": Case(
                _subject, Delete(), override("Machine/hooked", expiresAt=THEN, untilRemoved=True)
            ),
            "open cluster until it is removed": Case(
                _subject, Delete(), override("Cluster/a", expiresAt=LATER, untilRemoved=True)
            ),
            "machine override": Case(_subject, Delete(), override("Machine/hooked")),
            "open control plane": Case(_subject, Delete(), override("/".join(_subject.owner))),
            "open cluster": Case(_subject, Delete(), OPEN_CLUSTER),
            "by hand": Case(_subject, Delete(by_provider=False)),
            "teardown has removed the hook": Case(MACHINE, Delete()),
            "remediation": Case(hooked(_provider, "remediating", **_health("False", "False")), Delete()),
            "already deleting": Case(hooked(_provider, "deleting", deleting=True), Delete()),
            "watch mode": Case(hooked(_provider, "unguarded", cluster="watched"), Delete()),
            "other change of a machine": Case(MACHINE, TOUCH),
            "worker permit": Case(SET, Scale(2), permit("MachineSet")),
        },
        f"{_provider}: ",
        on=_on,
    )

# The provider runs under another ServiceAccount, or something else does.

_KUBEADM, _HOOKED = Installation("kubeadm"), hooked("kubeadm")
_MOVED = replace(
    _HOOKED, name="moved", annotations=_HOOKED.annotations | {"clusterctl.cluster.x-k8s.io/delete-for-move": ""}
)
_REPLACE = Delete(account="ci:deployer", names_uid=True)
for _account in (
    "capi-providers:capi-kubeadm-control-plane-manager",
    "capi-providers:renamed",
    "capi-system:capi-manager",
    "kube-system:default",
    "$RUNS:default",
    "elsewhere:generic-garbage-collector",
    "elsewhere:capi-rollout-remediator",
):
    _add(REJECTED, {f"provider as {_account}": Case(_HOOKED, Delete(account=_account))}, on=_KUBEADM)
_add(
    REJECTED,
    {
        "replace without a go-ahead": Case(_HOOKED, _REPLACE),
        "go-ahead for another machine": Case(_HOOKED, _REPLACE, {"goAheads": [GO_AHEAD["goAheads"][0] | {"uid": "b"}]}),
        "revoked go-ahead": Case(_HOOKED, _REPLACE, {"goAheads": [GO_AHEAD["goAheads"][0] | {"revokedAt": THEN}]}),
    },
    on=_KUBEADM,
)
_add(
    ADMITTED,
    {
        "moved provider with a permit": Case(_HOOKED, Delete(account="capi-providers:renamed"), permit("Machine")),
        "garbage collector": Case(_HOOKED, Delete(account="kube-system:generic-garbage-collector")),
        "deleted Namespace": Case(_HOOKED, Delete(account="kube-system:namespace-controller")),
        "remediation by a run": Case(_HOOKED, Delete(account="$RUNS:capi-rollout-remediator")),
        "clusterctl move as a ServiceAccount": Case(_MOVED, Delete(account="ci:deployer")),
        "clusterctl move, whoever deletes": Case(_MOVED, Delete()),
        "replace as a ServiceAccount": Case(_HOOKED, _REPLACE, GO_AHEAD),
    },
    on=_KUBEADM,
)

# The config file names no provider, or a wrong one.

for _provider, _named in (("kubeadm", ""), ("kubeadm", "other"), (COMMUNITY, "talos")):
    _on, _label = Installation(_provider, named=_named), f"{_provider} named {_named or 'nothing'}: "
    _updated = machine("updated-unnamed", hooked(_provider).owner)
    _add(REJECTED, {"no permit": Case(hooked(_provider), Delete()), "update": Case(_updated, UPDATE)}, _label, on=_on)
    _add(
        ADMITTED,
        {
            "permit": Case(hooked(_provider), Delete(), permit("Machine")),
            "by hand": Case(hooked(_provider), Delete(by_provider=False)),
        },
        _label,
        on=_on,
    )
_add(ADMITTED, {"delete after leaving etcd": Case(MACHINE, Delete())})

# A Machine is created.

BORN_LEAVING = machine("born-leaving", annotations={LEAVING: "true"})
_add(
    REJECTED,
    {
        "new machine that is leaving": Case(BORN_LEAVING, Create()),
        "new machine that is leaving, beside a permit": Case(BORN_LEAVING, Create(), permit("Machine")),
    },
    says="held by capi-rollout: a Machine with the annotation",
)
_add(
    ADMITTED,
    {
        "new machine": Case(machine("new"), Create(), PINNED | permit("Machine")),
        "new machine that is staying": Case(machine("born-staying", annotations={LEAVING: "false"}), Create()),
        "new machine that is leaving an open cluster": Case(BORN_LEAVING, Create(), OPEN_CLUSTER),
    },
)

# A pool is exempt.

_OF_POOLS = {
    "workers": {
        "removing a worker": Case(SET, Scale(0)),
        "new set while pinned": Case(NEW, Create(), PINNED),
        "new revision while pinned": Case(SET, REVISE, PINNED),
    },
    "cp": {
        "leaving": Case(MACHINE, LEAVE),
        "updating": Case(MACHINE, UPDATE),
        "delete": Case(hooked(COMMUNITY), Delete()),
    },
    "neither": {
        "deployment with a longer name": Case(machine_set("longer", ("MachineDeployment", "workers-2")), Scale(2)),
        "deployment named control-plane": Case(machine_set("scope", ("MachineDeployment", "control-plane")), Scale(2)),
        "neighbour's deployment": Case(machine_set("b", cluster="b"), Scale(2)),
        "neighbour's control plane": Case(machine("b", cluster="b"), LEAVE),
    },
}
for _exempt in ("workers", "cp"):
    for _pool, _cases in _OF_POOLS.items():
        _table = ADMITTED if _pool == _exempt else REJECTED
        _add(_table, _cases, f"exempt {_exempt}: ", on=Installation(COMMUNITY, _exempt))

# A MachineHealthCheck has a worker deleted.


def _worker(name: str = "dead", reason: str = "MachineDeleting", **more: object) -> Subject:
    conditions = dict.fromkeys(("HealthCheckSucceeded", "OwnerRemediated", "NodeReady", "Available"), "False")
    more = {"has_node": True} | more
    return machine(name, ("MachineSet", "a"), conditions=conditions, reasons={"OwnerRemediated": reason}, **more)


def _replacing(name: str = "old", **fields: object) -> Object:
    return {"replacements": {name: {"pool": "workers/workers", "openedAt": THEN} | fields}}


DEAD = _worker()
_OWN_SET = permit("MachineSet", uid="other")
_add(
    REJECTED,
    {
        "no permit": Case(DEAD, Delete()),
        "permit for another worker": Case(DEAD, Delete(), permit("Machine", uid="other")),
        "revoked permit": Case(DEAD, Delete(), permit("Machine", revokedAt=THEN)),
        "go-ahead": Case(DEAD, Delete(), GO_AHEAD),
        "another pool is open": Case(DEAD, Delete(), override("MachineDeployment/other")),
        "override that only expires": Case(DEAD, Delete(), override("MachineDeployment/workers", expiresAt=LATER)),
        "its set may shrink": Case(DEAD, Delete(), override("MachineSet/a", generation=1, floor=2)),
        "another worker is released": Case(DEAD, Delete(), {"released": ["other"]}),
        "releases by name": Case(DEAD, Delete(), {"released": ["Cluster/a", "MachineDeployment/workers"]}),
        "exempt control plane": Case(DEAD, Delete(), on=Installation(COMMUNITY, "cp")),
        "scale-down of another worker of its set": Case(DEAD, Delete(), _replacing() | _OWN_SET),
        "scale-down of another set": Case(
            DEAD, Delete(), _replacing("dead") | permit("MachineSet", name="other", uid="other")
        ),
        "revoked scale-down": Case(
            DEAD, Delete(), _replacing("dead") | permit("MachineSet", uid="other", revokedAt=THEN)
        ),
    },
    "health check: ",
    says="held by capi-rollout until a run permits deleting this unhealthy worker",
)
_add(
    ADMITTED,
    {
        "permit": Case(DEAD, Delete(), permit("Machine")),
        "no Node": Case(_worker("no-node", has_node=False), Delete()),
        "by hand": Case(DEAD, Delete(by_provider=False)),
        "rollout of an outdated set": Case(_worker("outdated", "CannotBeRemediated"), Delete()),
        "healthy worker": Case(machine("healthy", ("MachineSet", "a"), has_node=True), Delete()),
        "permitted scale-down": Case(DEAD, Delete(), _replacing("dead") | _OWN_SET),
        "open pool": Case(DEAD, Delete(), OPEN_POOL),
        "pool that is open until removed": Case(
            DEAD, Delete(), override("MachineDeployment/workers", expiresAt=LATER, untilRemoved=True)
        ),
        "open cluster": Case(DEAD, Delete(), OPEN_CLUSTER),
        "machine override": Case(DEAD, Delete(), override("Machine/dead")),
        "its pool is being deleted": Case(DEAD, Delete(), {"released": ["$UID"]}),
        "exempt pool": Case(DEAD, Delete(), on=Installation(COMMUNITY, "workers")),
        "watch mode": Case(_worker("unwatched", cluster="watched"), Delete()),
        "kubeadm's control plane": Case(
            hooked("kubeadm", "remediating", **_health("False", "False")), Delete(), on=Installation("kubeadm")
        ),
    },
    "health check: ",
)

# `protect: true` holds plain scale-downs.

FULL, SHRINK = machine_set("full", counts={"replicas": 3}), Scale(2, desired=2)
_add(
    REJECTED,
    {
        "no permit": Case(FULL, SHRINK),
        "no count": Case(SET, SHRINK, versions=("v1beta2",)),  # v1beta1 shows a missing count as 0
        "below the floor": Case(FULL, SHRINK, permit("MachineSet", floor=3)),
    },
    "strict: ",
    on=Installation(holds=True),
)
_add(
    ADMITTED,
    {
        "permit": Case(FULL, SHRINK, permit("MachineSet")),
        "open pool": Case(FULL, SHRINK, OPEN_POOL),
        "scaling up": Case(FULL, Scale(4, desired=4)),
        "unfilled replica": Case(machine_set("unfilled", counts={"replicas": 2}), SHRINK),
        "pool that is not held": Case(machine_set("cloud", ("MachineDeployment", "cloud"), counts=FULL.counts), SHRINK),
        "neighbour with protect: false": Case(machine_set("b-full", cluster="b", counts=FULL.counts), SHRINK),
    },
    "strict: ",
    on=Installation(holds=True),
)

# The RolloutPermit is missing. The API server rejects every matching write before it evaluates the policy.

for _exempt in ("workers", "cp"):
    _add(
        REJECTED,
        {
            **{name: replace(case, status={}) for name, case in _OF_POOLS[_exempt].items()},
            "scaling up": Case(SET, Scale(4, desired=4)),
            "delete without the hook": Case(MACHINE, Delete()),
            "machine being deleted": Case(machine("deleting", deleting=True), LEAVE),
        },
        f"no RolloutPermit, exempt {_exempt}: ",
        on=Installation(COMMUNITY, _exempt, has_permit=False),
        says="no params found",
    )
