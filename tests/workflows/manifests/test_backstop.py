"""Tests of the exported backstop (periodic resync) CronWorkflow.

It is on by default, has its own ServiceAccount, replaces a hung pass, and only references its WorkflowTemplate.
"""

from typing import Any

import pytest

from guards.parameters import CONTRACT
from guards.subcommand_parameters import BACKSTOP_SPECS
from tests.support.export.fleets import fleet
from tests.workflows.manifests.reading import part
from tests.workflows.manifests.test_control_planes import site as site_with
from workflows.exporter.overlay import required_kustomizations
from workflows.exporter.setting_notes import collect_setting_notes
from workflows.manifests import rbac
from workflows.manifests.backstop import exported_templates, workflow_template
from workflows.site import Site

TEMPLATE = "argo-workflows/capi-rollout-backstop-workflowtemplate.yaml"
CRON = "capi-rollout/cron-workflow-capi-rollout.yaml"
INFRASTRUCTURE = {"version": "v1alpha3", "machines": "MetalMachine", "templates": "MetalMachineTemplate"}
SHORT = {
    "image": {"name": "registry.test/guards", "tag": "1"},
    "clusters": [{"name": "lab", "infrastructure": INFRASTRUCTURE}],
}


@pytest.fixture
def backstop(rich_files: Any) -> dict[str, Any]:
    return rich_files[TEMPLATE][0]


@pytest.mark.thorough
@pytest.mark.parametrize(("settings", "is_exported"), [({}, True), ({"backstop": False}, False)])
def test_backstop_is_exported_unless_it_is_turned_off(settings: dict[str, Any], is_exported: bool) -> None:
    site = Site.model_validate(SHORT | settings)
    files = [name for content in required_kustomizations(site).values() for name in content.get("resources", ())]

    assert (CRON.partition("/")[2] in files) is is_exported
    assert any("backstop" in role.name for role in rbac.list_bound_roles(site)) is is_exported


def test_periodic_resync_manifests_are_listed_in_the_kustomizations(rich_site: Site) -> None:
    contents = {path.parent.name: content for path, content in required_kustomizations(rich_site).items()}
    for file in (TEMPLATE, CRON):
        folder, name = file.split("/")
        assert name in contents[folder]["resources"]


@pytest.mark.thorough
def test_cron_workflow_replaces_a_hung_pass_and_references_its_template(rich_files: Any) -> None:
    """If Argo is restricted to template references, a CronWorkflow with inline templates would never run."""
    (cron,) = rich_files[CRON]

    assert cron["spec"]["concurrencyPolicy"] == "Replace"
    assert (cron["spec"]["successfulJobsHistoryLimit"], cron["spec"]["failedJobsHistoryLimit"]) == (1, 3)
    assert len(cron["spec"]["schedules"]) == 1
    assert cron["spec"]["workflowSpec"] == {"workflowTemplateRef": {"name": "capi-rollout-backstop"}}
    assert cron["metadata"]["namespace"] == rich_files[TEMPLATE][0]["metadata"]["namespace"] == "argo"


def test_backstop_uses_its_own_service_account(backstop: dict[str, Any]) -> None:
    assert backstop["spec"]["serviceAccountName"] == "capi-rollout-backstop"
    assert part(backstop, "backstop")["serviceAccountName"] == "capi-rollout-backstop"


def test_periodic_resync_covers_every_configured_namespace(backstop: dict[str, Any]) -> None:
    inputs = {row["name"]: row["value"] for row in part(backstop, "backstop")["inputs"]["parameters"]}

    assert inputs == {
        "namespaces": "default,lab",
        "clusters": "default/homelab,lab/lab",
        "controlPlanes": (
            "default/TalosControlPlane,default/KubeadmControlPlane,lab/TalosControlPlane,lab/KubeadmControlPlane"
        ),
        "starts": "lost-events",
        "workflowNamespace": "{{workflow.namespace}}",
        "contract": CONTRACT,
    }
    assert {*inputs, "instanceId", "controlPlanes", "skipClusters", "pingSecret"} == {
        knob.name for knob in BACKSTOP_SPECS
    }


def test_backstop_pod_spec_matches_rollout_step_pod(backstop: dict[str, Any], rich_files: Any) -> None:
    """The backstop pod has the same security settings, image and resources as a rollout pod; only the subcommand
    and the Secrets differ.
    """
    (template,) = rich_files["argo-workflows/capi-rollout-workflowtemplate.yaml"]
    script, report = part(backstop, "backstop")["script"], part(template, "report")["script"]

    assert script == report | {
        "command": ["python", "-m", "guards", "backstop"],
        "volumeMounts": script["volumeMounts"],
    }
    for key in ("securityContext", "tolerations"):
        assert backstop["spec"][key] == template["spec"][key]
    assert part(backstop, "backstop")["volumes"][0] == part(template, "report")["volumes"][0]
    assert "strategy" not in backstop["spec"]["podGC"], "a round's log stays as long as the round"


