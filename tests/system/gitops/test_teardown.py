"""With `protect: true` and pruning, a dropped Namespace removes no machine, and the documented removals still end."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from threading import Event

import pytest
import yaml

from ci.cluster import gitops
from tests.system.cluster.gate.support.judge import judging
from tests.system.cluster.gate.support.lab import CLUSTER, Lab
from tests.system.cluster.support.management import Management, Object, wait_for, whoami
from tests.system.gitops import provision
from tests.system.gitops.flux import Flux
from tests.system.gitops.installation import REPLICAS, Installation
from tests.system.gitops.repository import Repository

pytestmark = pytest.mark.gitops

KEPT = f"has machines of Cluster {CLUSTER}"


def placeholder(namespace: str, name: str) -> Object:
    """Return an object for a folder that would be empty otherwise, which neither tool would sync."""
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "namespace": namespace}}


def strict(lab: Lab) -> Object:
    """Cluster API does not run in a pod here, and shares the tests' user."""
    return {"enforce": True, "protect": "strict", "clusterApiUser": whoami(lab.management)}


def refusal(lab: Lab) -> str:
    """Return the API server's error for a dry run of the Namespace's deletion; empty if it is admitted."""
    return lab.management.run("kubectl", "delete", "namespace", lab.namespace, "--dry-run=server", check=False).stderr


def drop_namespace(repository: Repository) -> None:
    path = repository.overlay / "platform/platform.yaml"
    path.write_text(
        yaml.safe_dump_all(each for each in yaml.safe_load_all(path.read_text()) if each["kind"] != "Namespace")
    )


def drop_cluster(repository: Repository, namespace: str) -> None:
    """Remove the Cluster and its pools from git, and keep its entry in rollout.yaml."""
    (entry,) = repository.config["clusters"]
    for key in ("overlay", "controlPlane", "workers"):
        del entry[key]
    repository.shell(f"rm overlay/management/{CLUSTER}/*")
    (repository.overlay / CLUSTER / "left.yaml").write_text(json.dumps(placeholder(namespace, "left")))
    repository.export()


def remove_gate(repository: Repository) -> str:
    """Change to watch mode, and return what the export prints."""
    repository.config.update(enforce=False, protect=False)
    return repository.export()


def is_refused(repository: Repository) -> list[bool]:
    """Return whether `verify` and `plan --git` report the uncommitted change as a teardown."""
    commands = "verify .", "plan --git HEAD"
    return ['"teardown"' in repository.shell(f"capi-rollout {each} -o json || :") for each in commands]


@contextmanager
def removing_no_machine(lab: Lab) -> Iterator[None]:
    yield
    Event().wait(3)  # admission keeps a pruned binding in its cache for a moment
    lab.assert_held(10)
    assert (lab.seen.departures, len(lab.seen.machines)) == ([], sum(REPLICAS.values()))
    assert lab.management.get("namespaces", lab.namespace, "")["status"]["phase"] == "Active"


def delete_cluster(lab: Lab, repository: Repository) -> None:
    """Delete the Cluster with kubectl, after running the command in the rejection."""
    delete = "kubectl", "-n", lab.namespace, "delete", "cluster", CLUSTER, "--wait=false"
    repository.shell(lab.management.run(*delete, check=False).stderr.partition("To allow it: ")[2])
    lab.management.run(*delete)
    wait_for("the Cluster to be deleted", lambda: not lab.kubectl("get", "clusters,machines", "-o", "name"), 240, 2)
    wait_for("the empty Namespace to be admitted", lambda: not refusal(lab))


def wait_nothing_left(management: Management, namespace: str, repository: Repository, printed: str) -> None:
    def is_gone() -> bool:
        return not management.kubectl("get", "namespace", namespace, "--ignore-not-found")

    wait_for("the Namespace to be deleted", is_gone, 240, 2)
    repository.delete_leftovers(printed)
    assert provision.admission_objects(management, namespace) == []


