"""The exported Workflows behave the same under any Argo `workflowDefaults`, and carry the configured controller
instance ID.
"""

from collections.abc import Callable
from typing import Any

import pytest
from pydantic import ValidationError

from tests.support.export.fixtures import Documents
from workflows import template
from workflows.manifests import backstop
from workflows.site import Site

Spec = dict[str, Any]
LABEL = "workflows.argoproj.io/controller-instanceid"
DAY = 86_400
DEFAULTS: Spec = {
    "onExit": "notify",
    "activeDeadlineSeconds": 30,
    "ttlStrategy": {"secondsAfterCompletion": 5, "secondsAfterSuccess": 5, "secondsAfterFailure": 5},
    "podGC": {"strategy": "OnPodCompletion"},
    "artifactGC": {"strategy": "OnWorkflowCompletion"},
    "retryStrategy": {"retryPolicy": "Always"},
    "serviceAccountName": "other",
    "automountServiceAccountToken": False,
    "templateDefaults": {
        "timeout": "30s",
        "activeDeadlineSeconds": 30,
        "failFast": True,
        "daemon": True,
        "serviceAccountName": "other",
        "automountServiceAccountToken": False,
        "retryStrategy": {"limit": "3", "retryPolicy": "Always", "backoff": {"duration": "1s", "maxDuration": "30s"}},
    },
}


def merged(defaults: Any, own: Any) -> Any:
    """Merge as Argo does: mappings key by key, with the template's value replacing the default."""
    if isinstance(defaults, dict) and isinstance(own, dict):
        return defaults | {key: merged(defaults.get(key), value) for key, value in own.items()}
    return own


def effective(manifest: Spec) -> tuple[Spec, dict[str, Spec]]:
    """Return the spec and the templates by name, as the controller executes them."""
    spec = merged(DEFAULTS, manifest["spec"])
    return spec, {each["name"]: merged(spec["templateDefaults"], each) for each in spec["templates"]}


def with_argo(site: Site, **argo: object) -> Site:
    return Site.model_validate(site.model_dump(by_alias=True) | {"argo": argo})


@pytest.mark.thorough
def test_report_step_is_never_retried_even_if_argos_workflow_defaults_configure_retries(site: Site) -> None:
    spec, steps = effective(template.build(site))
    retry = steps[spec["onExit"]]["retryStrategy"]
    assert (spec["onExit"], retry["limit"]) == ("report", "0")
    assert retry["retryPolicy"] == "OnError", "otherwise Argo replaces the exit code with 'No more retries left'"
    assert steps["rollout"]["failFast"] is False


@pytest.mark.parametrize(("build", "kept"), [(template.build, 7 * DAY), (backstop.workflow_template, DAY)])
def test_workflow_defaults_do_not_shorten_workflow_or_pod_retention(
    rich_site: Site, build: Callable[[Site], Spec], kept: int
) -> None:
    spec, steps = effective(build(rich_site))
    assert spec["ttlStrategy"] == dict.fromkeys(DEFAULTS["ttlStrategy"], kept)
    (selected,) = spec["podGC"]["labelSelector"]["matchLabels"]
    assert selected not in repr((steps, spec.get("podMetadata")))


@pytest.mark.parametrize("build", [backstop.workflow_template, lambda site: template.build_drill_template(site, [])])
def test_passes_and_drills_override_the_default_exit_handler_without_a_pod(
    rich_site: Site, build: Callable[[Site], Spec]
) -> None:
    """Argo prefers `onExit` to `hooks.exit`. It exempts an exit handler from the deadline, so that must end at once."""
    spec, steps = effective(build(rich_site))
    assert steps[spec["onExit"]]["suspend"] == {"duration": "0s"}


def test_report_artifact_is_not_garbage_collected_by_workflow_defaults(site: Site) -> None:
    spec, _ = effective(template.build(with_argo(site, artifacts=True)))
    assert spec["artifactGC"] == {"strategy": "Never"}


@pytest.mark.parametrize("build", [template.build, backstop.workflow_template])
def test_workflow_defaults_do_not_override_step_service_account_or_timeouts(
    rich_site: Site, build: Callable[[Site], Spec]
) -> None:
    spec, steps = effective(build(with_argo(rich_site, deadline="8760h")))
    pods = [step for step in steps.values() if "script" in step]
    assert pods
    assert spec["automountServiceAccountToken"] is True
    for step in pods:
        assert step["serviceAccountName"].startswith("capi-rollout-")
        assert step["automountServiceAccountToken"] is True
        assert step["daemon"] is False
        assert (step["timeout"], step["retryStrategy"]["backoff"]["maxDuration"]) == ("8760h", "8760h")
        assert int(step["activeDeadlineSeconds"]) >= spec["activeDeadlineSeconds"] > 30


@pytest.mark.parametrize(("argo", "seconds"), [({}, 2 * DAY), ({"deadline": "96h30m"}, 4 * DAY + 1800)])
def test_argo_deadline_setting_determines_workflow_active_deadline_seconds_in_watch_mode(
    site: Site, argo: Spec, seconds: int
) -> None:
    watching = site.model_copy(update={"enforce": False})
    assert template.build(with_argo(watching, **argo))["spec"]["activeDeadlineSeconds"] == seconds


@pytest.mark.parametrize(
    "argo", [{"deadline": "0s"}, {"deadline": "8761h"}, {"deadline": "48"}, {"instanceID": ""}, {"instanceID": "{{a}}"}]
)
def test_config_validation_rejects_an_invalid_argo_deadline_or_instance_id(site: Site, argo: Spec) -> None:
    with pytest.raises(ValidationError, match=next(iter(argo))):
        with_argo(site, **argo)


@pytest.mark.thorough
def test_configured_argo_instance_id_is_set_on_every_manifest_that_starts_a_run(
    rich_site: Site, parsed: Callable[[Site], Documents]
) -> None:
    documents = [each for file in parsed(with_argo(rich_site, instanceID="platform")).values() for each in file]
    own = [each for each in documents if each.get("kind") in ("WorkflowTemplate", "CronWorkflow")]
    (sensor,) = (each for each in documents if each.get("kind") == "Sensor")
    triggered = [each["template"]["k8s"]["source"]["resource"] for each in sensor["spec"]["triggers"]]
    assert [each["metadata"]["labels"][LABEL] for each in (*own, *triggered)] == ["platform"] * 6
    (resync,) = (each for each in own if each["spec"].get("entrypoint") == "backstop")
    assert {"name": "instanceId", "value": "platform"} in resync["spec"]["templates"][0]["inputs"]["parameters"]


def test_instance_id_label_is_absent_when_not_configured(rich_files: Documents) -> None:
    """A controller without an instance ID ignores every object with the label, even an empty one."""
    assert LABEL not in repr(rich_files)
