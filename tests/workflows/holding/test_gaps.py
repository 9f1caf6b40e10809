"""No command calls a pool gated if the cluster or the tree shows that the admission policy misses it."""

import copy
import json
from dataclasses import asdict

import pytest
import yaml

from guards.drill.rows import DrillRow
from guards.exits import Exit
from guards.shared.naming import GATE_DISABLED, GATE_LABEL
from tests.support.checks.config import METAL
from tests.support.cli.fakeapi import kubeconfig, status
from tests.support.cli.installation import Installation
from tests.support.plan.enforced import GATED, change
from tests.support.verify.topology import item
from tests.support.verify.trees import CLUSTER, committed, newer, said, texts, written
from workflows import drill
from workflows.manifests.admission.objects import POLICY_FILE, build_gate_files
from workflows.plan.document import of_files
from workflows.site import Site, load

pytestmark = pytest.mark.thorough
CAPI = "/apis/cluster.x-k8s.io/v1beta2"
KUBEADM = {"controlPlaneProvider": "kubeadm"}
TALOS = {"controlPlaneProvider": "talos"}


def config(**keys):
    entry = {"name": "homelab", "infrastructure": METAL} | keys
    return {"image": {"name": "registry.test/guards", "tag": "1"}, "enforce": True, "clusters": [entry]}


def gate(**keys):
    return build_gate_files(Site.model_validate(config(**keys)))[POLICY_FILE]


@pytest.fixture
def installed(folder, monkeypatch, request):
    def install(provider, **keys):
        (folder / "rollout.yaml").write_text(yaml.safe_dump(config(**keys)))
        cluster = Installation(load("rollout.yaml"), provider)
        request.addfinalizer(cluster.close)
        monkeypatch.setenv("KUBECONFIG", str(kubeconfig(folder / "config", cluster.url)))
        return cluster

    return install


def release(version):
    def edit(cluster):
        container = cluster.provider_pod["containers"][0]
        container["image"] = container["image"].replace("0.5.13", version)

    return edit


def policy_for(**keys):
    return lambda cluster: cluster.the("ValidatingAdmissionPolicy", "capi-rollout-gate").update(gate(**keys)[0])


def without_hooks(cluster):
    for machine in cluster.simulation.records_of_kind("Machine"):
        machine.annotations = {}
        cluster.simulation.touch(machine)


def earlier_policy(cluster):
    """Give the policy the answer to a probe of the releases that matched only one ServiceAccount."""
    stored = cluster.the("ValidatingAdmissionPolicy", "capi-rollout-gate")
    stored.update(json.loads(json.dumps(stored).replace("DELETE of every control", "DELETE of the control")))


LIVE = {
    "Talos for kubeadm": ("kubeadm", TALOS, None),
    "kubeadm for Talos": ("talos", KUBEADM, None),
    "Sidero's for the community's": ("talos-community", TALOS, None),
    "the community's for Sidero's": ("talos", {"controlPlaneProvider": "talos-community"}, None),
    "no hook": ("kubeadm", KUBEADM, without_hooks),
    "too old": ("talos", {}, release("0.5.12")),
    "too new": ("talos", {}, release("0.7.0")),
    "policy of an earlier release": ("kubeadm", KUBEADM, earlier_policy),
    "no provider, and an earlier policy": ("talos-community", {}, earlier_policy),
    "policy with an exemption": ("talos", {}, policy_for(exempt={"controlPlane": True})),
}


def document(run, *words):
    return json.loads(run(*words, "-o", "json").stdout)


@pytest.mark.parametrize("case", LIVE)
def test_fault_is_reported_before_anything_changes(run, installed, case):
    provider, keys, edit = LIVE[case]
    cluster = installed(provider, **keys)
    if edit:
        edit(cluster)
    plan = document(run, "plan")
    assert plan["gate"]["state"] == "down"
    assert [pool["pool"] for pool in plan["gate"]["ungated"]] == ["homelab-cp"]
    assert not plan["enforced"]
    assert plan["exit"] == Exit.REFUSED


