"""The key `hosts.rebootFreed` in the config file, and what it exports."""

from pathlib import Path

import pytest

from guards.flags import read_parameters
from guards.kube.argo.applied import read_installed_parameters
from guards.parameters import Parameters
from guards.shared.naming import HOSTS_FOLDER, TALOS_FOLDER
from tests.support.hosts.permissions import granted
from tests.support.site import only_line
from workflows.manifests.hooks import templates
from workflows.site import Site, SiteError, load
from workflows.template import build, build_drill_template

REBOOT = "hosts: {rebootFreed: true}"
SIDERO = "{name: lab, infrastructure: {version: v1alpha3, machines: MetalMachine, templates: MetalMachineTemplate}}"
OTHER = "{name: dev, infrastructure: {version: v1beta2, machines: DevMachine, templates: DevMachineTemplate}}"


def site(folder: Path, *keys: str, enforce: str = "true", clusters: str = SIDERO) -> Site:
    lines = ('image: {tag: "1"}', f"enforce: {enforce}", *keys, f"clusters: [{clusters}]")
    (folder / "rollout.yaml").write_text("\n".join(lines))
    return load(folder / "rollout.yaml")


def parameters(config: Site, cluster: str = "lab") -> Parameters:
    return read_parameters({**read_installed_parameters(build(config), "default", cluster)})


def with_credential(template: dict, secret: str = "capi-rollout-talos") -> set[str]:
    """Return the names of the steps that mount the Secret."""
    return {
        step["name"]
        for step in template["spec"]["templates"]
        for volume in step.get("volumes", ())
        if volume.get("secret", {}).get("secretName") == secret
    }


def mounts_of(step: dict) -> list[str]:
    return [mount["mountPath"] for mount in step.get("script", {}).get("volumeMounts", ())]


@pytest.mark.thorough
def test_no_host_is_rebooted_and_no_credential_mounted_by_default(tmp_path):
    config = site(tmp_path, "preconditions: {hosts: true}")
    assert not parameters(config).reboot_freed
    assert with_credential(build(config)) == set()


@pytest.mark.thorough
def test_only_the_steps_that_ask_etcd_can_mount_the_credential(tmp_path):
    template = build(site(tmp_path, "remediation: {talosSecret: own}\nwindows: [sat 22:00 6h]"))
    replaces, remediates = "inputs.parameters.replaceMachine != ''", "workflow.outputs?.parameters?.asksEtcd == '1'"
    for condition, steps in (
        (replaces, {"preflight"}),
        (f"{replaces} || {remediates}", {"control-plane"}),
        (remediates, {"workers", "wait"}),
    ):
        assert with_credential(template, f"{{{{={condition} ? 'own' : 'capi-rollout-no-secret'}}}}") == steps
    for step in template["spec"]["templates"]:
        assert TALOS_FOLDER not in mounts_of(step)
        if HOSTS_FOLDER in mounts_of(step):
            assert "replaceMachine" in [parameter["name"] for parameter in step["inputs"]["parameters"]]


def test_setting_reaches_the_run_and_turns_on_the_hosts_precondition(tmp_path):
    received = parameters(site(tmp_path, REBOOT, only_line()))
    assert received.reboot_freed
    assert list(received.preconditions.probes) == ["hosts"]


@pytest.mark.thorough
def test_setting_applies_only_to_the_clusters_that_use_sidero(tmp_path):
    config = site(tmp_path, REBOOT, clusters=f"{SIDERO}, {OTHER}")
    assert parameters(config, "lab").reboot_freed
    assert not parameters(config, "dev").reboot_freed


def test_submitter_cannot_turn_the_setting_on(tmp_path):
    arguments = build(site(tmp_path, REBOOT))["spec"]["arguments"]["parameters"]
    assert "rebootFreed" not in [argument["name"] for argument in arguments]


def test_setting_adds_nothing_to_the_permissions_of_the_precondition(tmp_path):
    of_precondition, of_setting = (granted(site(tmp_path, key)) for key in ("preconditions: {hosts: true}", REBOOT))
    assert of_setting == of_precondition


@pytest.mark.thorough
def test_steps_and_drill_mount_the_configured_secret(tmp_path):
    config = site(tmp_path, REBOOT, "remediation: {talosSecret: own}")
    assert with_credential(build(config), "own") >= {"preflight", "control-plane", "workers"}
    assert "report" not in with_credential(build(config), "own")
    assert with_credential(build_drill_template(config, templates.build_templates(config)), "own")


@pytest.mark.thorough
def test_setting_does_not_enable_remediation_even_with_max_remediations(tmp_path):
    config = site(tmp_path, REBOOT, "parameters: {maxRemediations: 2}")
    mounts = [mount for step in build(config)["spec"]["templates"] for mount in mounts_of(step)]
    assert HOSTS_FOLDER in mounts
    assert TALOS_FOLDER not in mounts
    assert "capi-rollout-remediator" not in repr(build(config))
    assert ("default", "machines", "delete") not in granted(config)


@pytest.mark.parametrize("change", [{"enforce": "false"}, {"clusters": OTHER}], ids=["watch mode", "no Sidero"])
def test_setting_without_an_enforced_sidero_cluster_is_an_error(tmp_path, change):
    with pytest.raises(SiteError, match=r"hosts\.rebootFreed: no cluster"):
        site(tmp_path, REBOOT, **change)
