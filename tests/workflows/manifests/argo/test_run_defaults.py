"""Default values of run parameters in the WorkflowTemplate and its steps."""

import pytest

from guards.flags import read_parameters
from guards.parameters import KNOBS
from guards.shared.site_values import read_site_values
from workflows.exporter.setting_notes import collect_setting_notes
from workflows.manifests.settings import format_site_values, parameter_default
from workflows.site import Site


def changed(site: Site, parameters: dict[str, str] | None = None, **changes: object) -> Site:
    """Return the config with top-level `changes`, and with `parameters` set on its only cluster."""
    document = site.model_dump(by_alias=True)
    (cluster,) = document["clusters"]
    return Site.model_validate(document | {"clusters": [cluster | {"parameters": parameters or {}}]} | changes)


@pytest.mark.parametrize(("enabled", "acts"), [(True, "2"), (False, "0")])
def test_max_remediations_defaults_to_two_only_if_remediation_is_enabled(site: Site, enabled: bool, acts: str) -> None:
    found = changed(site, remediation={"enabled": enabled})
    known = {knob.name: parameter_default(found, knob) for knob in KNOBS}
    assert (known["maxRemediations"], known["workersTimeout"], known["clusterName"]) == (acts, "60m", None)


def test_exported_per_cluster_settings_contain_only_parameters_that_a_cluster_overrides(watch_site: Site) -> None:
    assert format_site_values(watch_site) == ""
    found = changed(watch_site, {"workersTimeout": "4h"})
    assert read_site_values(format_site_values(found)) == {
        "": {"workersTimeout": "60m"},
        "default/homelab": {"workersTimeout": "4h"},
    }


def test_configured_maintenance_windows_are_passed_to_workflow_steps_and_to_the_cli(watch_site: Site) -> None:
    found = changed(watch_site, windows=["sat 22:00 6h", "sun 22:00 6h"])
    told = {"windows": "sat 22:00 6h; sun 22:00 6h"}
    assert read_site_values(format_site_values(found)) == {"": told}
    assert found.parameters_of("default", "homelab") == told
    assert (
        read_parameters({"clusterName": "homelab", "siteValues": format_site_values(found)}).windows.text
        == told["windows"]
    )


@pytest.mark.parametrize(
    ("parameters", "too_short"),
    [
        ({"stuckAfter": "2h"}, ["controlPlaneTimeout", "workersTimeout"]),
        ({"stuckAfter": "45m"}, ["controlPlaneTimeout"]),
        ({"workersTimeout": "20m"}, ["workersTimeout"]),
        ({"stuckAfter": "44m"}, []),
        ({"stuckAfter": "2h", "controlPlaneTimeout": "3h", "workersTimeout": "3h"}, []),
    ],
)
def test_export_notes_a_timeout_that_comes_before_stuck_after(
    site: Site, parameters: dict[str, str], too_short: list[str]
) -> None:
    notes = " ".join(note for note in collect_setting_notes(changed(site, parameters)) if "stuckAfter" in note)
    assert [name for name in ("controlPlaneTimeout", "workersTimeout") if name in notes] == too_short
