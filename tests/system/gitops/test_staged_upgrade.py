"""examples/staged_upgrade.py as a user runs it: from a wheel, with git, Argo CD and the real controllers."""

import json
import re
import secrets
import shutil
import threading
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
import yaml

from ci.cluster import gitops, network
from ci.cluster.settings import ROOT, node_ip
from tests.system.cluster.gate.support.judge import judging
from tests.system.cluster.gate.support.lab import CP, ENDED, WEB, Lab
from tests.system.cluster.support.management import Management, Run, wait_for
from tests.system.gitops import git_server, provision
from tests.system.gitops.argocd import ArgoCd
from tests.system.gitops.repository import Repository

pytestmark = pytest.mark.gitops
NAMES = "staging", "production"


class SmokeTested(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()


@dataclass
class Pipeline:
    management: Management
    repository: Repository
    namespace: str
    url: str
    labs: list[Lab]

    def run(self) -> Run:
        """Export, commit and submit. After that only Argo CD is told to look at git, as a webhook would."""
        previous = self.repository.shell("git rev-parse HEAD")
        self.repository.export()
        revision, argocd = self.repository.commit(), ArgoCd(self.management)
        submit = f"argo submit -n {self.namespace} --from workflowtemplate/staged-upgrade -o name"
        submit += f" -p previous={previous}"
        run = Run(
            self.management, self.repository.shell(f"{submit} -p commit={revision} -p url={self.url}"), self.namespace
        )
        wait_for("the end of the Workflow", lambda: argocd.refresh() or run.phase in ENDED, 1000, 10)
        print(self.repository.shell(f"argo get --no-color -n {self.namespace} {run.name}"), self.labs[0].log(run))
        return run

    def tasks(self, run: Run) -> dict[str, str]:
        nodes = run.workflow()["status"]["nodes"].values()
        return {each["displayName"]: each["phase"] for each in nodes if "(" not in each["displayName"]}


@pytest.fixture(scope="module")
def pipeline(management: Management, programs, tmp_path_factory) -> Iterator[Pipeline]:
    namespace = f"staged-{secrets.token_hex(3)}"
    config = provision.config(namespace, management.image)
    config |= {"serviceAccounts": ["submitter", "guards"], "parameters": {"workersTimeout": "3m"}}
    config["clusters"] = [
        config["clusters"][0] | {"name": name, "namespace": f"{namespace}-{name}", "overlay": name, "trigger": False}
        for name in NAMES
    ]
    repository = Repository(tmp_path_factory.mktemp("repository"), programs, json.loads(json.dumps(config)))
    argocd = ArgoCd(management)
    with ExitStack() as stack:
        stack.enter_context(network.inside())
        stack.callback(provision.uninstall, management, namespace, "sensors,eventsources,workflows")
        for name in NAMES:
            stack.callback(provision.uninstall, management, f"{namespace}-{name}", "clusters")
        stack.callback(argocd.remove_all)
        stack.callback(
            lambda: print(*argocd.evidence(), management.kubectl("-n", namespace, "get", "workflows"), sep="\n")
        )
        provision.install(management, repository, namespace)

        git_server.import_image(tmp_path_factory.mktemp("image"))
        remote = stack.enter_context(git_server.serving(repository.path))
        (setup,) = re.findall(r"```sh\n(kubectl -n argocd .*?)```", (ROOT / "docs/python.md").read_text(), re.DOTALL)
        repository.shell(re.sub(r"\bargo\b", namespace, setup), REMOTE=remote)
        stack.callback(
            management.kubectl, "-n", gitops.NAMESPACE, "delete", "role/read-applications", "rolebinding/staged-upgrade"
        )
        shutil.copy(ROOT / "examples/staged_upgrade.py", repository.path)
        repository.shell(
            f"python staged_upgrade.py | sed 's,docker.io/alpine/git,{git_server.IMAGE},' | kubectl apply -f -"
        )

        server = stack.enter_context(HTTPServer((node_ip(), 0), SmokeTested))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        stack.callback(server.shutdown)
        yield Pipeline(management, repository, namespace, f"http://{node_ip()}:{server.server_port}", [])


@pytest.fixture
def labs(pipeline: Pipeline) -> Iterator[list[Lab]]:
    """Both clusters, each with a new watch that records its Machines."""
    with ExitStack() as stack:
        pipeline.labs = []
        for name in NAMES:
            place = f"{pipeline.namespace}-{name}"
            judge = stack.enter_context(judging(pipeline.management.api, place, name))
            pipeline.labs.append(Lab(pipeline.management, place, pipeline.repository.path / "rollout.yaml", {}, judge))
        yield pipeline.labs
        options = "-l workflows.argoproj.io/workflow -c main --tail 12 --prefix --max-log-requests 200"
        print(pipeline.repository.shell(f"kubectl -n {pipeline.namespace} logs {options}"))


def test_good_commit_rolls_staging_and_then_production(pipeline: Pipeline, labs: list[Lab]) -> None:
    staging, production = labs
    pipeline.repository.config["defaults"]["version"] = "v1.35.1"
    run = pipeline.run()
    assert (run.phase, pipeline.tasks(run)["revert"]) == ("Succeeded", "Omitted"), run.message
    for lab in labs:
        assert lab.seen.violations(order=(CP, WEB)) == []
        assert [each.authority for each in lab.seen.departures] == ["permit"] * 5
        assert [each["spec"]["version"] for each in lab.seen.machines] == ["v1.35.1"] * 5
    assert staging.seen.recovered_at < production.seen.grants[0].at
    assert len(pipeline.management.list("workflows", pipeline.namespace, "capi-rollout/cluster")) == 2


def test_unbootable_commit_costs_one_staging_machine_and_is_reverted(pipeline: Pipeline, labs: list[Lab]) -> None:
    staging, production = labs
    repository = pipeline.repository
    good, before = repository.shell("git rev-parse HEAD"), set(staging.machines(WEB))
    for cluster in repository.config["clusters"]:
        cluster["workers"][0]["strategicPatches"] = [{"machine": {"install": {"disk": "/dev/missing"}}}]
        # The lab's machines ignore their configuration, so the same commit tells talos-lab that they do not boot.
        born = {"metadata": {"annotations": {"lab.talos/born": '{"node": "broken"}'}}}
        patch = {"kind": "MachineDeployment", "metadata": {"name": WEB}, "spec": {"template": born}}
        file = repository.overlay / cluster["name"] / "kustomization.yaml"
        patches = [{"target": {"kind": "MachineDeployment"}, "patch": json.dumps(patch)}]
        file.write_text(yaml.safe_dump(yaml.safe_load(file.read_text()) | {"patches": patches}))
    run = pipeline.run()

    tasks = pipeline.tasks(run)
    assert (run.phase, tasks["staging"], tasks["roll-back"], tasks["production"]) == (
        "Failed",
        "Failed",
        "Succeeded",
        "Omitted",
    )
    assert repository.shell(f"git rev-list --count {good}..HEAD; git diff {good} HEAD") == "2"
    assert len(before - set(staging.machines(WEB))) == 1
    assert [each.authority for each in staging.seen.departures] == ["permit"] * 2  # that machine, and its bad successor
    assert (staging.seen.violations(), staging.seen.down) == ([], 0)
    assert (production.seen.grants, production.seen.departures) == ([], [])
