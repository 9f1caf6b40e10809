"""The exported backstop makes a pass over a simulated installation, and `doctor` sees the same."""

import base64
import json
import re
import threading
from contextlib import closing
from datetime import timedelta
from io import StringIO

import pytest
import yaml

from guards import services, start
from guards.output.journal import Journal
from tests.support.cli.doctor import doctor as doctor
from tests.support.cli.doctor import problems
from tests.support.cli.fakeapi import FakeApi, kubeconfig, not_found
from tests.support.cli.installation import Installation
from tests.support.talos.pki import Authority, talosconfig
from workflows.site import load

pytestmark = pytest.mark.thorough

METAL = {"version": "v1alpha3", "machines": "MetalMachine", "templates": "MetalMachineTemplate"}
CONFIG = {
    "image": {"name": "registry.test/guards", "tag": "1"},
    "enforce": True,
    "backstop": "continue",
    "backstopPing": "ping",
    "clusters": [{"name": "homelab", "infrastructure": METAL}],
}
PING = "/ping/s3cret"
REQUEST = re.compile(r"(\w+) /apis/([^/]+)/\w+/namespaces/([^/]+)/(\w+)(?:/([^?]+))?")


def configured(folder, **keys):
    (folder / "rollout.yaml").write_text(yaml.safe_dump(CONFIG | keys))
    return load(folder / "rollout.yaml")


@pytest.fixture
def cluster(folder, request):
    provider = getattr(request, "param", "talos")
    with closing(Installation(configured(folder, controlPlaneProvider=provider), provider)) as installation:
        yield installation


def store(cluster, name, key, value):
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, "namespace": "argo"}}
    cluster.objects.append(secret | {"data": {key: base64.b64encode(value.encode()).decode()}})


@pytest.fixture
def outside(cluster):
    with closing(FakeApi()) as service:
        service.replies = {("GET", PING): (200, {}), ("POST", "/notify"): (200, {})}
        store(cluster, "ping", "url", f"{service.url}{PING}\n")
        store(cluster, "capi-rollout-notify", "url", f"{service.url}/notify")
        yield service


@pytest.fixture
def make_pass(cluster, outside, folder, monkeypatch):
    """Run an exported step with its own inputs and mounts. Return its exit code and log."""
    for name in ("TALOS_FOLDER", "SECRETS_FOLDER", "NOTIFY_FOLDER"):
        monkeypatch.setattr(services, name, f"{folder}{getattr(services, name)}")

    def run(name="backstop"):
        templates = cluster.the("WorkflowTemplate", "capi-rollout-backstop")["spec"]["templates"]
        (step,) = (template for template in templates if template["name"] == name)
        secrets = {item["metadata"]["name"]: item["data"] for item in cluster.objects if item["kind"] == "Secret"}
        for volume, mount in zip(step["volumes"], step["script"]["volumeMounts"], strict=True):
            (path := folder / mount["mountPath"][1:]).mkdir(parents=True, exist_ok=True)
            for key, value in secrets.get(volume.get("secret", {}).get("secretName"), {}).items():
                (path / key).write_bytes(base64.b64decode(value))
        inputs, log = folder / "inputs.json", StringIO()
        inputs.write_text(json.dumps(step["inputs"]["parameters"]).replace("{{workflow.namespace}}", "argo"))
        argv = ["backstop", str(inputs), "--kubeconfig", str(kubeconfig(folder / "config", cluster.url))]
        return start.start(argv, Journal(log, outputs=folder / "outputs"), threading.Event()), log.getvalue()

    return run


@pytest.mark.parametrize("cluster", ["talos", "talos-community", "kubeadm"], indirect=True)
def test_idle_pass_needs_only_the_exported_roles_and_pings(make_pass, cluster, outside, folder):
    needed, answer = [], cluster.answer

    def noting_reviews(method, path, body):
        if path.endswith("/selfsubjectaccessreviews"):
            needed.append(body["spec"]["resourceAttributes"])
        return answer(method, path, body)

    cluster.answer = noting_reviews
    code, log = make_pass()
    assert (code, outside.requests) == (0, [("GET", PING, None)]), log
    assert (folder / "outputs/may-ping").read_text() == "1"
    requests = [match.groups() for match in map(REQUEST.match, cluster.seen) if match]
    assert {"machines", "leases", "rolloutpermits"} <= {request[3] for request in requests}
    for method, group, namespace, resource, path in requests:
        name, _, subresource = (path or "").partition("/")
        verb = {"POST": "create", "PUT": "update", "GET": "get" if name else "list"}[method]
        target = {"resource": resource, "subresource": subresource, "name": name or None}
        needed.append({"verb": verb, "group": group, "namespace": namespace} | target)
    for asked in needed:
        assert cluster._may("system:serviceaccount:argo:capi-rollout-backstop", [], asked), asked


