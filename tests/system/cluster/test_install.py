"""From a release on loopback, the manual's commands lead from an empty folder to a gated cluster, and back.

It runs the kubectl path of docs/install.md, except for Docker, the private registry's Secret and `talosctl config new`.
The cluster has no storage to declare. `install` is limited to one Cluster, because other tests share the management
cluster. The controllers here have no Deployments, so test_install_steps.py covers the sync period.
"""

import json
import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from threading import Event, Thread

import pytest
import yaml

from ci.cluster import network
from ci.image import debian
from tests.support import registry
from tests.support.export.examples import blocks, commands
from tests.support.release import Shell, new_shell, released
from tests.system.cluster.gate.support.event_bus import connect_trigger, private_bus, start_argo_events
from tests.system.cluster.gate.support.judge import judging
from tests.system.cluster.gate.support.lab import CLUSTER, CP, WEB, Lab
from tests.system.cluster.gate.support.layout import KUBEADM
from tests.system.cluster.gate.support.provision import without_installation
from tests.system.cluster.support.credentials import talosconfig
from tests.system.cluster.support.homelab import Host, homelab, hosts_of_machines, reboot_log, servers
from tests.system.cluster.support.interrupted import (
    assert_commit_stays_stopped,
    assert_stays_stopped,
    commit_and_trigger,
    finish_only_that_machine,
    revert_a_bad_release,
    stop_a_rollout,
    submit,
    submit_and_cut_power,
    triggered_run,
)
from tests.system.cluster.support.lacks import OPT_OUTS, provide_talosctl
from tests.system.cluster.support.management import Management, Run, played_well, wait_for
from tests.system.cluster.support.stand_in import stand_in
from workflows.init.image import parse_image_reference
from workflows.manifests.admission import objects
from workflows.site import load

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.timeout(4500)]  # the other scenarios slow it down

VARIABLES, PIPX, FIND_PLATFORMS, _BUILD_IMAGE = commands("1. Build the CLI and the image")
(INSTALL,) = commands("2. Install")
(REBOOT_FREED,) = blocks("hosts.md", "Hosts without a BMC", "yaml")
_ISSUE_CREDENTIAL, *STORE_CREDENTIAL = commands("The credential", "hosts.md")
INSTALL_AGAIN, *COMMIT = commands("4. Apply and commit")
(DRILL,) = commands("5. Run a drill")
DOCTOR, *DELETE_EXTRA_MACHINE, SUBMIT_PENDING = filter(None, commands("A pending rollout", "a-pending-rollout.md"))
OURS = "serviceaccounts,secrets,configmaps,roles,rolebindings,leases,workflows,workflowtemplates,rolloutpermits"
OURS += ",clusterroles,clusterrolebindings,validatingadmissionpolicies,validatingadmissionpolicybindings"
WORKERS = (WEB, "worker-2", "worker-3", "worker-4")
HANDWRITTEN = """\
image: {image}
clusters:
  - {{name: {cluster}, namespace: {namespace}}}

argo: {{namespace: {namespace}}}  # other tests use the namespace argo
preconditions: {{images: false, nodeTest: false}}  # the lab reaches no registry, and its Nodes run no pods
hosts: {{rebootFreed: true}}  # its hosts have no BMC
"""


@dataclass(frozen=True)
class User:
    shell: Shell
    image: str


@pytest.fixture(scope="session", autouse=True)
def newcomer(tmp_path_factory: pytest.TempPathFactory) -> User:
    """Return a user who has installed the CLI from the release's index.

    As an autouse fixture it runs before `management`, and so before the other scenarios take the CPU.
    """
    with network.outside():
        shell = new_shell(tmp_path_factory.mktemp("home"))
        with released(shell) as image:
            shell(PIPX.replace(" .", " capi-rollout"))
    shell("mkdir offline")
    shell("capi-rollout init --cluster homelab --machines v1alpha3/MetalMachine", "offline")
    assert load(shell.home / "offline/rollout.yaml").image.reference == image, "a release knows its own image"
    return User(shell, image)


