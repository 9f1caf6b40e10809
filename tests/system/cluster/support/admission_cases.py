"""Play a case of the shared admission table on the real API server. Every write under test is a dry run."""

from collections.abc import Iterator
from contextlib import contextmanager

from tests.support.admission.case import (
    CHANGED,
    COMMUNITY,
    LEAVING,
    TOUCH,
    Case,
    Create,
    Delete,
    Installation,
    Patch,
    Status,
    Subject,
    override,
    with_uid,
)
from tests.system.cluster.support.admission import Answer, Gate, gated, owned_by, path_of, until
from tests.system.cluster.support.api import Object
from tests.system.cluster.support.management import Management

ACCOUNTS = {
    "kubeadm": "capi-kubeadm-control-plane-system:capi-kubeadm-control-plane-manager",
    **dict.fromkeys(("talos", COMMUNITY), "cacppt-system:default"),
}
CORE_ACCOUNT = "capi-system:capi-manager"
EXEMPT = {"": {}, "workers": {"machineDeployments": ["workers"]}, "cp": {"controlPlane": True}}
STRICT = {
    "a": {"protect": "strict", "soak": "30m", "workers": [{"name": "cloud", "soak": "0s"}]},
    "b": {"soak": "30m"},
}


@contextmanager
def installed(management: Management, on: Installation) -> Iterator[Gate]:
    provider = on.provider if on.named is None else on.named
    with gated(management, provider=provider, exempt=EXEMPT[on.exempt], **STRICT if on.holds else {}) as gate:
        yield gate


def play(gate: Gate, case: Case) -> list[Answer]:
    """Return the answer to the case's write at each version of Cluster API."""
    uid = "none" if isinstance(case.write, Create) else _existing(gate, case.subject)["metadata"]["uid"]
    gate.set_status({})  # the policy would reject some changes from the previous case's status
    gate.set_status(with_uid(case.status, uid))
    if case.on.has_permit:
        return [_send(gate, case, uid, version) for version in case.versions]
    gate.must("DELETE", path_of(gate.permits[0]))
    try:
        until(lambda: gate.attempt("machines/a", TOUCH.body), "no params found")
        return [_send(gate, case, uid, version) for version in case.versions]
    finally:
        gate.apply(gate.permits[0])
        until(gate.probe, "gate is live")


def _send(gate: Gate, case: Case, uid: str, version: str) -> Answer:
    target = f"{case.subject.kind.lower()}s/{case.subject.name}"
    match case.write:
        case Patch(body):
            return gate.attempt(target, body, version)
        case Status(fields):
            return gate.send("PATCH", gate.status_path, {"status": with_uid(fields, uid)}, dry_run="All")
        case Delete(by_provider, account, names_uid):
            usual = CORE_ACCOUNT if case.subject.is_worker else ACCOUNTS[case.on.provider]
            user = f"system:serviceaccount:{account or usual}".replace("$RUNS", gate.namespace)
            headers = {"Impersonate-User": user, "Impersonate-Group": "system:masters"} if by_provider else {}
            options = {"dryRun": ["All"]} | ({"preconditions": {"uid": uid}} if names_uid else {})
            return gate.send("DELETE", gate.capi(target, version), options, header_params=headers)
        case Create():
            body = _manifest(gate, case.subject) | {"apiVersion": f"cluster.x-k8s.io/{version}"}
            if version == "v1beta1":
                reference = body["spec"].get("template", body)["spec"]["infrastructureRef"]
                reference["apiVersion"] = f"{reference.pop('apiGroup')}/v1beta2"
            return gate.send("POST", gate.capi(target.partition("/")[0], version), body, dry_run="All")


def _manifest(gate: Gate, subject: Subject) -> Object:
    head = {"ownerReferences": owned_by(*subject.owner), "annotations": subject.annotations}
    finalizers = {"finalizers": ["example.org/keep"]} if subject.deleting else {}
    manifest = gate.manifest(subject.kind, subject.name, subject.cluster, **head, **finalizers)
    if subject.is_worker:
        manifest["metadata"]["labels"]["cluster.x-k8s.io/deployment-name"] = "workers"
    return manifest


def _existing(gate: Gate, subject: Subject) -> Object:
    """Return the subject's object, after creating it if this is its first case."""
    body = _manifest(gate, subject)
    if (found := gate.send("GET", path_of(body))).code == 200:
        return found.body
    gate.set_status(override(f"Cluster/{subject.cluster}") if LEAVING in subject.annotations else {})
    gate.apply(body)
    status: Object = dict(subject.counts)
    if "readyReplicas" in status:
        status["deprecated"] = {"v1beta1": {"readyReplicas": 3}}  # v1beta1 counts differently
    for kind, value in subject.conditions.items():
        row = {"type": kind, "status": value, "reason": subject.reasons.get(kind, "Test"), "message": ""}
        status.setdefault("conditions", []).append(row | {"lastTransitionTime": CHANGED})
    if subject.has_node:
        status["nodeRef"] = {"name": "node"}
    if status:
        gate.must("PATCH", f"{path_of(body)}/status", {"status": status})
    if subject.deleting:
        gate.must("DELETE", path_of(body))
    return gate.must("GET", path_of(body))
