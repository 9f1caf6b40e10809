"""From a release on loopback, the README's commands lead from an empty folder to a gated cluster, and back.

`install` is limited to one Cluster, because other tests share the management cluster, and it reaches that Cluster's
stand-in by flags. The controllers here have no Deployments, so test_install_steps.py covers the sync period.
"""

import json
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from ci.cluster import images, network, pods
from ci.cluster.settings import pins
from tests.support import registry
from tests.support.release import Shell, new_shell, released
from tests.system.cluster.gate.judge import judging
from tests.system.cluster.gate.lab import CLUSTER, CP, WEB, Lab
from tests.system.cluster.gate.layout import Layout
from tests.system.cluster.gate.provision import without_installation
from tests.system.cluster.management import ROOT, Management, Run, played_well
from tests.system.cluster.stand_in import stand_in
from workflows.init.image import parse
from workflows.manifests.admission import objects
from workflows.site import load

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.timeout(2400)]

README = (ROOT / "README.md").read_text(encoding="utf-8")
(COMMANDS,) = re.findall(r"```sh\n(pipx install capi-rollout.*?)```", README, re.DOTALL)
PIPX, INSTALL, DRILL = (line.partition("#")[0].strip() for line in COMMANDS.splitlines())
OURS = "serviceaccounts,secrets,configmaps,roles,rolebindings,leases,workflows,workflowtemplates,rolloutpermits"
OURS += ",clusterroles,clusterrolebindings,validatingadmissionpolicies,validatingadmissionpolicybindings"


@dataclass(frozen=True)
class User:
    shell: Shell
    image: str


@pytest.fixture(scope="module")
def user(management: Management, tmp_path_factory: pytest.TempPathFactory) -> Iterator[User]:
    """Yield a user who has installed the CLI from the release's index. The Node can pull from its registry."""
    with network.outside():
        shell = new_shell(tmp_path_factory.mktemp("home"))
        with released(shell) as image:
            shell(PIPX)
    shell.variables["KUBECONFIG"] = str(management.kubeconfig)
    with registry.serving(shell.home, int(image.partition("/")[0].rpartition(":")[2])):
        yield User(shell, image)


@contextmanager
def another_installation(management: Management) -> Iterator[None]:
    """Keep a RolloutPermit, so that `uninstall` cannot delete the CRD just before another test needs it."""
    definition, head = objects.definition(), {"name": "capi-rollout-another", "namespace": "kube-public"}
    management.apply(json.dumps(definition))
    management.kubectl("wait", "--for=condition=Established", f"crd/{definition['metadata']['name']}")
    version = f"{definition['spec']['group']}/{definition['spec']['versions'][0]['name']}"
    management.apply(json.dumps({"apiVersion": version, "kind": "RolloutPermit", "metadata": head}))
    yield
    management.kubectl("-n", head["namespace"], "delete", "rolloutpermit", head["name"])  # fails if it is gone


def provide_talosctl(config: Path) -> None:
    """Give the local talosctl image the published name that the config file uses."""
    if image := load(config).preconditions.talosctl:
        pods.import_images([images.talosctl_archive()])
        local = f"{images.TALOSCTL}:{pins()['TALOSCTL_VERSION']}"
        subprocess.run([*pods.CTR, "images", "tag", "--force", local, image.reference], check=True)


def inventory(management: Management, namespace: str, workload: Path) -> set[str]:
    listed = management.kubectl("get", OURS, "-n", namespace, "-o", "name").split()
    found = {each for each in listed if "capi-" in each and (namespace in each or not each.startswith(("clus", "val")))}
    kinds = "serviceaccounts,secrets,roles,rolebindings,clusterroles,clusterrolebindings"
    return found | {*management.kubectl(f"--kubeconfig={workload}", "get", kinds, "-A", "-o", "name").split()}


@pytest.mark.parametrize("provider", ["talos", pytest.param("kubeadm", marks=pytest.mark.deep)])
def test_three_commands_gate_a_cluster_whose_six_machines_then_roll_and_uninstall_leaves_nothing(
    management: Management, user: User, provider: str, tmp_path_factory: pytest.TempPathFactory
) -> None:
    def play() -> None:
        folder = tmp_path_factory.mktemp(provider)
        with (
            without_installation(management, {CP: 3, WEB: 3}, Layout(provider)) as namespace,
            stand_in(management, namespace, folder / "workload") as (workload, server),
            judging(management.api, namespace, CLUSTER) as judge,
        ):
            (gitops := folder / "gitops").mkdir()
            before = inventory(management, namespace, workload)
            route = f"--workload-kubeconfig {workload} --yes"
            user.shell(f"{INSTALL} --cluster {namespace}/{CLUSTER} -n {namespace} --server {server} {route}", gitops)
            assert yaml.safe_load((gitops / "rollout.yaml").read_text())["image"] == parse(user.image).model_dump()
            provide_talosctl(gitops / "rollout.yaml")
            user.shell(DRILL, gitops)

            lab = Lab(management, namespace, gitops / "rollout.yaml", {}, judge, provider)
            lab.commit(1, CP, WEB)
            lab.assert_held()
            assert "outdated" in user.shell(f"capi-rollout uninstall {route}", gitops, code=3).stderr
            roll(user, lab)

            user.shell(f"capi-rollout uninstall {route}", gitops)
            assert inventory(management, namespace, workload) == before

    with another_installation(management):
        played_well(play)


def roll(user: User, lab: Lab) -> None:
    folder, log = lab.site.parent, lab.site.parent.parent / "watch.log"
    name = user.shell("capi-rollout submit -o name", folder).stdout.strip().split("/")[-1]
    with log.open("w") as file:
        pipes = {"stdout": file, "stderr": subprocess.STDOUT}
        watch = subprocess.Popen(["capi-rollout", "watch"], cwd=folder, env=user.shell.variables, **pipes)
    try:
        lab.finish(Run(lab.management, name, lab.namespace))
        assert watch.wait(120) == 0
    finally:
        watch.kill()
        watch.wait()
        print(f"$ capi-rollout watch\n{log.read_text()}")
    assert (lab.available(CP, 1), lab.available(WEB, 1), len(lab.seen.departures)) == (3, 3, 6)
    report = user.shell("capi-rollout report", folder).stdout
    assert all(machine in report for pool in (CP, WEB) for machine in lab.machines(pool))
    templates = lab.management.get("workflowtemplates", "capi-rollout-orchestrator", lab.namespace)["spec"]["templates"]
    assert {each["script"]["image"] for each in templates if "script" in each} == {user.image}