@pytest.fixture(scope="module")
def user(newcomer: User, management: Management) -> Iterator[User]:
    """Yield that user with a kubeconfig. The Node can pull from the release's registry."""
    newcomer.shell.variables["KUBECONFIG"] = str(management.kubeconfig)
    with registry.serving(newcomer.shell.home, int(newcomer.image.partition("/")[0].rpartition(":")[2])):
        yield newcomer


@contextmanager
def another_installation(management: Management) -> Iterator[None]:
    """Keep a RolloutPermit, so that `uninstall` cannot delete the CRD just before another test needs it."""
    definition, head = objects.build_crd(), {"name": f"capi-rollout-another-{os.getpid()}", "namespace": "kube-public"}
    management.apply(json.dumps(definition))
    management.kubectl("wait", "--for=condition=Established", f"crd/{definition['metadata']['name']}")
    version = f"{definition['spec']['group']}/{definition['spec']['versions'][0]['name']}"
    management.apply(json.dumps({"apiVersion": version, "kind": "RolloutPermit", "metadata": head}))
    yield
    management.kubectl("-n", head["namespace"], "delete", "rolloutpermit", head["name"])  # fails if it is gone


def inventory(management: Management, namespace: str, workload: Path) -> set[str]:
    listed = management.kubectl("get", OURS, "-n", namespace, "-o", "name").split()
    found = {each for each in listed if "capi-" in each and (namespace in each or not each.startswith(("clus", "val")))}
    kinds = "serviceaccounts,secrets,roles,rolebindings,clusterroles,clusterrolebindings"
    return found | {*management.kubectl(f"--kubeconfig={workload}", "get", kinds, "-A", "-o", "name").split()}


@pytest.mark.parametrize(
    "is_long", [pytest.param(False, id="five_machines"), pytest.param(True, id="power_cut", marks=pytest.mark.deep)]
)
def test_after_a_bad_release_and_a_stop_one_commit_replaces_every_machine_without_a_bmc(
    management: Management, user: User, tmp_path_factory: pytest.TempPathFactory, is_long: bool
) -> None:
    """The long variant has seven machines, tests the stop in more states, and adds a power cut."""
    workers = WORKERS if is_long else WORKERS[:2]
    pools = {CP: 3} | dict.fromkeys(workers, 1)

    def play() -> None:
        folder = tmp_path_factory.mktemp("homelab")
        with ExitStack() as stack:
            namespace, workload = stack.enter_context(homelab(management, pools, folder / "workload"))
            bus_namespace = stack.enter_context(another_namespace(management, f"{namespace}-events"))
            nats = stack.enter_context(private_bus(management, bus_namespace, folder))
            judge = stack.enter_context(judging(management.api, namespace, CLUSTER))
            (gitops := folder / "gitops").mkdir()
            lab = Lab(management, namespace, gitops / "rollout.yaml", {}, judge, nudges=False)
            stack.callback(lambda: print(*lab.evidence(), sep="\n"))
            before, hosts = inventory(management, namespace, workload), hosts_of_machines(lab)

            wait_until_at_rest(user, lab)
            notes = install(user, lab, "--yes")
            assert "rebootFreed" in notes
            assert "pending" not in notes
            go_unattended(user, lab, bus_namespace)
            connect_trigger(management, bus_namespace, nats)
            lab.finish(triggered_run(lab))
            user.shell(DRILL, gitops)

            hosts |= revert_a_bad_release(user.shell, lab)

            lab.commit(1, WEB)  # only a change to the control plane starts a run
            lab.assert_held(5)
            assert "outdated" in user.shell("capi-rollout uninstall --yes", gitops, code=3).stderr

            stop_a_rollout(user.shell, lab)
            if is_long:
                assert_stays_stopped(lab, bus_namespace)
            finish_only_that_machine(user.shell, lab)
            assert_stays_stopped(lab, bus_namespace)  # now only the stop holds the next machine
            assert "stopped" in user.shell("capi-rollout status", gitops).stdout
            hosts |= hosts_of_machines(lab)

            if is_long:
                assert_commit_stays_stopped(lab, 2, CP)
            assert_commit_stays_stopped(lab, 0, WEB, CP)
            start = submit_and_cut_power if is_long else submit
            lab.finish(start(user.shell, lab))
            assert lab.available(CP, 0) == 3
            hosts |= hosts_of_machines(lab)

            with periodic_resync(lab, *workers):
                follow(user, lab, commit_and_trigger(lab, 3, *workers, CP))
            assert_replaced_one_by_one(lab, hosts, pools, 3)

            user.shell("capi-rollout uninstall --yes", gitops)
            assert inventory(management, namespace, workload) == before | {"secret/capi-rollout-talos"}
            assert management.list("sensors", bus_namespace) == []

    start_argo_events(management)
    with another_installation(management):
        played_well(play)