def test_refused_ping_fails_the_pass_without_showing_the_url(make_pass, outside):
    outside.replies.clear()
    code, log = make_pass()
    assert code != 0
    assert "answered 404" in log
    assert "s3cret" not in log


@pytest.mark.deep
def test_last_step_of_a_fleet_only_pings(make_pass, cluster, outside, folder, monkeypatch):
    monkeypatch.setattr("workflows.manifests.backstop.CLUSTERS_PER_STEP", 1)
    cluster.apply(configured(folder, clusters=[*CONFIG["clusters"], {"name": "lab", "infrastructure": METAL}]))
    for version, plural in (
        ("coordination.k8s.io/v1", "leases"),
        ("capi-rollout.github.io/v1alpha1", "rolloutpermits"),
    ):
        cluster.replies[f"/apis/{version}/namespaces/default/{plural}/capi-rollout-lab"] = not_found("capi-rollout-lab")
    code, log = make_pass("backstop-2")
    assert (code, outside.requests) == (0, [])
    assert "homelab" not in log, "its record and its `trigger` are known only to the first step"
    cluster.seen.clear()
    assert make_pass("backstop-ping")[0] == 0
    assert (cluster.seen, outside.requests) == ([], [("GET", PING, None)])


@pytest.mark.parametrize("receiver", ["webhook", pytest.param("nobody", marks=pytest.mark.deep)])
def test_expiry_is_announced_once_or_stops_the_ping(make_pass, doctor, cluster, outside, folder, receiver):
    cluster.apply(configured(folder, remediation={"enabled": True}, notify={"receiver": receiver}))
    authority, end = Authority(), cluster.simulation.now() + timedelta(days=3)
    client = authority.client(["os:operator"], end - timedelta(days=30), end)
    store(cluster, "capi-rollout-talos", "default.homelab", talosconfig(authority, client=client))
    assert [make_pass()[0], make_pass()[0]] == [0, 0]
    assert [method for method, *_ in outside.requests] == (["POST", "GET", "GET"] if receiver == "webhook" else [])
    assert (folder / "outputs/may-ping").read_text() == str(int(receiver == "webhook"))
    (warning,) = problems(doctor, "expiry")[1]
    for text in (warning, *map(str, outside.posts())):
        assert f"{end:%F}" in text
        assert "config new" in text


@pytest.mark.deep
@pytest.mark.parametrize("cluster", ["kubeadm"], indirect=True)
def test_pass_and_doctor_see_the_certificates_of_machines(make_pass, doctor, cluster):
    path = "/apis/cluster.x-k8s.io/v1beta2/namespaces/default/machines"
    _, machines = cluster.replies[path] = cluster.answer("GET", f"{path}?limit=99", None)
    machines["items"][0]["status"]["certificatesExpiryDate"] = "2020-01-01T00:00:00Z"
    (warning,) = problems(doctor, "expiry")[1]
    for text in (warning, make_pass()[1]):
        assert "expired at 2020-01-01" in text


@pytest.mark.deep
def test_recorded_generation_is_no_lost_event(make_pass, doctor, cluster):
    cluster.simulation.wait(3600)
    run = cluster.the("Workflow", "")
    cluster.objects.remove(run)
    assert problems(doctor, "last-event")[1] != []
    cluster.objects.append(run)
    make_pass()
    cluster.objects.remove(run)
    assert problems(doctor, "last-event")[1] == []


def test_doctor_wants_a_ping_url_and_somebody_to_notify(doctor, cluster, folder):
    # The exit code must depend on this check alone, and this cluster is not connected.
    needing_access = dict.fromkeys(("disruptionBudgets", "localVolumes", "workloads"), False)
    cluster.apply(configured(folder, protect=False, preconditions=needing_access))
    code, (ping, nobody) = problems(doctor, "notify")
    assert (code, "argo/ping" in ping, "default/homelab" in nobody) == (3, True, True)
    store(cluster, "ping", "url", "https://example.org")
    assert problems(doctor, "notify") == (0, [nobody])
    configured(folder, monitoring=True)
    assert problems(doctor, "notify")[1] == []


@pytest.mark.deep
def test_doctor_says_what_stays_unreported_without_a_ping(doctor, cluster, folder):
    unreported = "without backstopPing, nobody is notified if Argo or the management cluster is down"
    assert unreported not in " ".join(doctor().stdout.split())
    configured(folder, backstopPing=None)
    assert unreported in " ".join(doctor().stdout.split())


def test_doctor_reports_a_suspended_left_over_or_missing_backstop(doctor, cluster, folder):
    cluster.the("CronWorkflow", "")["spec"]["suspend"] = True
    assert "argo cron resume" in problems(doctor, "backstop")[1][0]
    configured(folder, backstop=False, backstopPing=None)
    assert "delete" in problems(doctor, "backstop")[1][0]
    cluster.remove("CronWorkflow", "")
    assert "backstop: false" in problems(doctor, "backstop")[1][0]
    configured(folder)
    assert "does not exist" in problems(doctor, "backstop")[1][0]
