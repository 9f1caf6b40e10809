"""Helpers for test hooks that log their inputs, and fail or hang as directed by a ConfigMap."""

import json
import re
from pathlib import Path

from tests.system.cluster.gate.support.lab import Lab
from tests.system.cluster.support.management import Object, Run

PHASES = ("beforeRollout", "beforeMachine", "afterMachine", "afterRollout")
AWKWARD = """1.10 '''"\\ {{workflow.name}} $(HOME) $$"""
"""Text that is hard to quote, appended to the Machine's name in the result of the `beforeMachine` hook."""
LOGGED = "no usable disk, s3cret"
"""What the hook prints before it fails."""
_TOLD: dict[tuple[str, str], set[str]] = {}
FILE = Path(__file__).with_name("lab_hooks.py")


def hooks(*phases: str, retries: int = 0) -> Object:
    """Return the rollout.yaml settings that add one logging test hook to each of these phases, by default to all."""
    hook = {"name": "note", "python": f"{FILE}:note", "retries": retries}
    return {"hooks": {phase: [hook | {"with": {"phase": phase, "suffix": AWKWARD}}] for phase in phases or PHASES}}


def direct(lab: Lab, **orders: str) -> None:
    """Make the hooks of a phase `fail` or `hang`. A hanging hook continues once that setting is removed."""
    head = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "orders", "namespace": lab.namespace}}
    lab.management.apply(json.dumps(head | {"data": orders}))
    rule = {"apiGroups": [""], "resources": ["configmaps"], "verbs": ["get"]}
    rbac = {"apiVersion": "rbac.authorization.k8s.io/v1", "metadata": head["metadata"]}
    lab.management.apply(json.dumps(rbac | {"kind": "Role", "rules": [rule]}))
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "orders"}
    account = {"kind": "ServiceAccount", "name": "capi-rollout-hook", "namespace": lab.namespace}
    lab.management.apply(json.dumps(rbac | {"kind": "RoleBinding", "roleRef": role, "subjects": [account]}))


def calls(lab: Lab, run: Run) -> list[Object]:
    """Return the inputs of each hook pod of the run, oldest first, including pods deleted since an earlier call."""
    lines = _TOLD.setdefault((lab.namespace, run.name), set())
    lines.update(re.findall(r"^told: (.*)$", lab.log(run), re.MULTILINE))
    return sorted(map(json.loads, lines), key=lambda each: each["at"])
