"""`wait_until_settled` waits for checks and `storage` entries, in the pod of the manual's firmware Workflow.

The pod has only the mounts that the page gives it and the Roles that `export` writes. The management cluster is
simulated, and the workload cluster is a server on loopback.
"""

import runpy
import sys
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import yaml

import guards
from guards.exits import Exit
from guards.kube.api.clock import ServerClock
from guards.kube.api.connect import IN_CLUSTER
from guards.kube.api.endpoint import Connection, Endpoint
from guards.kube.errors import Forbidden, NotFound
from guards.shared.check_specs import SECRETS_FOLDER
from guards.shared.workload_access import KUBECONFIGS_SECRET
from guards.simulator import Simulation, faults
from tests.guards.library.test_recorded import Recording
from tests.support.api.faulty import Reply, Request, failure, reply, reset
from tests.support.checks.sources import AUTHORITY, KEY, TOKEN, Source, b64
from tests.support.firmware import firmware_workflow
from workflows import RunError, Site, guard_settings, workflow_template
from workflows.manifests import rbac

pytestmark = pytest.mark.thorough
ROOK = {"storage": [{"kind": "rook", "disks": "wiped"}]}
ROOK_STABLE_SECONDS = 180
_CEPH = {"apiVersion": "ceph.rook.io/v1", "kind": "CephCluster", "namespace": "rook-ceph"}
_HEALTHY = _CEPH | {"expression": "object.status.ceph.health == 'HEALTH_OK'"}
OWN = {"name": "own", "stableFor": "20s", "objects": _HEALTHY}
IN_MANAGEMENT = OWN | {"objects": _HEALTHY | {"cluster": "management"}}


