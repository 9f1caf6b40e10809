"""What a newer version has stored is refused, and left as it is."""

import copy
import json

import pytest

from guards.exits import Exit
from guards.kube.access import LEASE, ROLLOUT_PERMIT
from guards.kube.errors import Malformed
from guards.kube.lease.annotations import parse_lease_state, parse_request_record
from guards.kube.migrations.newer import NewerFormat
from guards.kube.permits import STATUS_FIELDS, parse_gate
from guards.parameters import CONTRACT
from guards.shared.naming import lease_name, permit_name
from tests.compat.test_stored_formats import CONFIGS, LATEST
from tests.compat.test_stored_state import stored
from tests.rollouts.unattended.installation import PASS, Installation
from tests.support.simulator import permit_edits
from tests.support.status.ended import report
from workflows import export
from workflows.exporter.errors import Unreadable
from workflows.manifests.admission.objects import build_crd
from workflows.yamls.header import TEMPLATE_PATH

NEXT_CONTRACT = str(int(CONTRACT) + 1)


def add_key(document, path):
    for key in path.split():
        document = document[int(key) if isinstance(document, list) else key]
    document["future"] = "value"


def add_to_annotation(lease, name, path):
    annotations = lease["metadata"]["annotations"]
    document = json.loads(annotations.get(f"capi-rollout/{name}", "{}"))
    add_key(document, path)
    annotations[f"capi-rollout/{name}"] = json.dumps(document)


@pytest.mark.parametrize(
    ("name", "path"),
    [
        ("future", ""),
        ("outcome", ""),
        ("progress", ""),
        ("progress", "memory"),
        ("request", ""),
        ("request", "stop"),
        ("request", "request submission"),
    ],
)
def test_lease_with_an_unknown_key_is_refused(name, path):
    lease = stored("request_stopped", LATEST)["Lease"]
    add_to_annotation(lease, name, path)
    with pytest.raises(NewerFormat, match=r"Lease default/capi-rollout-homelab .*future.*upgrade"):
        (parse_request_record if name == "request" else parse_lease_state)(lease)


def with_run_state(**keys):
    lease = stored("held", LATEST)["Lease"]
    progress = json.loads(lease["metadata"]["annotations"]["capi-rollout/progress"])
    progress["memory"] |= keys
    lease["metadata"]["annotations"]["capi-rollout/progress"] = json.dumps(progress)
    return lease


@pytest.mark.parametrize("workflow", [{"future": "value"}, {"recorded_stop": {"future": "value"}}])
def test_run_state_with_a_nested_unknown_key_is_refused(workflow):
    with pytest.raises(NewerFormat, match=r"progress\.workflow.*future"):
        parse_lease_state(with_run_state(workflow=workflow))


def test_nested_keys_of_earlier_run_states_are_no_newer_format():
    stop = {"specs": {"MachineDeployment w": "a"}, "earlier_specs": {"MachineDeployment w": "b"}, "interrupted": True}
    workflow = {"approved": True, "display": {"full": True}, "has_slot": True, "suspended": True}
    assert parse_lease_state(
        with_run_state(workflow=workflow | {"earlier_stop": stop, "recorded_stop": stop})
    ).run_state


def test_durations_with_an_unknown_key_are_refused():
    lease = stored("held", LATEST)["Lease"]
    annotations = lease["metadata"]["annotations"]
    annotations["capi-rollout/pace"] = annotations["capi-rollout/pace"].replace('"turn"', '"future": 1, "turn"')
    with pytest.raises(NewerFormat, match=r"pace.*future"):
        parse_lease_state(lease)


def test_unknown_ending_does_not_pass_for_a_failure():
    lease = stored("request_continued", LATEST)["Lease"]
    annotations = lease["metadata"]["annotations"]
    annotations["capi-rollout/request"] = annotations["capi-rollout/request"].replace('"failed"', '"future"')
    with pytest.raises(Malformed, match="ending"):
        parse_request_record(lease)


