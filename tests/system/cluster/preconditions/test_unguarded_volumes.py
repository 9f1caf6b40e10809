"""Volumes that appear after `install`, on a private API server.

A run replaces simulated machines. It has the installed settings, and reads the volumes with the installed account.
"""

from contextlib import closing
from pathlib import Path

import pytest

from guards.checks.credentials import make_secret_reader
from guards.kube.access import WORKFLOW_TEMPLATE_KIND
from guards.kube.api.client import Client
from guards.kube.api.connect import connect
from guards.kube.argo.applied import config_map_reader, read_installed_parameters
from guards.probes.context import ProbeTools
from guards.shared.naming import WORKFLOW_TEMPLATE
from tests.support.connect.volumes import NFS, paste, printed_lines, volume
from tests.support.plan.live import Live
from tests.system.cluster.test_connect import create, kubectl
from tests.system.cluster.test_install_steps import IMAGE, crd, serve
from tests.system.cluster.test_install_steps import lab as lab

pytestmark = pytest.mark.cluster("tools")

CONFIG = Path("rollout.yaml")


def bind(lab, *volumes):
    create(lab.workload, *volumes)
    names = [created["metadata"]["name"] for created in volumes]
    kubectl(lab.workload, "patch", "pv", *names, "--subresource=status", "-p", '{"status": {"phase": "Bound"}}')


def next_run(lab, seconds):
    machines = Live("w", workers={"w": 1})
    with closing(Client(connect(str(lab.management)))) as client:
        template = client.get(WORKFLOW_TEMPLATE_KIND, "argo", WORKFLOW_TEMPLATE)
        installed = read_installed_parameters(template, "default", "homelab", config_map_reader(client, "argo"))
        assert "localVolumes" in installed["preconditions"].split(",")
        machines.tools_of_a_new_pod = lambda: ProbeTools(make_secret_reader(client, "argo"))
        settings = {name: installed[name] for name in ("allVolumes", "volumes")}
        machines.run(seconds, preconditions="localVolumes", **settings)
    return machines


def test_nfs_is_one_question_and_a_later_system_holds_the_next_run_until_its_line_is_pasted(lab, monkeypatch):
    monkeypatch.setattr("guards.probes.workload_reads.WORKLOAD_READ_SECONDS", 120)  # the test machine may be busy
    serve(
        lab.management,
        *(crd("argoproj.io/v1alpha1", kind) for kind in ("Workflow", "WorkflowTemplate", "CronWorkflow")),
    )
    bind(lab, volume("a", **NFS), volume("b", storageClassName="media", **NFS), volume("c", "nfs.csi.k8s.io"))
    asked = lab.run("install", *IMAGE, "--yes")
    assert asked.exit_code == 3
    external, _check, _disposable = printed_lines(asked.output)
    paste(CONFIG, *external)
    answered = lab.run("install", "--yes")
    assert answered.exit_code == 0
    assert printed_lines(answered.output) == []

    bind(lab, volume("d", "driver.longhorn.io"), volume("e", "driver.longhorn.io"))
    held = next_run(lab, 300)
    assert held.removed == []
    (page,) = held.urgent
    lines = printed_lines(page.text)
    assert lines[0] == ("- {kind: longhorn, disks: wiped}", "storage")
    assert printed_lines(lab.run("doctor").output) == lines
    assert printed_lines(lab.run("plan").output) == lines

    paste(CONFIG, *lines[-1])  # the entry would wait for a Longhorn that does not run here
    assert lab.run("install", "--yes").exit_code == 0
    assert next_run(lab, 3600).removed == ["w-1"]