@pytest.mark.parametrize(
    ("provider", "account"),
    [
        ("talos", "cacppt-system/default"),
        pytest.param("talos-community", "cacppt-system/default", marks=pytest.mark.deep),
        ("talos-community", "capi-providers/renamed"),
        ("kubeadm", "capi-providers/renamed"),
        pytest.param(
            "kubeadm", "capi-kubeadm-control-plane-system/capi-kubeadm-control-plane-manager", marks=pytest.mark.deep
        ),
    ],
)
def test_without_a_provider_in_the_config_each_supported_one_is_held(run, installed, provider, account):
    cluster = installed(provider)
    namespace, cluster.provider_pod["serviceAccountName"] = account.split("/")
    cluster.the("Deployment", "cacppt")["metadata"]["namespace"] = namespace
    gate_state = document(run, "plan")["gate"]
    assert (gate_state["state"], gate_state["ungated"]) == ("live", [])
    doctor = run("doctor").output
    for check in ("clusters", "admission-gate", "gate-provider", "template"):
        assert f"✔ {check} " in doctor, doctor
    assert "not served" not in doctor
    assert ("set controlPlaneProvider" in doctor) is (provider == "kubeadm")  # which the trigger does not watch


def test_without_a_provider_in_the_config_an_unsupported_one_is_reported_as_not_held(run, installed):
    cluster = installed("talos")
    path = f"{CAPI}/namespaces/default/clusters/homelab"
    cluster.replies[path] = copy.deepcopy(cluster.answer("GET", path, None))
    cluster.replies[path][1]["spec"]["controlPlaneRef"]["kind"] = "RKE2ControlPlane"
    for command in ("doctor", "plan"):
        result = run(command)
        assert result.exit_code != Exit.DONE, command
        assert "gate does not hold RKE2ControlPlane" in " ".join(result.output.split()), command


def test_every_command_reports_a_gap(run, installed, monkeypatch):
    cluster = installed("kubeadm", **KUBEADM)
    earlier_policy(cluster)
    cluster.simulation.admission.exempt_pool_names.add("homelab-cp")  # that policy misses the provider
    world = cluster.simulation
    for pool in ("homelab-cp", "homelab-workers"):
        world.change_pool_spec(pool, config="2")
    world.advance(300)
    monkeypatch.setattr("workflows.drills.workflow._submit_and_await", lambda *_: ("drill", []))
    for command in ("status", "explain", "plan", "doctor", "drill", "gate close"):
        output = " ".join(run(*command.split()).output.split())
        assert "gate does not hold KubeadmControlPlane homelab-cp" in output, command
        assert "gate live" not in output
        assert ", gated" not in output
    (row,) = document(run, "status", "--all")["clusters"]
    assert row["state"] == "rolling"
    assert [turn["state"] for turn in row["status"]["gate"]["pending"]] == ["open", "held"]
    assert "annotate kubeadmcontrolplanes.controlplane.cluster.x-k8s.io" in row["status"]["insights"][0]["commands"][0]


def without_binding(cluster):
    cluster.remove("ValidatingAdmissionPolicyBinding", "capi-rollout-gate")
    cluster.simulation.admission.has_binding = False


@pytest.mark.parametrize(
    ("edit", "failed"),
    [(None, set()), (without_binding, {"gate"}), pytest.param(release("0.5.12"), {"gate"}, marks=pytest.mark.deep)],
)
def test_drill_from_python_has_the_rows_of_the_command(run, installed, monkeypatch, edit, failed):
    cluster = installed("talos")
    if edit:
        edit(cluster)
    passed = DrillRow("check storage", "good", "passes")
    monkeypatch.setattr("workflows.drills.workflow._submit_and_await", lambda *_: ("drill", [passed]))

    command = run("drill", "-o", "json")
    result = drill("rollout.yaml")

    assert [asdict(row) for row in result.rows] == json.loads(command.stdout)["rows"]
    assert {row.item for row in result.rows if row.result == "bad"} == failed
    assert (bool(result), command.exit_code) == ((False, Exit.REFUSED) if failed else (True, Exit.DONE))


