"""`install` and `init` report what they can know beforehand before they ask or change anything."""

import json
from datetime import timedelta
from pathlib import Path

import pytest
import yaml

from guards.exits import Exit
from tests.support.cli.fakeapi import status
from tests.support.cli.fixtures import Run
from tests.support.cli.installation import Installation
from workflows.install import manifests, objects
from workflows.site import load

pytestmark = pytest.mark.thorough
IMAGE = ("--image", "registry.test/lab/guards:1")
OLD = {"capi": "1.9.11", "workflow": "4.0.0", "cacppt": "0.5.12"}


def running(cluster: Installation, **versions: str) -> None:
    for name, version in versions.items():
        (container,) = cluster.the("Deployment", name)["spec"]["template"]["spec"]["containers"]
        container["image"] = f"{container['image'].rpartition(':')[0]}:v{version}"


def add_keys(lines: str) -> None:
    config = Path("rollout.yaml")
    config.write_text(f"{config.read_text()}{lines}\n")


def assert_in_order(text: str) -> None:
    steps = ("capi-rollout plan", "--core cluster-api:", "from 4.0.0 to 4.0.10", "--control-plane talos:v0.5.13")
    places = [text.rindex(step) for step in steps]
    assert places == sorted(places)


@pytest.mark.parametrize("applies", ["--apply", pytest.param("--no-apply", marks=pytest.mark.deep)])
def test_install_lists_all_upgrades_in_order_and_changes_nothing(
    install: Run, cluster: Installation, folder: Path, applies: str
) -> None:
    running(cluster, **OLD)
    result = install(applies, "--yes")
    assert result.exit_code == Exit.REFUSED
    assert_in_order(result.stderr)
    assert [path.name for path in folder.iterdir()] == ["config"]
    assert {request.split()[0] for request in cluster.seen if "/selfsubjectaccessreviews" not in request} == {"GET"}


@pytest.mark.deep
@pytest.mark.parametrize("version", ["3.7.18", "4.1.2", "4.99.0"])
def test_a_warning_about_argo_does_not_stop_install(install: Run, cluster: Installation, version: str) -> None:
    running(cluster, workflow=version)
    result = install("--no-apply", "--yes")
    assert result.exit_code == 0, result.stderr
    assert "[argo-workflows]" in result.stderr


@pytest.mark.deep
def test_init_lists_the_same_upgrades(run: Run, cluster: Installation) -> None:
    running(cluster, **OLD)
    assert_in_order(run("init", *IMAGE).stderr)


@pytest.mark.parametrize(
    ("controller", "version", "advice"),
    [
        pytest.param("capi", "1.6.8", "first to at most 1.9,", marks=pytest.mark.deep),
        ("capi", "1.8.0", "to 1.11, and no further"),
        ("capi", "1.9.11", "in one step to at most 1.12,"),
        ("workflow", "3.6.19", "to 3.7.18 "),
        pytest.param("workflow", "4.1.1", "to 4.1.2 ", marks=pytest.mark.deep),
        ("controller", "1.9.5", "to 1.9.6 "),
    ],
)
def test_each_old_controller_is_refused_with_the_nearest_supported_release(
    install: Run, cluster: Installation, controller: str, version: str, advice: str
) -> None:
    running(cluster, **{controller: version})
    result = install("--no-apply", "--yes")
    assert result.exit_code == Exit.REFUSED
    assert advice in result.stderr


def test_old_provider_alone_is_refused_with_the_way_to_a_gate(
    install: Run, cluster: Installation, folder: Path
) -> None:
    running(cluster, cacppt="0.5.12")
    result = install("--no-apply", "--yes")
    assert result.exit_code == Exit.REFUSED
    assert "--control-plane talos:v0.5.13" in result.stderr
    assert [path.name for path in folder.iterdir()] == ["config"]


