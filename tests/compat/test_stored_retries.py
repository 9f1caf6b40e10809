"""This version reads all that ca08c55c stored, which adds retries to the earlier formats."""

import json
import re

import pytest
from pydantic import TypeAdapter

from guards.core.history import Ended
from guards.kube.argo.history import read_history
from guards.kube.lease.annotations import encode_lease_state, parse_lease_state
from guards.kube.permits import matches_stored_status, parse_gate
from guards.shared.messages.remedies import Remedy
from tests.compat.test_stored_state import DEPARTURE, WITH_RECORDS, WITH_RETRIES, at, stored, values
from tests.support.status.ended import report

ENFORCED = (*WITH_RECORDS, "deadlocked", "last_copy", "retry_offered", "retried")
RETRY = "capi-rollout submit --cluster homelab --cluster-namespace default --replace a-3 --data-exists-elsewhere"


def as_recorded(remedy_or_step):
    remedy = TypeAdapter(Remedy).validate_python(remedy_or_step | {"start": None})
    purpose = remedy.purpose.replace("continue", "run")
    return remedy_or_step | {"text": remedy.last_step.text, "command": remedy.command, "purpose": purpose}


def leaves(value, path=""):
    """Yield each scalar of a JSON value with its path. Paths omit list indexes, because sets have no order.

    An `action` counts as the `command` that it prints, which is how the recordings have it.
    """
    if isinstance(value, dict) and "action" in value:
        value = as_recorded(value)
    if isinstance(value, dict):
        for key, child in value.items():
            yield from leaves(child, f"{path}.{key}")
    elif isinstance(value, list):
        for child in value:
            yield from leaves(child, path)
    elif path.endswith(".command"):  # `submit` has lost --machine
        yield path, re.sub(r"(?: --repair)? --machine (\S+)$", r" --replace \1 --data-exists-elsewhere", value)
    else:
        yield path, value


@pytest.mark.parametrize("name", [*ENFORCED, "over_budget"])
def test_lease_is_written_back_with_every_value(name):
    lease = stored(name, WITH_RETRIES)["Lease"]
    rewritten = encode_lease_state(parse_lease_state(lease))
    assert lease["metadata"]["annotations"]
    for key, text in lease["metadata"]["annotations"].items():
        assert set(leaves(json.loads(text))) <= set(leaves(json.loads(rewritten[key]))), key


@pytest.mark.parametrize("name", ENFORCED)
def test_rollout_permit_is_written_back_unchanged(name):
    assert matches_stored_status(parse_gate(stored(name, WITH_RETRIES)["RolloutPermit"]))


def test_retried_replacement_keeps_its_name_and_the_pending_hooks_of_both_machines():
    (record,) = parse_gate(stored("retried", WITH_RETRIES)["RolloutPermit"]).records.replacements
    assert values(record, "name departed successor") == ("a-1", "a-3", "a-4")
    assert values(record, "opened_at departed_at") == (at("00:01:02"), at("00:02:29"))
    assert [values(departure, DEPARTURE) for departure in record.departures_awaiting_hooks] == [
        ("a-1", "a-1", "10.90.1.4", "v1.35.0", {"prepare": "disk of a-1"}),
        ("a-3", "a-3", "10.90.1.4", "v1.35.0", {"prepare": "disk of a-3"}),
    ]


def test_stored_skip_command_still_identifies_its_record():
    objects = stored("retry_offered", WITH_RETRIES)
    (record,) = parse_gate(objects["RolloutPermit"]).records.replacements
    (cause,) = parse_lease_state(objects["Lease"]).last_run.causes
    assert cause.remedies[-1].command.endswith(
        f"--replacement {record.name} --hooks-of a-1 --since {record.started_at_rfc3339}"
    )


def test_lease_keeps_the_offer_of_a_retry_and_what_it_can_lose():
    (cause,) = parse_lease_state(stored("retry_offered", WITH_RETRIES)["Lease"]).last_run.causes
    assert (RETRY, "data") in [values(remedy, "command loss") for remedy in cause.remedies]


@pytest.mark.parametrize(("name", "code", "rule"), [("over_budget", 3, "G2"), ("deadlocked", 4, "replacement")])
def test_finished_workflow_keeps_its_exit_code_and_its_findings(name, code, rule):
    workflow = stored(name, WITH_RETRIES)["Workflow"]
    end = next(event for event in read_history(workflow).events if isinstance(event, Ended) and event.exit)
    assert rule in [cause.rule for cause in end.causes]
    assert report(workflow).run.exit == code