class Ceph(Source):
    """A cluster with Rook. `trouble` may return another reply to a read."""

    def __init__(self) -> None:
        super().__init__()
        self.versions |= {"ceph.rook.io": ["v1"], "policy": ["v1"]}
        self.is_healthy: Callable[[], bool] = lambda: True
        self.trouble: Callable[[], Reply | None] = lambda: None

    def _answer(self, request: Request) -> Reply:
        if "/namespaces/" not in request.path:
            return super()._answer(request)
        if trouble := self.trouble():
            return trouble
        metadata = {"name": "rook-ceph", "namespace": "rook-ceph"}
        if "cephclusters" in request.path:
            health = "HEALTH_OK" if self.is_healthy() else "HEALTH_WARN"
            status = {"ceph": {"health": health, "lastChecked": ServerClock().now().isoformat()}}
            head, fields = {"apiVersion": "ceph.rook.io/v1", "kind": "CephCluster"}, {"status": status}
        elif "poddisruptionbudgets" in request.path:
            head, fields = {"apiVersion": "policy/v1", "kind": "PodDisruptionBudget"}, {}
        else:
            return reply(200, {"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})
        items = [head | fields | {"metadata": metadata}]
        return reply(200, head | {"kind": f"{head['kind']}List", "metadata": {"resourceVersion": "7"}, "items": items})


class Management(Simulation):
    """A management cluster with an installed export. `account` is the caller, or empty for an administrator."""

    site: Site
    account = ""
    secrets: dict[str, dict[str, bytes]]

    def _is_permitted(self, verb: str, group: str, resource: str, namespace: str, name: str) -> bool:
        if (verb, resource) in self.revoked_permissions:
            return False
        roles = [role for role in rbac.list_bound_roles(self.site) if self.account in role.service_account_names]
        rules = [rule for role in roles if role.namespace in ("", namespace) for rule in role.rules]
        return not self.account or any(rule.allows(verb, group, resource, name) for rule in rules)

    def get(self, kind, namespace, name):
        if kind.name not in ("WorkflowTemplate", "Secret", "ConfigMap"):
            return super().get(kind, namespace, name)
        if not self._is_permitted("get", kind.group, kind.plural, namespace, name):
            raise Forbidden(f"get {kind.plural} {namespace}/{name}: forbidden")
        if kind.name == "WorkflowTemplate":
            return workflow_template(self.site)
        if name not in self.secrets:
            raise NotFound(name)
        return {"data": {key: b64(value) for key, value in self.secrets[name].items()}}

    def close(self) -> None:
        pass


class Lab:
    def __init__(self, folder: Path, ceph: Ceph, monkeypatch: pytest.MonkeyPatch) -> None:
        self.folder, self.ceph, self.context = folder, ceph, "admin"
        self.world = Management(seed=3, cluster="homelab", workers={"w": 2}, enforce=True)
        self.world.advance(120)
        self.world.secrets = {KUBECONFIGS_SECRET: {KEY: ceph.kubeconfig()}}
        (folder / "ca.crt").write_bytes(AUTHORITY.crt)
        endpoint = Endpoint(ceph.url, ca_file=str(folder / "ca.crt"))
        connect = lambda *_: Connection(self.context, "argo", lambda: endpoint)  # noqa: E731
        monkeypatch.setattr("guards.library.cluster.connect", connect)
        monkeypatch.setattr("guards.library.cluster.Client", lambda _: self.world)
        monkeypatch.setattr("guards.library.checks.SECRETS_FOLDER", f"{folder}{SECRETS_FOLDER}")

    @property
    def seconds(self) -> float:
        return self.world.engine.elapsed_seconds - 120

    def install(self, keys: dict[str, Any], **cluster: Any) -> None:
        config = {
            "image": {"tag": "0.3.0"},
            "serviceAccounts": ["guards"],
            "clusters": [{"name": "homelab", **cluster}],
        }
        config["preconditions"] = {"references": False}
        (self.folder / "rollout.yaml").write_text(yaml.safe_dump(config | keys))
        self.world.site = Site.load(self.folder / "rollout.yaml")

    def run_pod(self, *, mounts: bool = True) -> None:
        """Run the first step of the page's Workflow, as Argo and kubelet would."""
        templates = {each["name"]: each for each in firmware_workflow(self.folder)["spec"]["templates"]}
        ((call,),) = templates["all"]["steps"]
        template = templates[call["template"]]
        secrets = {each["name"]: each["secret"]["secretName"] for each in template["volumes"] if "secret" in each}
        for mount in template["script"]["volumeMounts"]:
            if mounts and mount["name"] in secrets:
                folder = Path(f"{self.folder}{mount['mountPath']}")
                folder.mkdir(parents=True)
                for key, value in self.world.secrets.get(secrets[mount["name"]], {}).items():
                    (folder / key).write_bytes(value)

        self.context, self.world.account = IN_CLUSTER, template["serviceAccountName"]
        (argument,) = call["arguments"]["parameters"]
        source = template["script"]["source"].replace("{{inputs.parameters.name}}", argument["value"])
        (self.folder / "source.py").write_text(source)
        runpy.run_path(str(self.folder / "source.py"))

    def wait(self, timeout: str, **options: Any) -> guards.Result:
        return guards.wait_until_settled(guards.Cluster.connect("homelab"), timeout=timeout, **options)


@pytest.fixture
def lab(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Lab]:
    monkeypatch.setattr("sys.path", sys.path.copy())  # Hera's script appends to it
    with closing(Ceph()) as ceph:
        yield Lab(tmp_path, ceph, monkeypatch)


def test_firmware_workflow_of_the_manual_waits_until_ceph_has_rebuilt(lab: Lab) -> None:
    lab.install(ROOK)
    lab.ceph.is_healthy = lambda: lab.seconds >= 30
    lab.run_pod()
    assert 30 + ROOK_STABLE_SECONDS <= lab.seconds <= 45 + ROOK_STABLE_SECONDS


def test_check_that_fails_until_the_timeout_is_the_finding(lab: Lab) -> None:
    lab.install({"checks": [OWN]})
    lab.ceph.is_healthy = lambda: False
    result = lab.wait("30s")
    assert (result.exit_code, [each.rule for each in result.findings]) == (Exit.TIMED_OUT, ["check"])
    assert "HEALTH_WARN" in result.message
    assert "check own" not in result.not_checked
    assert "check own" in guards.preflight(guards.Cluster.connect("homelab")).not_checked


@pytest.mark.parametrize(
    "trouble", [reset, failure(403, "not ready"), failure(500, "etcd")], ids=["reset", "403", "500"]
)
def test_failed_read_in_the_middle_restarts_the_period(lab: Lab, trouble: Reply) -> None:
    lab.install({"checks": [OWN]})
    lab.ceph.trouble = lambda: trouble if 15 <= lab.seconds < 25 else None
    assert lab.wait("5m")
    assert lab.seconds >= 25 + 20


def test_unreachable_workload_cluster_is_tried_until_the_end_and_is_not_settled(lab: Lab) -> None:
    lab.install({"checks": [OWN]})
    lab.ceph.close()
    result = lab.wait("1m")
    assert (result.exit_code, lab.seconds, [each.rule for each in result.findings]) == (Exit.TIMED_OUT, 60, ["check"])


def test_pass_from_before_the_machines_have_settled_does_not_count(lab: Lab) -> None:
    lab.install({"checks": [OWN]})
    lab.world.engine.after(10, lambda: faults.pause(lab.world, "Cluster", "homelab"))
    lab.world.engine.after(40, lambda: faults.resume(lab.world, "Cluster", "homelab"))
    assert lab.wait("10m")
    assert lab.seconds >= 40 + 20


def test_check_of_a_pool_counts_only_in_its_scope(lab: Lab) -> None:
    lab.install({}, workers=[{"name": "w", "checks": [OWN]}])
    lab.ceph.is_healthy = lambda: False
    assert (bool(lab.wait("30s", scope="control-plane")), bool(lab.wait("30s", scope="workers"))) == (True, False)


def assert_fails_at_once(lab: Lab, call: Callable[[], object], *names: str, code: int = Exit.FORBIDDEN) -> None:
    with pytest.raises(guards.GuardError) as raised:
        call()
    assert (raised.value.exit_code, lab.seconds) == (code, 0)
    assert [name for name in names if name not in str(raised.value)] == []
    assert TOKEN not in str(raised.value)


def test_pod_without_the_mount_names_the_secret_and_the_function_that_mounts_it(lab: Lab) -> None:
    lab.install(ROOK)
    assert_fails_at_once(lab, lambda: lab.run_pod(mounts=False), KUBECONFIGS_SECRET, "guard_settings")


def test_cluster_that_is_not_connected_names_the_key(lab: Lab) -> None:
    lab.install(ROOK)
    lab.world.secrets = {}
    assert_fails_at_once(lab, lab.run_pod, KEY, KUBECONFIGS_SECRET, "capi-rollout connect")


@pytest.mark.parametrize("status", [401, 403])
def test_denied_read_of_the_workload_cluster_is_named(lab: Lab, status: int) -> None:
    lab.install(ROOK)
    lab.ceph.trouble = lambda: failure(status, "denied")
    assert_fails_at_once(lab, lab.run_pod, "health", "recovery")


def test_denied_query_of_prometheus_is_named(lab: Lab) -> None:
    lab.install({"checks": [{"name": "up", "prometheus": {"url": lab.ceph.url, "query": "up", "secret": "metrics"}}]})
    lab.world.secrets["metrics"] = {"token": TOKEN.encode(), "ca.crt": AUTHORITY.crt}
    lab.ceph.script = [reply(401, b"no")]
    assert_fails_at_once(lab, lab.run_pod, "check up", "401")


def test_account_may_read_what_a_check_reads_in_the_management_cluster(lab: Lab) -> None:
    lab.install({"checks": [IN_MANAGEMENT]})
    lab.ceph.trouble = lambda: failure(403, "denied")
    assert_fails_at_once(lab, lab.run_pod, "cephclusters", "export")
    assert lab.world._is_permitted("list", "ceph.rook.io", "cephclusters", "rook-ceph", "")
    assert not lab.world._is_permitted("get", "", "secrets", "argo", KUBECONFIGS_SECRET)


def test_person_who_may_not_read_the_secret_is_told(lab: Lab) -> None:
    lab.install(ROOK)
    lab.world.revoked_permissions.add(("get", "secrets"))
    assert_fails_at_once(lab, lambda: lab.wait("1h"), KUBECONFIGS_SECRET)


def test_pod_that_may_not_read_the_settings_is_told(lab: Lab) -> None:
    lab.install(ROOK)
    lab.world.revoked_permissions.add(("get", "workflowtemplates"))
    assert_fails_at_once(lab, lab.run_pod, "workflowtemplates")


def test_missing_settings_of_a_large_fleet_are_not_taken_for_a_cluster_without_checks(lab: Lab) -> None:
    lab.install(ROOK | {"clusters": [{"name": name} for name in ("homelab", *(f"c{n}" for n in range(300)))]})
    assert_fails_at_once(lab, lambda: guards.Cluster.connect("default/homelab"), "ConfigMap", code=Exit.CONTRACT)


def test_gated_cluster_that_the_template_does_not_list_is_not_taken_for_one_without_checks(lab: Lab) -> None:
    lab.install(ROOK, name="another")
    assert_fails_at_once(lab, lambda: lab.wait("5m"), "RolloutPermit", "rollout.yaml", code=Exit.CONTRACT)


def test_recording_whose_settings_have_a_check_is_never_settled(lab: Lab) -> None:
    objects = Recording("talos", "v1beta2").objects
    (recorded,) = (each["metadata"] for each in objects if each["kind"] == "Cluster")
    lab.install(ROOK, name=recorded["name"], namespace=recorded["namespace"])
    cluster = guards.Cluster.from_objects([*objects, workflow_template(lab.world.site)])
    assert_fails_at_once(lab, lambda: guards.wait_until_settled(cluster), "health", code=Exit.USAGE)


def test_step_is_refused_while_its_account_is_not_exported(lab: Lab) -> None:
    lab.install({"serviceAccounts": []})
    with pytest.raises(RunError, match="serviceAccounts"):
        guard_settings(lab.world.site)
