"""`connect` between two private API servers: what each account can do, a repeat, narrowing, GitOps and undoing."""

import base64
import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest
import yaml
from typer.testing import CliRunner

from ci.cluster.settings import BIN
from guards.checks.credentials import make_secret_reader
from guards.checks.session import WorkloadCluster
from guards.kube.access import CAPI_GROUP, LEASE, SECRET
from guards.kube.api.client import Client
from guards.kube.api.connect import connect
from guards.kube.errors import Forbidden
from guards.shared.drain import DRAIN_SECRET
from guards.shared.node_test import DAEMON_SET, NAMESPACE, RESOLVER_DAEMON_SET
from guards.shared.workload_access import KUBECONFIGS_SECRET
from guards.storage.local_volumes import read_local_volumes
from tests.support.connect.clusters import item, machine_and_node, registered
from tests.support.connect.sites import SCALE, check, config, hooks
from tests.support.site import without_safeguards
from tests.system.cluster.support.crds import schemaless
from tests.system.cluster.support.management import wait_for
from tests.system.cluster.support.private_api import issuing_tokens, private_api
from workflows.cli import app
from workflows.connect.accounts import READER_ACCOUNT, required_accounts
from workflows.connect.objects import ACCESS_LABEL
from workflows.doctor.access import review_cluster
from workflows.manifests.node_test import program
from workflows.site import load

pytestmark = pytest.mark.cluster("tools")

KEY, ROOK, HOOK = "default.homelab", "capi-rollout-storage-rook", "capi-rollout-hook-before-machine-drain"
NAMESPACES = ("default", "kube-system", "kube-node-lease", "shop", "rook-ceph")
EVERYTHING = {
    "storage": [{"kind": "rook", "disks": "wiped"}],
    "preconditions": {"localVolumes": True},
    "checks": [check("ConfigMap", "state", namespace="shop")],
    "hooks": hooks(SCALE),
}
A_HOOK = """
from kubernetes import client, config
config.load_kube_config()
print(client.AppsV1Api().patch_namespaced_deployment_scale("web", "shop", {"spec": {"replicas": 0}}).metadata.name)
"""


def kubectl(kubeconfig: Path, *words: str, given: str = "") -> str:
    command = [BIN / "kubectl", "--kubeconfig", kubeconfig, "--cache-dir", kubeconfig.parent / "cache", *words]
    done = subprocess.run(command, input=given, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


def create(kubeconfig: Path, *objects: dict[str, Any]) -> None:
    kubectl(kubeconfig, "create", "--validate=false", "-f", "-", given=yaml.safe_dump_all(objects))


@dataclass
class Lab:
    management: Path
    workload: Path
    client: Client
    site: Path
    printed: str = ""
    tokens: set[str] = field(default_factory=set)

    def connect(self, *words: str, **keys: Any) -> str:
        self.site.write_text(yaml.safe_dump(without_safeguards(config(**keys))))
        given = ["--debug", "connect", "--kubeconfig", str(self.management), "--site", str(self.site), *words]
        result = CliRunner().invoke(app, given, catch_exceptions=False)
        self.printed += result.output
        assert result.exit_code == 0, result.output
        self.tokens |= {yaml.safe_load(each)["users"][0]["user"]["token"] for each in self.stored().values()}
        return result.stdout

    def stored(self) -> dict[str, bytes]:
        found = self.client.list(SECRET, "argo", "", dict)
        return {each["metadata"]["name"]: base64.b64decode(each["data"][KEY]) for each in found}

    def kubeconfig(self, secret: str) -> Path:
        (path := self.site.with_name(secret)).write_bytes(self.stored()[secret])
        return path

    def objects(self) -> list[str]:
        kinds = "serviceaccounts,secrets,roles,rolebindings,clusterroles,clusterrolebindings"
        kinds += ",configmaps,services,networkpolicies,priorityclasses,daemonsets"
        return kubectl(self.workload, "get", kinds, "-A", "-l", ACCESS_LABEL, "-o", "name").split()

    def faults(self) -> list[str]:
        site = load(self.site)
        workload = WorkloadCluster("default", "homelab", make_secret_reader(self.client, "argo"))
        access = review_cluster(site, site.clusters[0], workload, lambda: workload.session(KUBECONFIGS_SECRET, 30))
        return [fault for each in access.account_reviews if (fault := each.unusable_reason or each.read_error)]

    def rights(self, secret: str, namespace: str) -> set[tuple[str, ...]]:
        """Return all that the API server lets an account do in a namespace, beyond what every user may."""
        asked = item("authorization.k8s.io/v1", "SelfSubjectRulesReview", "", spec={"namespace": namespace})
        path = "/apis/authorization.k8s.io/v1/selfsubjectrulesreviews"
        answer = kubectl(self.kubeconfig(secret), "create", "--raw", path, "-f", "-", given=json.dumps(asked))
        return {
            (verb, group, resource, name)
            for rule in json.loads(answer)["status"]["resourceRules"]
            for verb in rule["verbs"]
            for group in rule["apiGroups"]
            for resource in rule["resources"]
            for name in rule.get("resourceNames", [""])
            if not resource.startswith(("selfsubject", "clustertrustbundles"))
        }


@pytest.fixture
def lab(tmp_path: Path) -> Iterator[Lab]:
    with ExitStack() as stack:
        for name in ("management", "workload"):
            (tmp_path / name).mkdir()
        workload = stack.enter_context(private_api(tmp_path / "workload"))
        stack.enter_context(issuing_tokens(workload))
        management = stack.enter_context(private_api(tmp_path / "management"))
        crds = [schemaless(CAPI_GROUP, "Namespaced", ("v1beta2",), kind) for kind in ("Cluster", "Machine")]
        for each in crds:
            del each["spec"]["versions"][0]["subresources"]
        create(management, item("v1", "Namespace", "argo"), *crds)
        kubectl(management, "wait", "crd", "--all", "--for=condition=Established")
        create(management, *registered("homelab", connect(str(workload)).server_url, workload.read_bytes()))
        pod = {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [{"name": "web", "image": "web"}]}}
        web = item(
            "apps/v1", "Deployment", "shop/web", spec={"selector": {"matchLabels": {"app": "web"}}, "template": pod}
        )
        spaces = (item("v1", "Namespace", name) for name in ("shop", "rook-ceph"))
        create(workload, *spaces, web, machine_and_node("homelab", "homelab-x7k2p")[1])
        client = stack.enter_context(closing(Client(connect(str(management)))))
        yield Lab(management, workload, client, tmp_path / "rollout.yaml")


