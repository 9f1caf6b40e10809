"""How findings and their remedies become a status message, and how they are stored."""

import json
from dataclasses import asdict, replace

import pytest

from guards.core.history import Ended
from guards.core.lease_state import MAX_CAUSES_BYTES, LastRun, LeaseState, with_run_result
from guards.core.notifications.message import result_message
from guards.core.verdict import Finding, Result, collect_remedies
from guards.exits import Exit
from guards.kube.argo.run_result import parse_failure_message
from guards.kube.lease.annotations import OUTCOME_KEY, encode_lease_state, parse_lease_state
from guards.output.event_log import encode_event
from guards.parameters import Notify
from guards.runner.receivers import build_request
from guards.shared.messages.remedies import Remedy, Risk, Step, new_run_remedy, safe_remedy, suggest_rerun
from tests.support.core.builders import NOON, parameters

LOOK, AGAIN = safe_remedy("repair w-1", "«look»"), suggest_rerun("«submit»")
CLOSE = Remedy("close the record", "«close»", Risk.SAFEGUARDS)
DELETE = Remedy("delete w-1", "«delete w-1»")
MEMBER = Remedy("delete cp-1", "«delete cp-1»", Risk.QUORUM, (Step("check etcd", "«etcd status»"),))
CAUSES = (
    Finding("G1", "cp-1 is down", remedies=(MEMBER, AGAIN, LOOK)),
    Finding("G2", "w-1 is döwn " * 20, remedies=(DELETE, CLOSE, LOOK), gist="w-1 is down", key="a key"),
)
FAILED = replace(Result.failed(Exit.REFUSED, *CAUSES, label="refused"), commands=("«pause a»", "«pause b»"))
IN_ORDER = ["«look»", "«submit»", "«close»", "«delete w-1»", "«etcd status»", "«delete cp-1»"]


def commands_in(text: str) -> list[str]:
    return [f"«{part.partition('»')[0]}»" for part in text.split("«")[1:]]


def test_remedies_of_all_findings_appear_once_ordered_by_loss() -> None:
    assert commands_in(FAILED.sentence) == IN_ORDER
    assert "last resort" in FAILED.sentence.partition("«close»")[2].partition("«delete w-1»")[0]


def test_a_run_that_is_itself_a_remedy_keeps_its_place() -> None:
    repair = new_run_remedy("«repair»")
    assert collect_remedies([Finding("G2", "", remedies=(AGAIN, repair, LOOK))]) == (repair, LOOK, AGAIN)


@pytest.mark.thorough
def test_no_limit_cuts_a_command_or_separates_a_delete_from_its_checks() -> None:
    for limit in range(120, len(FAILED.text.encode()) + 2):
        text = FAILED.text_within(limit)
        assert len(text.encode()) <= limit
        assert text.count("«") == text.count("»"), text
        remedies = [each for each in commands_in(text) if each in IN_ORDER]
        assert remedies == IN_ORDER[: len(remedies)]
        assert ("«etcd status»" in text) == ("«delete cp-1»" in text)
        assert ("«pause a»" in text) == ("«pause b»" in text)
    assert text == FAILED.text


def test_a_later_finding_joins_the_order() -> None:
    later = FAILED.adding(Finding("gate", "it is gone", remedies=(safe_remedy("check it", "«doctor»"),)))
    assert commands_in(later.sentence) == ["«look»", "«doctor»", *IN_ORDER[1:]]


def lease(result: Result) -> dict:
    last = with_run_result(LastRun("uid", "run", {}, None, "", NOON), result)
    stored = {key: value for key, value in encode_lease_state(LeaseState(last_run=last)).items() if value}
    return {"metadata": {"name": "lease", "namespace": "default", "annotations": stored}}


def from_events(result: Result) -> Result:
    end = Ended(NOON, result.exit, result.reason, result.commands, causes=result.causes, label=result.label)
    return parse_failure_message(
        "Error (exit code 3)", {"outputs": {"parameters": [{"name": "events", "value": f"[{encode_event(end)}]"}]}}
    )


@pytest.mark.parametrize("stored", [from_events, lambda result: parse_lease_state(lease(result)).last_run.result])
def test_findings_survive_storage(stored) -> None:
    assert asdict(stored(FAILED)) == asdict(FAILED)


@pytest.mark.thorough
def test_a_flood_of_findings_fits_the_lease_and_keeps_the_least_destructive_remedies() -> None:
    flood = [Finding("G2", "x" * 900, remedies=(Remedy(f"delete w-{n}", "y" * 200),)) for n in range(200)]
    stored = lease(Result.failed(Exit.REFUSED, *CAUSES, *flood))
    assert len(json.dumps(json.loads(stored["metadata"]["annotations"][OUTCOME_KEY])["causes"])) <= MAX_CAUSES_BYTES
    assert LOOK in collect_remedies(parse_lease_state(stored).last_run.causes)


def test_what_a_later_release_stores_is_readable_and_its_unknown_loss_ranks_as_data_loss() -> None:
    stored = lease(Result.failed(Exit.REFUSED, Finding("G1", "down", remedies=(LOOK,))))
    kept = stored["metadata"]["annotations"]
    kept[OUTCOME_KEY] = (
        kept[OUTCOME_KEY].replace('"nothing"', '"new"').replace('"fix"', '"new"').replace('"G1"', '"G9"')
    )
    (cause,) = parse_lease_state(stored).last_run.causes
    assert (cause.rule, cause.remedies) == ("G9", (replace(LOOK, loss=Risk.DATA),))


def test_message_of_an_earlier_release_gives_causes_and_no_command() -> None:
    said = "refused: w: no template; to waive it, add missing-template/t to preconditions.waive [missing-template]"
    result = parse_failure_message(
        f"Error (exit code 3): {said}; two are down; w-1: off; next: kubectl delete ns x [G2]."
    )
    assert result.label == "refused"
    assert [(each.rule, each.brief.text, each.key, each.remedies) for each in result.causes] == [
        ("missing-template", "w: no template", "missing-template/t", ()),
        ("G2", "two are down", "", ()),
    ]


@pytest.mark.parametrize("receiver", [Notify.NTFY, Notify.SLACK, Notify.DISCORD, Notify.ALERTMANAGER])
def test_notification_shows_the_brake_and_then_the_remedies_of_the_status_message(receiver: Notify) -> None:
    body = build_request(receiver, "http://127.0.0.1/topic", "", result_message(parameters(), FAILED, NOON)).body
    assert commands_in(json.dumps(body, ensure_ascii=False)) == [*FAILED.commands, *IN_ORDER]


def test_webhook_has_the_remedies_as_data_and_only_the_brake_as_commands() -> None:
    body = build_request(Notify.WEBHOOK, "http://127.0.0.1/", "", result_message(parameters(), FAILED, NOON)).body
    assert body["commands"] == FAILED.commands
    assert [each["loss"] for each in body["remedies"]] == [*["nothing"] * 3, "safeguards", "data", "quorum"]
    first = [{"text": "check etcd", "command": "«etcd status»"}]
    assert body["remedies"][-1] == {"text": "delete cp-1", "command": "«delete cp-1»", "loss": "quorum", "first": first}