def test_annotation_of_another_tool_is_no_newer_format():
    lease = stored("held", LATEST)["Lease"]
    lease["metadata"]["annotations"]["example.org/future"] = "value"
    assert parse_lease_state(lease) == parse_lease_state(stored("held", LATEST)["Lease"])


@pytest.mark.parametrize(
    "path", ["", "permits 0", "workloads", "replacements w-1", "replacements w-1 baseline workloads 0"]
)
def test_rollout_permit_with_an_unknown_key_is_refused(path):
    permit = stored("workload_broken", LATEST)["RolloutPermit"]
    permit["status"]["permits"] = stored("permitted", LATEST)["RolloutPermit"]["status"]["permits"]
    add_key(permit["status"], path)
    with pytest.raises(NewerFormat, match=r"RolloutPermit default/capi-rollout-homelab .*future"):
        parse_gate(permit)


def test_every_status_field_of_the_crd_is_known():
    (version,) = build_crd()["spec"]["versions"]
    assert version["schema"]["openAPIV3Schema"]["properties"]["status"]["properties"].keys() == STATUS_FIELDS


def test_replacement_with_an_unknown_cause_is_refused():
    permit = stored("workload_broken", LATEST)["RolloutPermit"]
    permit["status"]["replacements"]["w-1"]["cause"] = "future"
    with pytest.raises(NewerFormat, match="future"):
        parse_gate(permit)


@pytest.mark.thorough
@pytest.mark.parametrize("name", ["future", "outcome", "request", "RolloutPermit"])
def test_runs_and_the_backstop_remove_no_machine_and_keep_the_newer_data(name):
    site = Installation()
    site.push("w")
    site.submit()
    site.live(2 * PASS)
    removed = list(site.removed)
    lease = copy.deepcopy(site.get(LEASE, "default", lease_name("homelab")))
    if name == "RolloutPermit":
        record = {"pool": "workers/w", "openedAt": "2026-01-05T00:00:00Z", "future": "value"}
        permit_edits.patch(site, replacements={"w-1": record})
    else:
        add_to_annotation(lease, name, "")
        site.update(LEASE, "default", lease)

    site.referee.check = lambda: None  # the judge reads the same objects
    site.push("cp", "w")
    site.submit()
    site.live(PASS)
    assert site.removed == removed
    assert site.runs[-1].exit in (Exit.REFUSED, Exit.CONTRACT)
    if name == "RolloutPermit":
        assert site.get(ROLLOUT_PERMIT, "default", permit_name("homelab"))["status"]["replacements"] == {"w-1": record}
    else:
        key = f"capi-rollout/{name}"
        kept = site.get(LEASE, "default", lease_name("homelab"))["metadata"]["annotations"]
        assert kept[key] == lease["metadata"]["annotations"][key]


@pytest.mark.thorough
def test_workflow_of_a_higher_contract_is_refused():
    workflow = stored("over_budget", LATEST)["Workflow"]
    node = next(iter(workflow["status"]["nodes"].values()))
    node["inputs"] = {"parameters": [{"name": "contract", "value": CONTRACT}]}
    assert report(workflow).run.exit == 3
    node["inputs"]["parameters"][0]["value"] = NEXT_CONTRACT
    with pytest.raises(NewerFormat, match=f"Workflow .*contract {NEXT_CONTRACT}"):
        report(workflow)


@pytest.mark.thorough
def test_overlay_of_a_higher_contract_is_not_overwritten(tmp_path):
    config, template = tmp_path / "rollout.yaml", tmp_path / TEMPLATE_PATH
    config.write_text(CONFIGS[f"{LATEST}/example"]["config"])
    export(config, tmp_path)
    template.write_text(template.read_text().replace(f'value: "{CONTRACT}"', f'value: "{NEXT_CONTRACT}"'))
    config.write_text(CONFIGS[f"{LATEST}/options"]["config"])
    before = {path: path.read_bytes() for path in tmp_path.rglob("*.yaml")}
    with pytest.raises(Unreadable, match=f"newer format.*contract {NEXT_CONTRACT}"):
        export(config, tmp_path)
    assert {path: path.read_bytes() for path in tmp_path.rglob("*.yaml")} == before
