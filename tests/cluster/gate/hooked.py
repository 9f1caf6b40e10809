"""A lab whose hooks print what they are told, and fail or hang while a ConfigMap says so."""

import json
import re
from pathlib import Path

from tests.cluster.gate.lab import Lab
from tests.cluster.management import Object, Run

PHASES = ("beforeRollout", "beforeMachine", "afterMachine", "afterRollout")
AWKWARD = """1.10 '''"\\ {{workflow.name}} $(HOME) $$"""
"""Follows the Machine's name in the result of the `beforeMachine` hook."""
FILE = Path(__file__).with_name("lab_hooks.py")


def hooks(*phases: str, retries: int = 0) -> Object:
    """Return the `settings` of a lab with one hook for each of these phases, by default for all."""
    hook = {"name": "note", "python": f"{FILE}:note", "retries": retries}
    return {"hooks": {phase: [hook | {"with": {"phase": phase, "suffix": AWKWARD}}] for phase in phases or PHASES}}


def direct(lab: Lab, **orders: str) -> None:
    """Tell the hooks of a phase to `fail` or to `hang`. A hanging hook goes on when its order is withdrawn."""
    head = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "orders", "namespace": lab.namespace}}
    lab.management.apply(json.dumps(head | {"data": orders}))
    rule = {"apiGroups": [""], "resources": ["configmaps"], "verbs": ["get"]}
    rbac = {"apiVersion": "rbac.authorization.k8s.io/v1", "metadata": head["metadata"]}
    lab.management.apply(json.dumps(rbac | {"kind": "Role", "rules": [rule]}))
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "orders"}
    account = {"kind": "ServiceAccount", "name": "capi-rollout-hook", "namespace": lab.namespace}
    lab.management.apply(json.dumps(rbac | {"kind": "RoleBinding", "roleRef": role, "subjects": [account]}))


def calls(lab: Lab, run: Run) -> list[Object]:
    """Return what each hook pod of the run was told, oldest first."""
    found = [json.loads(each) for each in re.findall(r"^told: (.*)$", lab.log(run), re.MULTILINE)]
    return sorted(found, key=lambda each: each["at"])