@pytest.mark.deep
def test_with_a_handwritten_file_one_commit_replaces_every_slow_machine_in_turn(
    management: Management, user: User, tmp_path: Path
) -> None:
    pools = {CP: 3, WEB: 2}
    start_argo_events(management)
    with (
        another_installation(management),
        homelab(management, pools, tmp_path / "workload") as (namespace, _),
        private_bus(management, namespace, tmp_path) as nats,
        judging(management.api, namespace, CLUSTER) as judge,
        ExitStack() as stack,
    ):
        (gitops := tmp_path / "gitops").mkdir()
        lab = Lab(management, namespace, gitops / "rollout.yaml", {}, judge, nudges=False)
        stack.callback(lambda: print(*lab.evidence(), sep="\n"))
        hosts, image = hosts_of_machines(lab), parse_image_reference(user.image).model_dump_json()
        Event().wait(60)  # the delay also applies to existing Nodes that are younger
        lab.annotate("clusters", CLUSTER, "lab.talos/node-ready", "60s")

        lab.site.write_text(HANDWRITTEN.format(image=image, cluster=CLUSTER, namespace=namespace))
        user.shell.variables.update(NS=namespace, CLUSTER=CLUSTER)
        store_talos_credential(user, lab)
        user.shell("capi-rollout install --yes", gitops)
        provide_talosctl(gitops)
        user.shell(
            "for each in argo-workflows capi-rollout; do kubectl apply -k overlay/management/$each; done", gitops
        )
        connect_trigger(management, namespace, nats)
        lab.finish(triggered_run(lab))

        with periodic_resync(lab, WEB):
            follow(user, lab, commit_and_trigger(lab, 1, WEB, CP))
        assert_replaced_one_by_one(lab, hosts, pools, 1)
        removals = [departure.at for departure in lab.seen.departures]
        assert min(later - earlier for earlier, later in pairwise(removals)) > 60
        user.shell("capi-rollout uninstall --yes", gitops)


@pytest.mark.deep
def test_three_commands_gate_a_kubeadm_cluster_whose_six_machines_then_roll_and_uninstall_leaves_nothing(
    management: Management, user: User, tmp_path: Path
) -> None:
    with (
        another_installation(management),
        without_installation(management, {CP: 3, WEB: 3}, KUBEADM) as namespace,
        stand_in(management, namespace, tmp_path / "workload") as (workload, server),
        judging(management.api, namespace, CLUSTER) as judge,
    ):
        (gitops := tmp_path / "gitops").mkdir()
        lab = Lab(management, namespace, gitops / "rollout.yaml", {}, judge, "kubeadm")
        before = inventory(management, namespace, workload)
        route = f"--workload-kubeconfig {workload} --yes"
        wait_until_at_rest(user, lab)
        install(user, lab, f"--server {server} {route}")
        lab.site.write_text(lab.site.read_text() + yaml.safe_dump({"preconditions": OPT_OUTS}))
        user.shell(f"{INSTALL_AGAIN} --server {server} {route}", gitops)
        user.shell(DRILL, gitops)

        lab.commit(1, CP, WEB)
        lab.assert_held()
        assert "outdated" in user.shell(f"capi-rollout uninstall {route}", gitops, code=3).stderr
        follow(user, lab, submit(user.shell, lab))
        assert lab.available(CP, 1) == 3
        assert lab.available(WEB, 1) == 3
        assert len(lab.seen.departures) == 6

        user.shell(f"capi-rollout uninstall {route}", gitops)
        assert inventory(management, namespace, workload) == before