def test_pools_that_need_no_permits_are_named_and_are_no_fault(run, installed):
    cluster = installed("talos", controlPlaneProvider="other", exempt={"machineDeployments": ["spot"]})
    path = f"{CAPI}/namespaces/default/clusters/homelab"
    cluster.replies[path] = copy.deepcopy(cluster.answer("GET", path, None))
    cluster.replies[path][1]["spec"]["controlPlaneRef"]["kind"] = "RKE2ControlPlane"
    cluster.replies[CAPI] = cluster.answer("GET", CAPI, None)
    cluster.replies[CAPI][1]["resources"].append({"name": "machinepools", "kind": "MachinePool"})
    pool = {
        "apiVersion": "cluster.x-k8s.io/v1beta2",
        "kind": "MachinePool",
        "metadata": {"name": "cloud", "namespace": "default"},
    }
    listed = pool | {"kind": "MachinePoolList", "metadata": {"resourceVersion": "1"}, "items": [pool]}
    cluster.replies[f"{CAPI}/namespaces/default/machinepools"] = 200, listed
    assert "gate live, except for homelab-cp, spot, cloud" in run("status").stdout


def test_evidence_that_cannot_be_read_is_named(run, installed):
    installed("talos").replies["/apis/apps/v1/deployments"] = status(403, "no")
    rules = [insight["rule"] for insight in document(run, "status")["insights"]]
    assert rules == ["gate", "local-volume"], "the cluster is not connected, so its volumes are unknown too"


@pytest.mark.parametrize(("provider", "is_in_doubt"), [("kubeadm", True), ("talos", False)])
def test_provider_with_a_kubeconfig_is_not_called_gated_if_its_user_matters(run, installed, provider, is_in_doubt):
    cluster = installed(provider, controlPlaneProvider=provider)
    cluster.provider_pod["containers"][0]["args"] = ["--kubeconfig=/etc/management"]
    for command in ("status", "doctor", "install --no-apply --no-connect --no-sync-period --yes"):
        output = run(*command.split()).output
        assert ("--kubeconfig" in output) is is_in_doubt, command
    assert (f"{provider}, gated" in output) is not is_in_doubt


@pytest.mark.deep
def test_default_provider_is_no_fault_if_the_installed_one_is_unknown(run, installed, folder):
    installed("kubeadm", **KUBEADM).remove("WorkflowTemplate", "capi-rollout-orchestrator")
    (folder / "rollout.yaml").unlink()
    assert document(run, "status", "--cluster", "homelab")["gate"]["state"] == "live"


def test_watch_mode_is_reported_and_fails_verify_unless_the_config_chooses_it(run, installed, folder):
    installed("talos", enforce=False)
    assert "safeguards that are off: enforce" in run("status").stdout
    config = "image: {name: registry.test/guards, tag: v1}\nclusters: [{name: homelab}]"
    written(folder, {"rollout.yaml": config, "all.yaml": CLUSTER})
    assert "nothing applies RolloutPermit" in run("verify", ".").stdout


@pytest.mark.parametrize(("flags", "warns"), [((), True), (("--provider", "talos"), False)])
def test_offline_init_says_if_it_names_no_provider(run, flags, warns):
    result = run("init", "--site", "new.yaml", "--cluster", "a", "--machines", "v1beta1/Metal3Machine", *flags)
    assert ("controlPlaneProvider" in result.stderr) is warns
    assert load("new.yaml").clusters[0].control_plane_provider == (None if warns else "talos")


def with_objects(*objects, text=CLUSTER):
    return f"{text}---\n{yaml.safe_dump_all(objects)}"


DISABLED = {
    "apiVersion": "v1",
    "kind": "Namespace",
    "metadata": {"name": "default", "labels": {GATE_LABEL: GATE_DISABLED}},
}
OLD = {
    "apiVersion": "operator.cluster.x-k8s.io/v1alpha2",
    "kind": "ControlPlaneProvider",
    "metadata": {"name": "talos"},
    "spec": {"version": "v0.5.12"},
}
TREES = {
    "no policy": with_objects(gate()[1]),
    "policy of another cluster": with_objects(gate(name="lab")[0], gate()[1]),
    "binding that only warns": GATED.replace("- Deny", "- Warn"),
    "disabled Namespace": with_objects(DISABLED, text=GATED),
    "too old": with_objects(OLD, text=GATED),
}


