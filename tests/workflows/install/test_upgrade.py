"""An overlay in watch mode gets the gate: `export` names the steps, and `install` applies the gate first."""

import shutil
from pathlib import Path
from unittest.mock import Mock

import pytest
import yaml

from workflows.install import manifests
from workflows.manifests.argocd import PATCH_COMMAND
from workflows.yamls.header import TEMPLATE_PATH

pytestmark = pytest.mark.thorough
SIDERO = {"version": "v1alpha3", "machines": "MetalMachine", "templates": "MetalMachineTemplate"}
CONFIG = {
    "image": {"name": "registry.test/lab/guards", "tag": "1"},
    "clusters": [{"name": "homelab", "infrastructure": SIDERO}],
}


def configure(**keys):
    Path("rollout.yaml").write_text(yaml.safe_dump(CONFIG | keys))


def export_in_watch_mode(run, **keys):
    """Leave an overlay in watch mode, and a config file with these keys."""
    configure(enforce=False, backstop=False)
    assert run("export").exit_code == 0
    configure(**keys)


def test_export_names_the_steps_for_a_new_gate_once(run, cluster):
    export_in_watch_mode(run)
    output = run("export").stderr
    assert [output.count(part) for part in (PATCH_COMMAND, "capi-rollout connect", "CRD")] == [1, 1, 1]

    assert "connect" not in run("export").stderr
    configure(soak="10m")
    assert PATCH_COMMAND not in run("export").stderr


@pytest.mark.parametrize("tag", [pytest.param("1", marks=pytest.mark.deep), "2"])
def test_new_backstop_needs_no_edit_of_a_kustomization_that_is_as_it_was_exported(run, cluster, tag):
    export_in_watch_mode(run, image=CONFIG["image"] | {"tag": tag})
    assert run("export", "--image").exit_code == 0
    assert run("export", "--check").exit_code == 0


def test_list_of_resources_that_the_user_has_changed_is_left_alone(run, cluster):
    export_in_watch_mode(run)
    kustomization = Path(TEMPLATE_PATH.with_name("kustomization.yaml"))
    edited = kustomization.read_text().replace("resources:\n", "resources:\n- ../mine\n")
    kustomization.write_text(edited)
    assert "capi-rollout-backstop-workflowtemplate.yaml" in run("export").stderr
    assert kustomization.read_text() == edited


@pytest.mark.deep
def test_first_export_names_the_health_patch(run, cluster):
    configure()
    assert PATCH_COMMAND in run("export").stderr


@pytest.mark.deep
def test_both_commands_say_that_the_other_stop_rule_is_ignored(run, install):
    configure(stopUntilSubmit=False)
    for output in (run("export").stderr, install("--no-apply", "--yes").stderr):
        assert output.count("stopUntilSubmit") == 1


@pytest.mark.parametrize("fails", [False, True])
def test_nothing_that_starts_a_run_is_applied_before_the_gate(run, install, cluster, monkeypatch, fails):
    export_in_watch_mode(run, bundle=True)
    applied = []

    def kubectl(arguments, stdin=""):
        if "kustomize" in arguments:
            files = sorted(Path("overlay/management").glob("*/*.yaml"))
            documents = [each for file in files for each in yaml.safe_load_all(file.read_text()) if "metadata" in each]
            return yaml.safe_dump_all(documents)
        applied.append([each["kind"] for each in yaml.safe_load_all(stdin)])
        if fails:
            raise manifests.CommandError(manifests.Exit.REFUSED, "kubectl failed")
        return ""

    monkeypatch.setattr(shutil, "which", {"kubectl": "kubectl"}.get)
    monkeypatch.setattr(manifests, "_run_kubectl", kubectl)
    monkeypatch.setattr(manifests.objects, "list_exported", lambda _: [])
    monkeypatch.setattr(manifests.management, "install_permit_crd", lambda _: applied.append(["CRD"]))
    monkeypatch.setattr("workflows.install.command._run_doctor", lambda *_: None)
    assert (install("--yes", "--no-sync-period").exit_code != 0) is fails

    crd, gate, *others = applied
    assert [*crd, *dict.fromkeys(gate)] == [
        "CRD", "RolloutPermit", "ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding",
    ]  # fmt: skip
    assert [{"Sensor", "CronWorkflow"} <= set(kinds) for kinds in others] == ([] if fails else [True])
    assert all(set(gate).isdisjoint(kinds) for kinds in others), "the gate is applied only once"
    assert not [request for request in cluster.seen if request.startswith("POST") and "/workflows" in request]


@pytest.mark.deep
@pytest.mark.parametrize(("kind", "reads_schema"), [("ConfigMap", False), ("Deployment", True)])
def test_kubectl_reads_the_servers_schema_only_for_a_kind_that_the_user_has_added(monkeypatch, kind, reads_schema):
    kubectl = Mock(return_value=f"kind: RolloutPermit\n---\nkind: {kind}\nspec:\n  kind: Nested\n")
    monkeypatch.setattr(manifests, "_run_kubectl", kubectl)
    monkeypatch.setattr(manifests.gates, "require_safe_apply", Mock())
    monkeypatch.setattr(manifests.management, "install_permit_crd", Mock())
    manifests._apply(Mock(), Mock(), Path(), None, {"RolloutPermit", "ConfigMap"})
    _build, *applies = kubectl.call_args_list
    assert ["--openapi-patch=false" not in call.args[0] for call in applies] == [reads_schema] * 2