def test_accounts_have_exactly_their_rights_from_connect_through_narrowing_and_gitops_to_undo(lab: Lab) -> None:
    lab.connect("--yes", **EVERYTHING)
    site = load(lab.site)
    accounts = required_accounts(site, site.clusters[0])
    assert [each.name for each in accounts] == [READER_ACCOUNT, ROOK, HOOK, DRAIN_SECRET]
    for account, namespace in ((account, namespace) for account in accounts for namespace in NAMESPACES):
        assert lab.rights(account.kubeconfig_secret_name, namespace) == {
            (verb, grant.group, resource, name)
            for grant in account.grants
            if grant.namespace in ("", namespace)
            for verb in grant.verbs
            for resource in grant.resources
            for name in grant.names or [""]
        }
    assert {verb for namespace in NAMESPACES for verb, *_ in lab.rights(KUBECONFIGS_SECRET, namespace)} == {
        "get",
        "list",
    }
    with WorkloadCluster("default", "homelab", make_secret_reader(lab.client, "argo")).session(
        KUBECONFIGS_SECRET, 120
    ) as reader:
        assert (reader.list(LEASE, "kube-node-lease", "", dict), read_local_volumes(reader)) == ([], [])
        with pytest.raises(Forbidden):
            reader.get(SECRET, "kube-system", ROOK)
    variables = {"KUBECONFIG": str(lab.kubeconfig(HOOK))}
    assert subprocess.check_output([sys.executable, "-c", A_HOOK], env=variables, text=True) == "web\n"
    assert lab.connect(**EVERYTHING).endswith("nothing was changed\n")
    assert lab.faults() == []

    kubectl(lab.workload, "-n", "shop", "delete", "rolebinding", HOOK)
    wait_for("doctor to miss the rights", lambda: "may not get deployments/scale" in "".join(lab.faults()), 30, 0.5)

    old = lab.kubeconfig(ROOK)
    lab.connect()
    assert (list(lab.stored()), len(lab.objects())) == ([KUBECONFIGS_SECRET], 4)
    assert lab.rights(KUBECONFIGS_SECRET, "kube-node-lease") == {("list", "coordination.k8s.io", "leases", "")}
    with closing(Client(connect(str(old)))) as former, pytest.raises(Forbidden):
        former.list(LEASE, "kube-node-lease", "", dict)

    lab.connect("--undo")
    assert (lab.stored(), lab.objects()) == ({}, [])

    kubectl(lab.workload, "apply", "-f", "-", given=lab.connect("--print", **EVERYTHING))
    lab.connect("--store-only", **EVERYTHING)
    assert (sorted(lab.stored()), lab.faults()) == ([DRAIN_SECRET, HOOK, KUBECONFIGS_SECRET, ROOK], [])

    assert len(lab.tokens) == 8
    assert not [token for token in lab.tokens if token[-40:] in lab.printed]