@pytest.mark.parametrize("case", TREES)
def test_fault_in_a_tree_fails_verify_and_plan(tmp_path, case):
    plan = of_files(change(tmp_path, TREES[case], newer("cp", text=TREES[case])))
    assert plan.exit == Exit.REFUSED
    assert not plan.clusters[0].enforced
    assert plan.clusters[0].course.start is None
    assert ("gate", "error") in said(tmp_path)


def test_correction_does_not_count_for_a_change_in_the_same_range(tmp_path):
    plan = of_files(change(tmp_path, TREES["binding that only warns"], newer("cp", text=GATED)))
    assert plan.exit == Exit.REFUSED
    assert not plan.clusters[0].enforced


@pytest.mark.parametrize("by_class", [False, True])
@pytest.mark.parametrize(
    ("kind", "version", "provider", "fails"),
    [
        ("Kubeadm", "v1beta2", "talos", True),
        ("Kubeadm", "v1beta2", "other", True),
        ("Kubeadm", "v1beta1", "kubeadm", False),
        ("Talos", "v1beta1", "talos", False),
        ("Talos", "v1beta2", "talos", True),
        ("Talos", "v1alpha3", "talos-community", False),
        ("RKE2", "v1beta1", "talos", True),
        ("RKE2", "v1beta1", "other", False),
        ("RKE2", "v1beta1", None, True),
        ("Kubeadm", "v1beta2", None, False),
        ("Talos", "v1beta1", None, False),
    ],
)
def test_config_file_must_name_the_provider_of_the_manifests(tmp_path, kind, version, provider, fails, by_class):
    kind += "ControlPlaneTemplate" if by_class else "ControlPlane"
    reference = {"apiVersion": f"controlplane.cluster.x-k8s.io/{version}", "kind": kind, "name": "cp"}
    spec = {"topology": {"classRef": {"name": "c"}}} if by_class else {"controlPlaneRef": reference}
    tree = {
        "rollout.yaml": yaml.safe_dump(config(**({"controlPlaneProvider": provider} if provider else {}))),
        "cluster.yaml": item("cluster.x-k8s.io/v1beta2", "Cluster", "homelab", json.dumps(spec)),
        "class.yaml": item(
            "cluster.x-k8s.io/v1beta2", "ClusterClass", "c", json.dumps({"controlPlane": {"templateRef": reference}})
        ),
        "cp.yaml": item(reference["apiVersion"], kind, "cp", "{}"),
    }
    effect = "no run can roll out" if kind.startswith("Kubeadm") else "does not hold"
    assert any(effect in text for text in texts(written(tmp_path, tree), "gate")) is fails


def test_corrected_config_file_only_needs_an_export(run, folder):
    (folder / "rollout.yaml").write_text(yaml.safe_dump(config(**KUBEADM)))
    run("export")
    written(folder, {"rollout.yaml": yaml.safe_dump(config()), "all.yaml": CLUSTER})
    output = run("verify", ".").stdout
    assert "exported for kubeadm" in output
    assert "set controlPlaneProvider" not in output


@pytest.mark.parametrize("after", [{}, KUBEADM | {"controlPlaneServiceAccount": "wrong/account"}], ids=str)
def test_no_provider_setting_releases_a_held_control_plane(run, installed, folder, after):
    world = installed("kubeadm", **KUBEADM).simulation
    world.change_pool_spec("homelab-cp", config="2")
    world.advance(300)
    (folder / "rollout.yaml").write_text(yaml.safe_dump(config(**after)))
    result = run("install", "--no-apply", "--no-connect", "--no-sync-period", "--yes")
    assert result.exit_code == Exit.DONE, result.output
    assert next(yaml.safe_load_all(next(folder.rglob(POLICY_FILE)).read_text())) == gate(**KUBEADM)[0]


@pytest.mark.parametrize("enforce", [False, True])
def test_plan_of_commits_says_that_watch_mode_holds_nothing(run, folder, enforce):
    written(folder, {"rollout.yaml": yaml.safe_dump(config(enforce=enforce)), "lab/all.yaml": CLUSTER})
    run("export")
    committed(folder)
    written(folder, newer("cp"))
    assert ("nothing holds it" in run("plan", "--git", "HEAD").stdout) is not enforce