@pytest.mark.deep
def test_rollout_that_is_stalled_for_lack_of_a_spare_finishes_once_the_gate_comes_first(
    management: Management, user: User, tmp_path: Path
) -> None:
    pools = {CP: 3, WEB: 2}
    with (
        another_installation(management),
        homelab(management, pools, tmp_path / "workload") as (namespace, _),
        judging(management.api, namespace, CLUSTER) as judge,
        ExitStack() as stack,
    ):
        (gitops := tmp_path / "gitops").mkdir()
        lab = Lab(management, namespace, gitops / "rollout.yaml", {}, judge)
        stack.callback(lambda: print(*lab.evidence(), sep="\n"))
        hosts = hosts_of_machines(lab)
        set_strategies(lab, {"maxSurge": 1}, {"maxSurge": 1, "maxUnavailable": 0})
        lab.commit(1, WEB)
        wait_for("an extra worker", lambda: len(lab.machines(WEB)) == 3)
        lab.commit(1, CP)
        wait_for("an extra control-plane Machine", lambda: len(lab.machines(CP)) == 4)
        (extra,) = set(lab.machines(CP)) - set(hosts)

        notes = install(user, lab, "--yes")
        print(notes)
        assert (
            f"a rollout is pending (TalosControlPlane {CP}: 3 outdated; MachineDeployment {WEB}: 2 outdated)" in notes
        )
        assert notes.count("maxSurge: 0") == notes.count("The gate comes first") == 2
        go_unattended(user, lab)
        user.shell(DRILL, gitops)

        assert re.search(rf"✔ admission-gate +{namespace}/{CLUSTER}: live,", user.shell(DOCTOR, gitops).stdout)
        set_strategies(lab, {"maxSurge": 0}, {"maxSurge": 0, "maxUnavailable": 1})
        lab.assert_held()
        user.shell("\n".join(DELETE_EXTRA_MACHINE), gitops)
        follow(user, lab, start_as_printed(user, lab))

        assert [departure.machine for departure in lab.seen.departures[:1]] == [extra]
        assert sorted(departure.machine for departure in lab.seen.departures[1:]) == sorted(hosts)
        assert {pool: lab.available(pool, 1) for pool in pools} == pools
        assert set(hosts_of_machines(lab).values()) == set(hosts.values())
        assert lab.seen.violations(order=(CP, WEB), exempt=[extra]) == []


def set_strategies(lab: Lab, control_plane: dict[str, int], workers: dict[str, int]) -> None:
    lab.change(WEB, {"rollout": {"strategy": {"rollingUpdate": workers}}})
    lab.change(CP, {"rolloutStrategy": {"rollingUpdate": control_plane}})


def start_as_printed(user: User, lab: Lab) -> Run:
    """Submit with the page's command, except that `follow` does the watching."""
    name = user.shell(SUBMIT_PENDING.replace("--watch", "-o name"), lab.site.parent).stdout.strip().split("/")[-1]
    return Run(lab.management, name, lab.namespace)


def wait_until_at_rest(user: User, lab: Lab) -> None:
    """The machines have only just become Ready."""
    plan = f"capi-rollout plan --cluster {lab.namespace}/{CLUSTER} -n {lab.namespace} >&2 && echo passed || true"
    wait_for("the plan to pass", lambda: user.shell(plan, lab.site.parent).stdout, 60, 5)


def install(user: User, lab: Lab, flags: str) -> str:
    """Install for the first time, and return the messages."""
    values = {"NS": lab.namespace, "CLUSTER": CLUSTER, "IMAGE": user.image}
    assert re.findall(r"(\w+)=", VARIABLES) == list(values)
    user.shell.variables.update(values)
    platforms = user.shell(f'{FIND_PLATFORMS}\necho "$PLATFORMS"').stdout.strip()
    assert f"linux/{debian.HOST}" in platforms.split(",")

    folder = lab.site.parent
    user.shell("git init --quiet && git config user.name Test && git config user.email test@example.org", folder)
    done = user.shell(f"{INSTALL} --cluster {lab.namespace}/{CLUSTER} -n {lab.namespace} {flags}", folder)
    assert yaml.safe_load(lab.site.read_text())["image"] == parse_image_reference(user.image).model_dump()
    provide_talosctl(folder)
    return done.stderr