def test_node_test_is_admitted_kept_current_and_removed(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    enabled = {"preconditions": {"nodeTest": True}}
    lab.connect("--yes", **enabled)
    assert lab.connect(**enabled).endswith("nothing was changed\n")
    assert lab.faults() == []
    read_logs = ("get", "", "pods/log", "")
    assert [name for name in (*NAMESPACES, NAMESPACE) if read_logs in lab.rights(KUBECONFIGS_SECRET, name)] == [
        NAMESPACE
    ]

    lab.connect("--yes", preconditions={"nodeTest": "registry.test/python:3"})
    for name in (DAEMON_SET, RESOLVER_DAEMON_SET):
        the_pod_is_admitted(lab, name)

    # An earlier version had one address family, a priority that preempts, and fewer objects.
    earlier = {"spec": {"template": {"spec": {"priorityClassName": "system-node-critical", "dnsPolicy": "Default"}}}}
    current = lab.objects()
    for words in (
        ("patch", f"service/{program.SERVICE}", "-p", json.dumps({"spec": {"ipFamilyPolicy": "SingleStack"}})),
        ("patch", f"daemonset/{DAEMON_SET}", "-p", json.dumps(earlier)),
        ("delete", f"daemonset/{RESOLVER_DAEMON_SET}", f"networkpolicy/{DAEMON_SET}", f"priorityclass/{NAMESPACE}"),
    ):
        kubectl(lab.workload, "-n", NAMESPACE, *words)
    lab.connect(preconditions={"nodeTest": "registry.test/python:3"})
    assert lab.objects() == current
    the_pod_is_admitted(lab, DAEMON_SET)
    policy = kubectl(lab.workload, "-n", NAMESPACE, "get", "service", "-o", "jsonpath={..ipFamilyPolicy}")
    assert policy == "PreferDualStack"

    the_program_is_understood(lab, monkeypatch)

    lab.connect("--undo")
    assert lab.objects() == []
    assert kubectl(lab.workload, "get", "namespace", NAMESPACE, "-o", "jsonpath={.status.phase}") == "Terminating"
    assert lab.connect("--undo").endswith("nothing was changed\n")


def the_pod_is_admitted(lab: Lab, name: str) -> None:
    daemon_set = json.loads(kubectl(lab.workload, "-n", NAMESPACE, "get", "daemonset", name, "-o", "json"))
    spec = daemon_set["spec"]["template"]["spec"]
    assert spec["containers"][0]["image"] == "registry.test/python:3"
    dry_run = ("create", "--dry-run=server", "-o", "json", "-f", "-")
    pod = item("v1", "Pod", f"{NAMESPACE}/{name}-x7k2p", spec=spec)
    assert json.loads(kubectl(lab.workload, *dry_run, given=json.dumps(pod)))["spec"]["preemptionPolicy"] == "Never"
    with pytest.raises(AssertionError, match='violates PodSecurity "restricted'):
        kubectl(lab.workload, *dry_run, given=json.dumps(pod | {"spec": spec | {"securityContext": {}}}))


def the_program_is_understood(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the program's requests to the real API server, with a token of the pods' ServiceAccount."""
    (folder := lab.site.with_name("account")).mkdir()
    (folder / "token").write_text(kubectl(lab.workload, "-n", NAMESPACE, "create", "token", DAEMON_SET))
    (folder / "namespace").write_text(NAMESPACE)
    (folder / "ca.crt").write_bytes((lab.workload.parent / "pki/ca.crt").read_bytes())
    server = urlsplit(connect(str(lab.workload)).server_url)
    monkeypatch.setattr(program, "ACCOUNT_FOLDER", folder)
    monkeypatch.setattr(program, "_PEERS", program.PeerList())
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", server.hostname)
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", str(server.port))
    monkeypatch.setenv("NODE_NAME", "host-1")
    monkeypatch.delenv("NODE_TEST_SERVICE_HOST", raising=False)

    assert (program.try_api().result, program.try_peers().result) == ("pass", "fail")
    labels = {"labels": {"kubernetes.io/service-name": program.SERVICE}}
    own = {"addressType": "IPv4", "endpoints": [{"addresses": ["10.244.0.2"], "nodeName": "host-1"}]}
    create(lab.workload, item("discovery.k8s.io/v1", "EndpointSlice", f"{NAMESPACE}/own", metadata=labels, **own))
    assert program.try_peers().result == "skip"

    for name, family, address in (("second", "IPv4", "10.244.1.2"), ("third", "IPv6", "fd00:244:1::2")):
        other = {"addressType": family, "endpoints": [{"addresses": [address], "nodeName": "host-2"}]}
        create(
            lab.workload, item("discovery.k8s.io/v1", "EndpointSlice", f"{NAMESPACE}/{name}", metadata=labels, **other)
        )
    peers = program.PeerList()
    peers.read_next_page()
    assert not peers.is_complete
    peers.read_next_page()
    assert (peers.is_complete, peers.sample()) == (True, [("IPv4", "10.244.1.2"), ("IPv6", "fd00:244:1::2")])

    (folder / "token").write_text("of-another-issuer")
    assert program.try_api() == ("fail", f"{server.hostname}: HTTP 401 Unauthorized")