def test_watch_mode_that_the_user_has_chosen_works_with_an_old_provider(
    run: Run, install: Run, cluster: Installation
) -> None:
    run("init", *IMAGE)
    add_keys("enforce: false")
    running(cluster, cacppt="0.5.12")
    result = install("--no-apply", "--yes")
    assert result.exit_code == 0
    assert "To gate the clusters" in result.stderr.partition("[1/")[0]
    rows = json.loads(run("doctor", "-o", "json").stdout)["checks"]
    assert [row["result"] for row in rows if row["check"] == "gate-provider"] == ["unknown"]


def test_gate_is_not_installed_for_an_old_provider(run: Run, install: Run, cluster: Installation) -> None:
    assert run("init", *IMAGE).exit_code == 0
    running(cluster, cacppt="0.5.12")
    assert install("--no-apply", "--yes").exit_code == Exit.REFUSED
    assert not Path("overlay").exists()


@pytest.mark.deep
def test_other_failed_checks_are_shown_before_the_question(run: Run, install: Run, cluster: Installation) -> None:
    assert run("init", *IMAGE).exit_code == 0
    assert "[pod-security]" not in install("--no-apply").stderr
    cluster.remove("EventBus", "default")
    cluster.the("Namespace", "argo")["metadata"]["labels"] = {"pod-security.kubernetes.io/enforce": "restricted"}
    result = install("--no-apply")
    assert result.exit_code == Exit.USAGE, "nobody can be asked"
    assert "EventBus argo/default does not exist" in result.stderr
    assert "[pod-security]" in result.stderr


@pytest.mark.parametrize("applies", ["--apply", pytest.param("--no-apply", marks=pytest.mark.deep)])
def test_kustomization_that_moves_the_permit_is_refused(install: Run, applies: str) -> None:
    own = Path("overlay/management/capi-rollout/kustomization.yaml")
    own.parent.mkdir(parents=True)
    own.write_text("namespace: argo-events\n")
    result = install(applies, "--yes")
    assert result.exit_code == Exit.REFUSED
    assert "moves RolloutPermit default/" in result.stderr
    assert not Path("rollout.yaml").exists()


HOOKS = """\
hooks:
  beforeRollout:
    - {name: shared, templateRef: {name: absent, template: main}}
    - name: backup
      workloadRules: [{apiGroups: [""], resources: [nodes], verbs: [get]}]
      container:
        image: registry.test/backup:1
        command: [backup]
        env: [{name: KEY, valueFrom: {secretKeyRef: {name: bucket, key: key}}}]
"""


def test_needs_of_new_hooks_and_doubts_are_shown_before_the_question(run, install, cluster):
    run("init", *IMAGE)
    config = Path("rollout.yaml")
    config.write_text(config.read_text() + HOOKS)
    running(cluster, workflow="9.0.0")
    cluster.the("Deployment", "capi-controller")["spec"]["template"]["spec"]["serviceAccountName"] = "other"
    output = install("--no-apply").stderr
    assert "Secret argo/bucket does not exist" in output
    assert output.count("[hooks]") == 1, "`connect` writes the hook's other Secret"
    assert "WorkflowTemplate absent does not exist" in output
    assert "9.0.0" in output
    assert "set clusterApiUser" in output


def test_gate_is_not_exported_for_an_old_kubernetes(run, install, cluster):
    run("init", *IMAGE)
    cluster.replies["/apis/admissionregistration.k8s.io"] = status(404, "not found")
    assert "Kubernetes 1.30 or newer on the management cluster. Nothing" in install("--no-apply", "--yes").stderr
    assert not Path("overlay").exists()


@pytest.fixture
def kubectl(cluster, monkeypatch):
    """Let `install` apply its manifests to the fake API server, which serves only some of their kinds."""
    account = objects.ObjectReference("v1", "ServiceAccount", "argo", "capi-rollout")
    monkeypatch.setattr(objects, "list_exported", lambda _: [account])
    monkeypatch.setattr(manifests.shutil, "which", {"kubectl": "kubectl"}.get)
    monkeypatch.setattr(manifests, "_apply", lambda *_: cluster.apply(load("rollout.yaml")))
    cluster.the("Deployment", "capi")["spec"]["template"]["spec"]["serviceAccountName"] = "capi-manager"
    review = {"apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview", "status": {"allowed": True}}
    cluster.replies["/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"] = 201, review
    return review["status"]


