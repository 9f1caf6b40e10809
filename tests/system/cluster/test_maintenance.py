"""Execute the commands that begin and end a host's maintenance, from the manual and from a run's messages."""

import json
import os
import re
import subprocess
from pathlib import Path

import pytest

from ci.cluster.settings import BIN
from guards.shared.naming import PAUSED_ANNOTATION, SKIP_REMEDIATION
from guards.simulator import faults
from tests.support.rollouts.lab import Lab
from tests.system.cluster.support.crds import schemaless
from tests.system.cluster.support.private_api import private_api

pytestmark = pytest.mark.cluster("tools")

MANUAL = Path(__file__).parents[3] / "docs/other-changes.md"


@pytest.fixture(scope="module")
def shell(tmp_path_factory):
    with private_api(tmp_path_factory.mktemp("api")) as kubeconfig:
        env = os.environ | {"KUBECONFIG": str(kubeconfig), "PATH": f"{BIN}{os.pathsep}{os.environ['PATH']}"}

        def execute(command, body=None):
            return subprocess.check_output(["sh", "-ec", command], input=json.dumps(body), env=env, text=True)

        execute("kubectl create -f -", schemaless("cluster.x-k8s.io", "Namespaced", ("v1beta2",), "Machine"))
        execute("kubectl wait --for condition=Established crd --all")
        yield execute


def put_machine(shell, name, marks):
    metadata = {"name": name, "annotations": dict.fromkeys(marks, "")}
    machine = {"apiVersion": "cluster.x-k8s.io/v1beta2", "kind": "Machine", "metadata": metadata}
    shell("kubectl replace --force -f -", machine)


def marks_of(shell, name):
    return set(
        json.loads(shell(f"kubectl get machines.cluster.x-k8s.io {name} -o json"))["metadata"].get("annotations", ())
    )


@pytest.mark.parametrize("marks", [[], [PAUSED_ANNOTATION]])
def test_procedure_of_the_manual(shell, marks):
    section = MANUAL.read_text().partition("## Take a host out for maintenance")[2].partition("\n## ")[0]
    begin, end = re.findall(r"^ *(kubectl -n .*)", section, re.MULTILINE)
    name = "homelab-workers-x7k2p"
    put_machine(shell, name, marks)
    shell(begin)
    assert SKIP_REMEDIATION in marks_of(shell, name)
    shell(end)
    assert marks_of(shell, name) == set()


@pytest.mark.parametrize("marks", [[SKIP_REMEDIATION], [PAUSED_ANNOTATION], [SKIP_REMEDIATION, PAUSED_ANNOTATION]])
def test_printed_command_removes_every_mark(shell, marks):
    lab = Lab("w")
    lab.break_node("w-1")
    for annotation in marks:
        faults.annotate_machine(lab, "w-1", annotation)
    put_machine(shell, "w-1", marks)
    shell(
        re.search(
            r"kubectl -n \S+ annotate machines.cluster.x-k8s.io w-1( cluster\S+-)+", lab.run(repair="true").sentence
        )[0]
    )
    assert marks_of(shell, "w-1") == set()
