"""Under Argo CD, the changelog's steps take an installation from watch mode by default to the gate."""

import json
import secrets
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from ci.cluster import gitops, network
from tests.support.export.examples import PATCH_HEALTH_CHECKS
from tests.support.site import SAFEGUARDS_OFF
from tests.system.cluster.gate.support.judge import judging
from tests.system.cluster.gate.support.lab import CLUSTER, CP, WEB, Lab
from tests.system.cluster.support.earlier_release import WITHOUT_SAFE_DEFAULTS, extracted
from tests.system.cluster.support.interrupted import run_names, triggered_run
from tests.system.cluster.support.lacks import OPT_OUTS, provide_talosctl
from tests.system.cluster.support.management import Management, Object, wait_for
from tests.system.cluster.support.stand_in import stand_in
from tests.system.cluster.support.trigger import pass_of_the_backstop
from tests.system.gitops import provision
from tests.system.gitops.argocd import ArgoCd, application
from tests.system.gitops.installation import REPLICAS
from tests.system.gitops.repository import Repository

pytestmark = pytest.mark.gitops

GATE_FOLDERS = "argo-workflows", "capi-rollout"


def commit_applications(repository: Repository, *folders: str) -> None:
    applications = [application(repository.path, folder) for folder in folders]
    (repository.path / f"application-{folders[0]}.yaml").write_text(yaml.safe_dump_all(applications))


@pytest.fixture
def earlier(management: Management, tmp_path: Path) -> Iterator[Repository]:
    """Yield a repository of the earlier release. As its manual had it, the gate's Applications are not in git."""
    for name in ("release", "repository"):
        (tmp_path / name).mkdir()
    release, namespace = extracted(tmp_path / "release", WITHOUT_SAFE_DEFAULTS), f"upgrade-{secrets.token_hex(3)}"
    config = provision.config(namespace, release.step_image())
    for key in (*SAFEGUARDS_OFF, "preconditions", "controlPlaneProvider"):
        del config[key]
    repository, argocd = Repository(tmp_path / "repository", release.programs(), config), ArgoCd(management)
    with ExitStack() as stack:
        stack.enter_context(network.inside())
        stack.callback(
            provision.uninstall, management, namespace, "sensors,eventsources,cronworkflows,workflows,clusters"
        )
        stack.callback(argocd.remove_all)
        stack.callback(lambda: print(*argocd.evidence(), sep="\n"))
        commit_applications(repository, CLUSTER)
        provision.install(management, repository, namespace, GATE_FOLDERS)
        management.patch("configmaps", "argocd-cm", {"data": None}, gitops.NAMESPACE)  # watch mode can do without
        yield repository


def doctor(repository: Repository) -> dict[str, Object]:
    return {row["check"]: row for row in json.loads(repository.shell("capi-rollout doctor -o json || :"))["checks"]}


def test_upgrade_replaces_nothing_and_a_combined_commit_then_finishes(
    management: Management, earlier: Repository, programs: Path, tmp_path: Path
) -> None:
    repository, argocd = replace(earlier, programs=programs), ArgoCd(management)
    namespace, site = repository.config["argo"]["namespace"], repository.path / "rollout.yaml"
    repository.config["image"]["tag"] = management.image.rpartition(":")[2]
    repository.config["preconditions"] = OPT_OUTS
    site.write_text(json.dumps(repository.config, indent=2))
    machines = {machine["metadata"]["uid"] for machine in management.list("machines", namespace)}

    with ExitStack() as stack:
        workload, server = stack.enter_context(stand_in(management, namespace, tmp_path / "workload"))
        notes = repository.shell("capi-rollout export --image 2>&1")
        assert "argocd-cm-health.yaml" in notes
        assert "capi-rollout connect" in notes
        provide_talosctl(repository.path)
        repository.shell(f"capi-rollout install --no-apply --server {server} --workload-kubeconfig {workload} --yes")
        assert doctor(repository)["health-override"]["result"] == "bad"
        repository.shell(PATCH_HEALTH_CHECKS)
        assert '"gate"' in repository.shell("! capi-rollout verify . -o json")
        commit_applications(repository, *GATE_FOLDERS)
        repository.shell("capi-rollout verify .; capi-rollout plan --git HEAD")
        argocd.sync(repository.commit())

        lab = Lab(management, namespace, site, {}, stack.enter_context(judging(management.api, namespace, CLUSTER)))
        stack.callback(lambda: print(*lab.evidence(), sep="\n"))
        wait_for("the gate", lambda: doctor(repository)["admission-gate"]["result"] == "good", 60, 5)
        assert [name for name, row in doctor(repository).items() if row["result"] == "bad"] == []
        repository.shell("capi-rollout drill")

        runs = run_names(lab)
        print(pass_of_the_backstop(management, namespace))
        lab.assert_held()
        assert (run_names(lab), {machine["metadata"]["uid"] for machine in lab.seen.machines}) == (runs, machines)

        repository.config["defaults"]["version"] = "v1.35.1"
        repository.export()
        argocd.sync(repository.commit())
        lab.finish(triggered_run(lab))
        assert lab.seen.violations(order=(CP, WEB)) == []
        assert [machine["spec"]["version"] for machine in lab.seen.machines] == ["v1.35.1"] * sum(REPLICAS.values())
        argocd.wait_healthy()