def test_backstop_workflows_have_deadline_and_ttl(backstop: dict[str, Any]) -> None:
    assert backstop["spec"]["activeDeadlineSeconds"] == 600
    assert set(backstop["spec"]["ttlStrategy"].values()) == {86_400}


def inputs_of(step: dict[str, Any]) -> dict[str, str]:
    return {row["name"]: row["value"] for row in step["inputs"]["parameters"]}


def secrets_of(step: dict[str, Any]) -> set[str]:
    return {volume["secret"]["secretName"] for volume in step["volumes"] if "secret" in volume}


@pytest.mark.parametrize(("value", "starts"), [(True, "lost-events"), ("continue", "continue"), ("all", "all")])
def test_config_value_selects_the_runs_to_start(value: Any, starts: str) -> None:
    step = part(workflow_template(site_with(backstop=value)), "backstop")
    assert (inputs_of(step)["starts"], secrets_of(step)) == (starts, {"capi-rollout-kubeconfigs"})


@pytest.mark.parametrize(
    ("settings", "starts", "advice"),
    [
        ({}, "continue", "continue"),
        ({"events": {"enabled": False}}, "nothing", "none"),
        ({"events": {"enabled": False}, "backstop": "continue"}, "continue", "continue"),
        ({"events": {"enabled": False}, "backstop": True}, "lost-events", "lost-events"),
    ],
)
@pytest.mark.thorough
def test_default_starts_runs_only_with_events(settings: dict[str, Any], starts: str, advice: str) -> None:
    site = Site.model_validate(SHORT | settings)
    (rules,) = (rules for name, _, rules, _ in rbac.list_bound_roles(site) if name == "capi-rollout-backstop-run")

    assert inputs_of(part(workflow_template(site), "backstop"))["starts"] == starts
    assert site.parameters_of("default", "lab")["automaticRuns"] == advice
    assert any(rule.allows("create", "argoproj.io", "workflows") for rule in rules) is (starts != "nothing")


@pytest.mark.parametrize(
    ("settings", "is_noted"),
    [
        ({}, False),
        ({"backstop": False}, False),
        ({"events": {"enabled": False}}, True),
        ({"events": {"enabled": False}, "backstop": False}, True),
        ({"events": {"enabled": False}, "backstop": True}, False),
    ],
)
@pytest.mark.thorough
def test_export_says_if_nothing_starts_runs(settings: dict[str, Any], is_noted: bool) -> None:
    notes = collect_setting_notes(Site.model_validate(SHORT | settings))
    assert any("capi-rollout submit" in note and "backstop" in note for note in notes) is is_noted


def test_unsupported_control_plane_is_polled_but_not_listed() -> None:
    site = site_with(backstop="all", controlPlaneProvider="other")
    assert inputs_of(part(workflow_template(site), "backstop"))["controlPlanes"] == "none"
    (rules,) = (rules for name, _, rules, _ in rbac.list_bound_roles(site) if name == "capi-rollout-backstop")
    assert {rule.group for rule in rules} == {"cluster.x-k8s.io", "coordination.k8s.io", "capi-rollout.github.io"}


@pytest.mark.thorough
@pytest.mark.parametrize(("count", "is_split"), [(40, False), (600, True)])
def test_fleet_pings_last_and_only_if_every_step_agrees(count: int, is_split: bool) -> None:
    site = Site.model_validate(fleet(count, spread=True, width=63) | {"backstopPing": "ping"})
    first, *others = exported_templates(site)
    assert bool(others) is is_split
    assert "suspend" in part(first, first["spec"]["onExit"])
    by_name = {manifest["metadata"]["name"]: manifest for manifest in others}

    def called(call: dict[str, Any]) -> dict[str, Any]:
        reference = call.get("templateRef", call)
        return part(by_name[reference["name"]] if is_split else first, reference["template"])

    calls, (ping,) = part(first, "all")["steps"]
    clusters = []
    for call, condition in zip(calls, ping["when"].split(" && "), strict=True):
        assert condition == "{{steps." + call["name"] + ".outputs.parameters.may-ping}} == 1"
        assert "continueOn" not in call
        assert "pingSecret" not in inputs_of(called(call))
        names = inputs_of(called(call))["clusters"].split(",")
        receivers = {f"team-{int(name[-4:])}" for name in names}
        assert secrets_of(called(call)) == receivers | {"capi-rollout-kubeconfigs", "capi-rollout-talos"}
        clusters += names
    assert clusters == [f"{cluster.namespace}/{cluster.name}" for cluster in site.clusters]
    assert (inputs_of(called(ping))["pingSecret"], secrets_of(called(ping))) == ("ping", {"ping"})


@pytest.mark.thorough
def test_every_step_skips_an_untriggered_cluster_of_its_namespace() -> None:
    config = fleet(101, spread=False)
    config["clusters"][0]["trigger"] = False
    site = Site.model_validate(config)
    untriggered = f"{site.clusters[0].namespace}/{site.clusters[0].name}"
    first, *others = (step for step in workflow_template(site)["spec"]["templates"] if "script" in step)
    assert inputs_of(first)["skipClusters"] == untriggered
    assert {inputs_of(step)["skipClusters"] for step in others} == {untriggered}
