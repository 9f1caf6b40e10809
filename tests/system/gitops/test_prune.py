"""While the gate holds a rollout, commits that drop a host and the gate's folder cost no machine.

The hosts are BareMetalHosts without a controller, which name the lab's infrastructure machines as their consumers.
"""

import json
import secrets
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from ci.cluster import gitops, network
from tests.support.export.examples import PATCH_HEALTH_CHECKS
from tests.system.cluster.gate.support.judge import judging
from tests.system.cluster.gate.support.lab import CLUSTER, WEB, Lab
from tests.system.cluster.gate.support.verdict import condition
from tests.system.cluster.support.crds import schemaless
from tests.system.cluster.support.management import Management, Object, wait_for, whoami
from tests.system.gitops import provision
from tests.system.gitops.argocd import ArgoCd, application
from tests.system.gitops.flux import Flux
from tests.system.gitops.installation import REPLICAS
from tests.system.gitops.repository import Repository
from tests.system.gitops.test_teardown import placeholder, removing_no_machine
from workflows.gitops.appliers.pruning import CASCADE_FINALIZER
from workflows.manifests.admission import objects
from workflows.manifests.admission.deletion import ALLOW_DELETION_ANNOTATION

pytestmark = pytest.mark.gitops

GATE, HOSTS = "capi-rollout", "hosts"
HOST_CRD = schemaless("metal3.io", "Namespaced", ("v1alpha1",), "BareMetalHost")
IN_USE = "BareMetalHost used is the host of Machine"


@dataclass(frozen=True)
class Tool:
    """Argo CD or Flux. Each function takes the name of a folder, which is also that of its applier."""

    push: Callable[[str], object]  # commit, and ask for a sync
    report: Callable[[str], str]
    add: Callable[[str], object]
    delete: Callable[[str], object]  # the applier, with its objects


def new_repository(management: Management, namespace: str, programs: Path, folder: Path) -> Repository:
    settings = {"events": {"enabled": False}, "protect": "strict", "clusterApiUser": whoami(management)}
    repository = Repository(folder, programs, provision.config(namespace, management.image) | settings)
    repository.shell("git init --quiet")
    repository.export()
    return repository


def serve_hosts(management: Management, namespace: str, stack: ExitStack) -> None:
    crd = f"crd/{HOST_CRD['metadata']['name']}"

    def remove() -> None:
        owners = management.kubectl("get", "baremetalhosts", "-A", "-o", "jsonpath={.items[*].metadata.namespace}")
        if set(owners.split()) - {namespace}:  # another test needs it
            return
        uid = management.kubectl("get", crd, "-o", "jsonpath={.metadata.uid}")
        management.kubectl("annotate", crd, f"{ALLOW_DELETION_ANNOTATION}={uid}")
        management.kubectl("delete", crd)

    management.apply(json.dumps(HOST_CRD))
    stack.callback(remove)
    management.kubectl("wait", "--for=condition=Established", crd)


def replace_folder(repository: Repository, name: str, manifests: list[Object]) -> None:
    repository.shell(f"rm -rf overlay/management/{name}; mkdir overlay/management/{name}")
    (repository.overlay / name / "objects.yaml").write_text(yaml.safe_dump_all(manifests))
    (repository.overlay / name / "kustomization.yaml").write_text("resources: [objects.yaml]\n")


def host(namespace: str, name: str, **spec: object) -> Object:
    head = {"name": name, "namespace": namespace}
    return {
        "apiVersion": "metal3.io/v1alpha1",
        "kind": "BareMetalHost",
        "metadata": head,
        "spec": {"online": True} | spec,
    }


def drop_a_host_and_the_gate(lab: Lab, repository: Repository, tool: Tool) -> None:
    management, namespace = lab.management, lab.namespace

    def names(kind: str) -> set[str]:
        return {each["metadata"]["name"] for each in management.list(kind, namespace)}

    def gate() -> list[str]:
        return [*provision.admission_objects(management, namespace), *names("rolloutpermits")]

    replace_folder(repository, HOSTS, [placeholder(namespace, HOSTS), host(namespace, "used"), host(namespace, "free")])
    tool.push(GATE)
    tool.add(HOSTS)
    wait_for("the hosts", lambda: names("baremetalhosts") == {"used", "free"}, 120, 1)
    consumer = management.get("machines", lab.machines(WEB)[0], namespace)["spec"]["infrastructureRef"]
    management.patch("baremetalhosts", "used", {"spec": {"consumerRef": consumer}}, namespace)
    installed = gate()
    assert len(installed) == 15, installed

    repository.config["clusters"][0]["workers"][0]["strategicPatches"] = [{"machine": {"nodeLabels": {"a": "b"}}}]
    repository.export()
    tool.push(CLUSTER)
    wait_for(
        "the workers to be outdated",
        lambda: sum(condition(each, "UpToDate") == "False" for each in lab.seen.machines) == REPLICAS[WEB],
        180,
    )

    with removing_no_machine(lab):
        replace_folder(repository, HOSTS, [placeholder(namespace, HOSTS)])
        tool.push(HOSTS)
        wait_for("the rejected prune", lambda: IN_USE in tool.report(HOSTS), 120, 1)
        wait_for("the free host to be pruned", lambda: names("baremetalhosts") == {"used"})

    with removing_no_machine(lab):
        assert names("roles")
        replace_folder(repository, GATE, [placeholder(namespace, "left")])
        tool.push(GATE)
        wait_for("the folder's Roles to be pruned", lambda: not names("roles"), 120, 1)
    assert gate() == installed

    repository.shell(f"git checkout HEAD~1 -- overlay/management/{GATE}")
    tool.push(GATE)
    wait_for("the Roles to return", lambda: names("roles"), 120, 1)
    with removing_no_machine(lab):
        tool.delete(GATE)
        wait_for("the Roles to go with their applier", lambda: not names("roles"), 120, 1)
    assert (gate(), names("baremetalhosts")) == (installed, {"used"})

    # Only the printed command ends the gate. The rollout that then starts shows what a prune would have cost.
    repository.config.update(enforce=False, protect=False)
    repository.delete_leftovers(repository.export())
    assert gate() == []
    lab.wake_controllers()
    wait_for("a worker to go", lambda: lab.seen.departures, 120, 1)