def store_talos_credential(user: User, lab: Lab) -> None:
    """Write the file that `talosctl config new` would, and store it."""
    credential = talosconfig(lab.management, CLUSTER, namespace=lab.namespace)
    (lab.site.parent / f"{lab.namespace}.{CLUSTER}").write_text(credential)
    user.shell("\n".join(STORE_CREDENTIAL).replace("-n argo ", f"-n {lab.namespace} "), lab.site.parent)


def go_unattended(user: User, lab: Lab, bus_namespace: str = "") -> None:
    """Add the settings that `install` leaves to the user, repeat it, and commit."""
    config = yaml.safe_load(lab.site.read_text())
    config["preconditions"] = OPT_OUTS
    config |= yaml.safe_load(REBOOT_FREED)
    if bus_namespace:
        config["events"] = {"enabled": True, "eventBus": {"name": "default", "namespace": bus_namespace}}
    lab.site.write_text(yaml.safe_dump(config))
    store_talos_credential(user, lab)
    user.shell(f"{INSTALL_AGAIN} --yes", lab.site.parent)
    user.shell("\n".join(COMMIT), lab.site.parent)
    assert user.shell("git status --porcelain", lab.site.parent).stdout == ""


@contextmanager
def another_namespace(management: Management, name: str) -> Iterator[str]:
    management.api.create("namespaces", {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}, "")
    try:
        yield name
    finally:
        management.kubectl("delete", "namespace", name, "--wait=false")


@contextmanager
def periodic_resync(lab: Lab, *pools: str) -> Iterator[None]:
    """Stand in for the sync period that `install` gives the core controller, which all tests share here.

    Like that resync, this ends the back-off of the MachineDeployments on a timer, and knows nothing of the run.
    """
    done = Event()

    def resync() -> None:
        count = 0
        while not done.wait(15):
            count += 1
            for pool in pools:
                lab.annotate("machinedeployments", pool, "test/resync", str(count))

    timer = Thread(target=resync)
    timer.start()
    try:
        yield
    finally:
        done.set()
        timer.join()


def follow(user: User, lab: Lab, run: Run) -> None:
    """Follow a run to its end with `watch`, and check `report`. Both only read."""
    folder, log = lab.site.parent, lab.site.parent.parent / "watch.log"
    with log.open("w") as file:
        pipes = {"stdout": file, "stderr": subprocess.STDOUT}
        watch = subprocess.Popen(["capi-rollout", "watch"], cwd=folder, env=user.shell.variables, **pipes)
    try:
        lab.finish(run)
        assert watch.wait(120) == 0
    finally:
        watch.kill()
        watch.wait()
        print(f"$ capi-rollout watch\n{log.read_text()}")
    report = user.shell("capi-rollout report", folder).stdout
    for machine in lab.seen.machines:
        assert machine["metadata"]["name"] in report
    templates = lab.management.get("workflowtemplates", "capi-rollout-orchestrator", lab.namespace)["spec"]["templates"]
    assert {step["script"]["image"] for step in templates if "script" in step} == {user.image}


def assert_replaced_one_by_one(lab: Lab, before: dict[str, Host], pools: dict[str, int], revision: int) -> None:
    assert lab.seen.violations(order=tuple(pools)) == []
    assert sorted(departure.machine for departure in lab.seen.departures) == sorted(before)
    assert {pool: lab.available(pool, revision) for pool in pools} == pools
    assert set(hosts_of_machines(lab).values()) == set(before.values())

    reboots = {}
    for server in servers(lab.management, lab.namespace):
        reboots[f"sidero://{server['metadata']['name']}"] = reboot_log(server)
    once_when_freed = {}
    for machine, host in before.items():
        once_when_freed.setdefault(host.provider_id, []).append({"mode": "FORCE", "bound": False, "machine": machine})
    assert reboots == once_when_freed
