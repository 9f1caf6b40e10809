"""The exported admission policy decides every case of the shared table, on a real API server."""

import json
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import replace
from functools import cache

import pytest

from tests.support.admission.case import LEAVING, ON_DELETE, REVISION, Installation
from tests.support.admission.table import ADMITTED, REJECTED
from tests.system.cluster.support.admission import Gate, path_of, until
from tests.system.cluster.support.admission_cases import installed, play
from tests.system.cluster.support.management import Management, wait_for

pytestmark = pytest.mark.cluster("capi")

Gates = Callable[[Installation], Gate]
CASES = REJECTED | ADMITTED
CLAUSES = {
    "leaving: being deleted": ("!has(oldObject.metadata.deletionTimestamp)", "true"),
    "annotation on a set": ("request.kind.kind == 'Machine'", "true"),
    "leaving is false": (f"object.metadata.?annotations[?'{LEAVING}'].orValue('') == 'true'", "true"),
    "already leaving": (f"oldObject.metadata.?annotations[?'{LEAVING}'].orValue('') != 'true'", "true"),
    "set without a deployment": ("pool.startsWith('MachineDeployment/')", "true"),
    "scaling up": ("variables.replicas < oldObject.spec.?replicas.orValue(0)", "true"),
    "desired replicas negative": ("!variables.desired.matches('^[0-9]{1,10}$')", "false"),
    "removing a worker": ("variables.replicas < int(variables.desired)", "false"),
    "OnDelete": (f"object.metadata.?annotations[?'{ON_DELETE}'].orValue('') != 'true'", "true"),
    "open cluster, set": ("('Cluster/' + variables.cluster) in variables.opened", "false"),
    "open deployment": ("pool in variables.opened", "false"),
    "leaving: open control plane": ("leavesEtcd || variables.open", "leavesEtcd"),
    "set override": ("variables.target in variables.opened", "false"),
    "revoked set permit": ("!has(p.revokedAt) && (!has(p.uid)", "(!has(p.uid)"),
    "machine override": ("!has(p.uid)", "false"),
    "permit of a namesake": ("|| p.uid == oldObject.metadata.uid", "|| true"),
    "leaving: permit": ("size(variables.permits) > 0", "false"),
    "another generation": ("(p, p.generation == oldObject.metadata.generation", "(p, true"),
    "below the floor": ("variables.replicas >= p.floor", "true"),
    "permit of an earlier release": ("!has(p.ready)", "false"),
    "a machine has failed since the grant": ("p.ready == variables.ready", "p.ready >= variables.ready"),
    "a machine has recovered since the grant": ("p.ready == variables.ready", "p.ready <= variables.ready"),
    "as many Ready as at the grant": ("oldObject.?status.?readyReplicas.orValue(0)", "0"),
    "as many Ready as at the grant, at v1beta1": (
        "oldObject.?status.?v1beta2.?readyReplicas",
        "oldObject.?status.?readyReplicas",
    ),
    "new set while pinned": ("t' && (request.operation == 'CREATE'", "t' && request.operation != 'CREATE' && (false"),
    "new set while two deployments are pinned": (".all(name,", ".exists(name,"),
    "new revision while pinned": (f"!= oldObject.metadata.?annotations[?'{REVISION}'].orValue('')", "== 'never'"),
    "other change while pinned": ("!variables.becomesCurrent", "false"),
    "revision on a machine": ("request.kind.kind == 'MachineSet' && (request", "(request"),
    "new set": ("request.operation == 'CREATE' || !has(", "!has("),
    "new set of another deployment": ("!(('MachineDeployment/' + name) in variables.pools)", "false"),
    "pinned set is created again": ("params.status.currentSets[name] == object.metadata.name", "false"),
    "new set in an open deployment": ("becomesCurrent || variables.open", "becomesCurrent"),
    "new machine that is leaving": ('!variables.leavesEtcd || variables.open"', 'true"'),
    "kubeadm: by hand": ("request.userInfo.username.startsWith('system:serviceaccount:')", "true"),
    "kubeadm: go-ahead": ("p.uid == request.?options.?preconditions.?uid.orValue('')", "true"),
    "new set without a deployment": ("(request.operation == 'CREATE' ? object : oldObject)", "oldObject"),
}
"""For each test case name, the policy's CEL clause that decides the case, and replacement text that disables the
clause.
"""


@pytest.fixture(scope="module")
def gates(management: Management) -> Iterator[Gates]:
    """Provide the gate of an installation. Each is installed once, for its first case."""
    with ExitStack() as stack:
        yield cache(lambda on: stack.enter_context(installed(management, on)))


@pytest.mark.parametrize("name", REJECTED)
def test_policy_rejects(gates: Gates, name: str) -> None:
    case = REJECTED[name]
    for version, answer in zip(case.versions, play(gates(case.on), case), strict=True):
        code = 403 if "held" in case.says or "permit has expired" in case.says else 422
        assert answer.code == code, f"{version}: {answer.message}"
        assert case.says in answer.message, f"{version}: {answer.message}"


@pytest.mark.parametrize("name", ADMITTED)
def test_policy_admits(gates: Gates, name: str) -> None:
    for answer in play(gates(ADMITTED[name].on), ADMITTED[name]):
        assert answer.code < 300, answer.message


@pytest.mark.parametrize("on", dict.fromkeys(case.on for case in CASES.values() if case.on.has_permit), ids=repr)
def test_policies_and_bindings_are_stored_unchanged_and_without_type_warnings(gates: Gates, on: Installation) -> None:
    gate = gates(on)
    for each in (gate.policy, *gate.bindings, *gate.protection):
        assert gate.must("GET", path_of(each))["spec"] == each["spec"]
        if each["kind"] == gate.policy["kind"]:
            status = wait_for("type checking", lambda each=each: gate.must("GET", path_of(each))["status"])
            assert status["typeChecking"] == {}


@pytest.mark.deep
@pytest.mark.parametrize("name", CLAUSES)
def test_every_cel_clause_of_the_admission_policy_is_needed_to_admit_or_deny_some_request(
    gates: Gates, name: str
) -> None:
    case_name, _, version = name.partition(", at ")
    gate = gates(CASES[case_name].on)
    (clause, replacement), text = CLAUSES[name], json.dumps(gate.policy)
    assert text.count(clause) == 1
    gate.apply(json.loads(text.replace(clause, replacement).replace("'capi-rollout gate", "'mutant capi-rollout gate")))
    try:
        until(gate.probe, "mutant")
        (answer,) = play(gate, replace(CASES[case_name], versions=(version or "v1beta2",)))
        assert (answer.code < 300) is (case_name in REJECTED)
    finally:
        gate.apply(gate.policy)
        until(gate.probe, ": capi-rollout gate")