@pytest.fixture
def namespace(management: Management) -> Iterator[str]:
    name = f"prune-{secrets.token_hex(3)}"
    with ExitStack() as stack:
        stack.enter_context(network.inside())
        serve_hosts(management, name, stack)
        management.kubectl("create", "namespace", name)
        stack.callback(provision.uninstall, management, name, "workflows,clusters")
        stack.callback(ArgoCd(management).remove_all)
        stack.callback(lambda: print(*ArgoCd(management).evidence(), sep="\n"))
        yield name


def test_argo_cd_prunes_neither_a_host_in_use_nor_the_gate(
    management: Management, namespace: str, programs: Path, tmp_path: Path
) -> None:
    argocd, repository = ArgoCd(management), new_repository(management, namespace, programs, tmp_path)
    provision.add_own_files(repository.overlay, namespace, {CLUSTER: namespace})
    revision = repository.commit()
    repository.shell(PATCH_HEALTH_CHECKS)
    management.run("talos-lab", "secrets", "--cluster", CLUSTER, "--namespace", namespace)
    argocd.add(tmp_path, CLUSTER)
    argocd.sync(revision)
    provision.wait_ready(management, namespace)

    # Other tests share the RolloutPermit CRD, so this Application leaves it alone.
    crd = objects.build_crd()
    if not management.kubectl("get", "crd", crd["metadata"]["name"], "--ignore-not-found"):
        management.apply(json.dumps(crd))
    without_crd = {key: crd[key] for key in ("apiVersion", "kind")} | {"metadata": {"name": "any"}, "$patch": "delete"}
    gate = application(tmp_path, GATE)
    gate["spec"]["source"]["kustomize"] = {
        "patches": [{"target": {"kind": crd["kind"]}, "patch": json.dumps(without_crd)}]
    }
    management.apply(json.dumps(gate))
    wait_for("the gate", lambda: argocd.operation(GATE).get("phase") == "Succeeded", 180, 2)

    def push(_: str) -> None:
        repository.commit()
        argocd.refresh()

    def delete(name: str) -> None:
        management.patch("applications", name, {"metadata": {"finalizers": [CASCADE_FINALIZER]}}, gitops.NAMESPACE)
        management.kubectl("-n", gitops.NAMESPACE, "delete", "application", name, "--timeout=120s")

    tool = Tool(push, lambda name: json.dumps(argocd.operation(name)), lambda name: argocd.add(tmp_path, name), delete)
    with judging(management.api, namespace, CLUSTER) as judge:
        drop_a_host_and_the_gate(Lab(management, namespace, tmp_path / "rollout.yaml", {}, judge), repository, tool)


def test_flux_prunes_neither_a_host_in_use_nor_the_gate(flux: Flux, programs: Path, tmp_path: Path) -> None:
    management, namespace = flux.management, flux.namespace
    repository = new_repository(management, namespace, programs, tmp_path)
    provision.install_with_flux(flux, tmp_path / "rollout.yaml")
    provision.wait_ready(management, namespace)

    def push(name: str) -> None:
        repository.commit()
        flux.publish(tmp_path)
        flux.request(name)

    def add(name: str) -> None:
        model = management.get("kustomizations", "capi-rollout-template", namespace)
        head = {"name": name, "namespace": namespace}
        spec = model["spec"] | {"path": f"./overlay/management/{name}"}
        management.apply(
            json.dumps({key: model[key] for key in ("apiVersion", "kind")} | {"metadata": head, "spec": spec})
        )

    tool = Tool(
        push, flux.message, add, lambda name: management.kubectl("-n", namespace, "delete", "kustomization", name)
    )
    with ExitStack() as stack:
        serve_hosts(management, namespace, stack)
        judge = stack.enter_context(judging(management.api, namespace, CLUSTER))
        drop_a_host_and_the_gate(Lab(management, namespace, tmp_path / "rollout.yaml", {}, judge), repository, tool)