def test_argo_cd_cannot_prune_the_namespace_but_can_uninstall_and_tear_down(site: Installation) -> None:
    lab, repository, argocd = site.lab, site.repository, site.argocd

    def protect() -> None:
        repository.config.update(strict(lab))
        site.publish()
        wait_for("the Namespace's policy", lambda: KEPT in refusal(lab))

    def push() -> str:
        revision = repository.commit()
        argocd.refresh()
        return revision

    protect()
    with removing_no_machine(lab):
        printed = remove_gate(repository)
        assert is_refused(repository) == [False, False]
        site.publish()
        repository.delete_leftovers(printed)
        assert provision.admission_objects(lab.management, lab.namespace) == []
    protect()

    one_retry = {"spec": {"syncPolicy": {"retry": {"limit": 1}}}}  # the default five take minutes
    lab.management.patch("applications", "platform", one_retry, gitops.NAMESPACE)
    with removing_no_machine(lab):
        drop_namespace(repository)
        assert is_refused(repository) == [True, True]
        push()
        wait_for("Argo CD to give up", lambda: argocd.operation("platform")["phase"] == "Failed", 120, 2)
        assert KEPT in json.dumps(argocd.operation("platform"))
    repository.shell("git checkout HEAD~1 -- overlay/management/platform")
    push()

    as_documented = {"spec": {"syncPolicy": {"automated": {"prune": False}}}}
    lab.management.patch("applications", CLUSTER, as_documented, gitops.NAMESPACE)
    drop_cluster(repository, lab.namespace)
    assert is_refused(repository) == [True, True]  # the Application is not in git, so both assume that it prunes
    revision = push()
    wait_for("Argo CD to see the commit", lambda: argocd.statuses()[CLUSTER]["sync"]["revision"] == revision)
    delete_cluster(lab, repository)

    printed = remove_gate(repository)
    drop_namespace(repository)
    assert is_refused(repository) == [False, False]
    push()
    wait_nothing_left(lab.management, lab.namespace, repository, printed)


def add_platform(flux: Flux, repository: Repository) -> None:
    """Let a pruning Kustomization own the Namespace. The EventBus beside it needs a CRD that may be missing."""
    path = repository.overlay / "platform/platform.yaml"
    namespace, _ = yaml.safe_load_all(path.read_text())
    path.write_text(yaml.safe_dump_all([namespace, placeholder(flux.namespace, "platform")]))
    model = flux.management.get("kustomizations", "capi-rollout-template", flux.namespace)
    head = {"name": "platform", "namespace": flux.namespace}
    spec = model["spec"] | {"path": "./overlay/management/platform"}
    flux.publish(repository.path)
    flux.management.apply(
        json.dumps({key: model[key] for key in ("apiVersion", "kind")} | {"metadata": head, "spec": spec})
    )


def test_flux_cannot_prune_the_namespace_but_can_uninstall_and_tear_down(
    flux: Flux, programs: Path, tmp_path: Path
) -> None:
    management, namespace = flux.management, flux.namespace
    repository = Repository(tmp_path, programs, provision.config(namespace, management.image))
    repository.config["events"] = {"enabled": False}
    repository.shell("git init --quiet")
    repository.export()
    provision.install_with_flux(flux, tmp_path / "rollout.yaml")

    def push(*names: str) -> None:
        repository.commit()
        flux.publish(tmp_path)
        for name in names:
            flux.reconcile(name)

    add_platform(flux, repository)
    push("platform")
    provision.wait_ready(management, namespace)
    with judging(management.api, namespace, CLUSTER) as judge:
        lab = Lab(management, namespace, tmp_path / "rollout.yaml", {}, judge)

        def protect() -> None:
            repository.config.update(strict(lab))
            repository.export()
            push("capi-rollout")
            wait_for("the Namespace's policy", lambda: KEPT in refusal(lab))

        protect()
        with removing_no_machine(lab):
            printed = remove_gate(repository)
            push("capi-rollout")
            repository.delete_leftovers(printed)
            assert provision.admission_objects(management, namespace) == []
        protect()

        with removing_no_machine(lab):
            drop_namespace(repository)
            assert is_refused(repository) == [True, True]
            push()
            flux.request("platform")
            wait_for("the rejected prune", lambda: KEPT in flux.message("platform"))
        repository.shell("git checkout HEAD~1 -- overlay/management/platform")
        push("platform")

        drop_cluster(repository, namespace)
        push(CLUSTER)  # the documented Kustomization does not prune
        delete_cluster(lab, repository)

    printed = remove_gate(repository)
    drop_namespace(repository)
    assert is_refused(repository) == [False, False]
    push()
    wait_nothing_left(management, namespace, repository, printed)