def test_missing_namespace_is_refused_unless_the_overlay_creates_it(install, kubectl):
    assert install("--namespace", "runs", "--yes").exit_code == Exit.REFUSED
    assert not Path("rollout.yaml").exists()
    Path("overlay").mkdir()
    Path("overlay/namespace.yaml").write_text("kind: Namespace\n")
    assert "This will:" in install("--namespace", "runs").stderr


def test_missing_permission_is_refused(install, kubectl):
    kubectl["allowed"] = False
    assert "may not create serviceaccounts in argo" in install("--yes").stderr
    assert not Path("rollout.yaml").exists()


def test_no_connect_succeeds_with_its_safeguards_and_names_the_next_step(run, install, kubectl, monkeypatch):
    monkeypatch.setattr("workflows.install.setup.STARTUP_TIMEOUT", timedelta(seconds=-1))
    result = install("--yes")
    assert result.exit_code == 0, result.output
    before, _, after = result.stderr.partition("[1/")
    assert "default/homelab: runs lack access" in before
    assert "Connect the cluster:\n      capi-rollout connect --cluster default/homelab\n" in after
    assert load("rollout.yaml").preconditions.local_volumes
    assert run("doctor").exit_code == Exit.REFUSED


@pytest.mark.deep
@pytest.mark.parametrize("command", ["init", "install --no-apply --no-connect --yes"])
def test_new_config_has_the_backstop_and_says_that_nobody_is_told(run, cluster, folder, command):
    output = run(*command.split(), "--image", "registry.test/lab/guards:1").stderr
    assert (output.count("the backstop starts a run"), output.count("nobody would be notified")) == (1, 1)
    assert command == "init" or "without backstopPing, nobody is notified if Argo" in output
    assert load(folder / "rollout.yaml").backstop_mode == "continue"


@pytest.mark.deep
def test_existing_file_is_installed_with_a_line_on_the_safeguards_that_are_off(run, install):
    run("init", *IMAGE)
    assert "safeguards that are off" not in install("--no-apply").stderr
    add_keys("preconditions: {workloads: false}")
    assert "safeguards that are off: preconditions.workloads\n" in install("--no-apply").stderr


def test_no_apply_says_what_is_gated(run: Run, install: Run, cluster: Installation) -> None:
    run("init", *IMAGE)
    assert "Nothing is gated until the manifests are applied" in install("--no-apply", "--yes").stderr

    policies = Path("overlay/management/capi-rollout/gate-policy.yaml").read_text()
    config = Path("rollout.yaml")
    enforced = config.read_text()
    add_keys("enforce: false")
    assert "gates nothing (watch mode)" in install("--no-apply", "--yes").stderr

    config.write_text(enforced)
    cluster.objects += yaml.safe_load_all(policies)
    assert "The gate is installed already" in install("--no-apply", "--yes").stderr


@pytest.mark.deep
@pytest.mark.parametrize(("kind", "off"), [("MetalMachine", ["preconditions.hosts"]), ("DevMachine", [])])
def test_status_misses_the_host_check_only_for_a_provider_that_has_one(
    run: Run, cluster: Installation, monkeypatch: pytest.MonkeyPatch, kind: str, off: list[str]
) -> None:
    run("init", *IMAGE)
    add_keys("preconditions: {hosts: false}")
    cluster.apply(load("rollout.yaml"))
    inventory = {("infrastructure.cluster.x-k8s.io", f"{kind}Template"): None}
    monkeypatch.setattr("workflows.live.output.status_builder.INVENTORY_READERS", inventory)
    assert json.loads(run("status", "-o", "json").stdout)["safeguards"]["off"] == off
