"""`export` and `install` say once what a config file gains from the safe defaults, and `install` gates first."""

import json
import shutil
from pathlib import Path
from unittest.mock import Mock

import pytest
import yaml

from guards.shared.naming import SAFE_DEFAULTS_ANNOTATION
from workflows.exporter.upgrade_notes import describe_upgrade
from workflows.install import manifests
from workflows.manifests.argocd import PATCH_COMMAND
from workflows.site import load
from workflows.yamls.header import TEMPLATE_PATH

pytestmark = pytest.mark.thorough
SIDERO = {"version": "v1alpha3", "machines": "MetalMachine", "templates": "MetalMachineTemplate"}
CONFIG = {
    "image": {"name": "registry.test/lab/guards", "tag": "1"},
    "clusters": [{"name": "homelab", "infrastructure": SIDERO}],
}
NEWS = "you gain"
GAINS = ("enforce: false", "protect: false", "backstop: false", "disruptionBudgets", "stop")
NEEDS = ("capi-rollout connect", "registries", "siderolabs/talosctl", "distroless/python3", "host-power", "`volumes`")
HOOKS = {"afterMachine": [{"name": "mine", "templateRef": {"name": "mine", "template": "main"}}]}


def configure(**keys):
    Path("rollout.yaml").write_text(yaml.safe_dump(CONFIG | keys))


def export_without_safe_defaults(run, **keys):
    """Leave an overlay in watch mode whose template has no mark, and a config file with these keys."""
    configure(enforce=False, backstop=False)
    assert run("export").exit_code == 0
    template = Path(TEMPLATE_PATH)
    template.write_text(template.read_text().replace(SAFE_DEFAULTS_ANNOTATION, "other"))
    configure(**keys)


def test_export_lists_gains_and_needs_until_it_has_written_the_overlay(run, cluster):
    export_without_safe_defaults(run, remediation={"enabled": True})
    checked = run("export", "--check", "-o", "json")
    assert NEWS in checked.stderr
    assert json.loads(checked.stdout)["changes"]

    output = run("export").stderr
    assert [part for part in (*GAINS, *NEEDS, "reboot-delete") if part not in output] == []
    assert [output.count(part) for part in (NEWS, PATCH_COMMAND, "capi-rollout connect", "CRD")] == [1, 1, 1, 1]

    assert "connect" not in run("export").stderr
    configure(soak="10m")
    later = run("export").stderr
    assert (NEWS in later, PATCH_COMMAND in later) == (False, False)


@pytest.mark.parametrize("tag", ["1", "2"])
def test_new_backstop_needs_no_edit_of_a_kustomization_that_is_as_it_was_exported(run, cluster, tag):
    export_without_safe_defaults(run, image=CONFIG["image"] | {"tag": tag})
    assert run("export", "--image").exit_code == 0
    assert run("export", "--check").exit_code == 0


def test_list_of_resources_that_the_user_has_changed_is_left_alone(run, cluster):
    export_without_safe_defaults(run)
    kustomization = Path(TEMPLATE_PATH.with_name("kustomization.yaml"))
    edited = kustomization.read_text().replace("resources:\n", "resources:\n- ../mine\n")
    kustomization.write_text(edited)
    assert "capi-rollout-backstop-workflowtemplate.yaml" in run("export").stderr
    assert kustomization.read_text() == edited


def test_first_export_gains_nothing_but_names_the_health_patch(run, cluster):
    configure()
    output = run("export").stderr
    assert (NEWS in output, PATCH_COMMAND in output) == (False, True)


def test_keys_that_the_file_sets_are_no_gain(run, cluster):
    export_without_safe_defaults(
        run, enforce=True, tryHooks=False, hooks=HOOKS, preconditions={"images": True, "nodeTest": False}
    )
    output = run("export").stderr
    assert "disruptionBudgets" in output
    assert [
        part for part in ("enforce: false", "tryHooks: false", "registries", "distroless/python3") if part in output
    ] == []


@pytest.mark.parametrize(
    ("keys", "part", "is_said"),
    [
        ({"protect": True}, "`protect: true`", True),
        ({"protect": False, "clusters": [{"name": "homelab", "protect": True}]}, "`protect: true`", True),
        ({"protect": "strict"}, "protect", False),
        ({"hooks": HOOKS}, "tryHooks", True),
        ({}, "tryHooks", False),
        ({"hosts": {"rebootFreed": True}}, "without a BMC", False),
        ({"preconditions": {"waive": ["host-power"]}}, "without a BMC", False),
        ({"preconditions": {"allVolumes": False}}, "`volumes`", False),
        ({}, "only workers", True),
        ({"enforce": True}, "only workers", False),
        ({"backstop": "all"}, "only workers", False),
    ],
)
def test_notes_say_only_what_is_true_of_the_file(keys, part, is_said, tmp_path):
    (path := tmp_path / "rollout.yaml").write_text(yaml.safe_dump(CONFIG | keys))
    assert (part in "".join(describe_upgrade(load(path)))) is is_said


def test_watch_mode_without_a_backstop_gains_nothing(run, cluster):
    export_without_safe_defaults(run, enforce=False, backstop=False)
    assert NEWS not in run("export").stderr


def test_install_says_it_once_for_the_overlay_and_the_installation(run, install, cluster):
    export_without_safe_defaults(run)
    cluster.apply(load("rollout.yaml"))
    del cluster.the("WorkflowTemplate", "capi-rollout-orchestrator")["metadata"]["annotations"]
    for _ in ("both are outdated", "only the installation is"):
        output = install("--no-apply", "--yes").stderr
        assert (output.count(NEWS), output.count(PATCH_COMMAND)) == (1, 1)

    cluster.apply(load("rollout.yaml"))
    assert NEWS not in install("--no-apply", "--yes").stderr


def test_both_commands_say_that_the_other_stop_rule_is_ignored(run, install):
    configure(stopUntilSubmit=False)
    for output in (run("export").stderr, install("--no-apply", "--yes").stderr):
        assert output.count("stopUntilSubmit") == 1


@pytest.mark.parametrize("fails", [False, True])
def test_nothing_that_starts_a_run_is_applied_before_the_gate(run, install, cluster, monkeypatch, fails):
    export_without_safe_defaults(run, bundle=True)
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


@pytest.mark.parametrize(("kind", "reads_schema"), [("ConfigMap", False), ("Deployment", True)])
def test_kubectl_reads_the_servers_schema_only_for_a_kind_that_the_user_has_added(monkeypatch, kind, reads_schema):
    kubectl = Mock(return_value=f"kind: RolloutPermit\n---\nkind: {kind}\nspec:\n  kind: Nested\n")
    monkeypatch.setattr(manifests, "_run_kubectl", kubectl)
    monkeypatch.setattr(manifests.gates, "require_safe_apply", Mock())
    monkeypatch.setattr(manifests.management, "install_permit_crd", Mock())
    manifests._apply(Mock(), Mock(), Path(), None, {"RolloutPermit", "ConfigMap"})
    _build, *applies = kubectl.call_args_list
    assert ["--openapi-patch=false" not in call.args[0] for call in applies] == [reads_schema] * 2
