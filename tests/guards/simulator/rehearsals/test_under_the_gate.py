"""`rehearse NAME` runs under the gate, unless the list says `enforce: false`, and shows what the list promises."""

import contextlib
import io
import json
from functools import cache

import pytest

from guards.core.history import ReplacementChanged
from guards.simulator.rehearsals.catalogue import FAULTS
from guards.simulator.rehearsals.scenarios import SCENARIOS
from tests.guards.simulator.rehearsals.played import by_default
from tests.support.simulator.rehearsals import example
from workflows.rehearse.choices import print_scenarios, scenario_names
from workflows.rehearse.own import FAULTS_BY_RULE
from workflows.rehearse.play import rehearse_scenario
from workflows.rehearse.rehearsal import peak_unavailable
from workflows.rehearse.show import format_timeline, render_summary
from workflows.terminal.console import OutputFormat

pytestmark = pytest.mark.thorough

WATCH_MODE = {"one-by-one", "late-nodes", "restored", "down-before", "lease-taken", "no-etcd-hook"}
ENDINGS = (
    "healthy",
    "late-nodes",
    "too-late-nodes",
    "slow-nodes",
    "storage-rebuild",
    "second-failure",
    "stuck",
    "refusal",
    "paused",
    "second-commit",
    "scaled",
    "quorum-hold",
    "all-in-place",
    "reboot-heals",
    "delete-after-reboot",
)
SHOWN = ("act", "quorum-hold", "R-own-node", "Q-silent")


@cache
def listed() -> dict[str, dict]:
    with contextlib.redirect_stdout(io.StringIO()) as output:
        print_scenarios(OutputFormat.JSON)
    return {row["name"]: row for row in json.loads(output.getvalue())}


@pytest.mark.parametrize(
    "name",
    [*ENDINGS, *(pytest.param(name, marks=pytest.mark.deep) for name in scenario_names() if name not in ENDINGS)],
)
def test_rehearsal_has_the_listed_mode_and_exit_code(name: str) -> None:
    rehearsal, row = by_default(name), listed()[name]
    assert rehearsal.exit == row["exit"], format_timeline(rehearsal)
    assert rehearsal.enforce == (name not in WATCH_MODE)
    assert ("enforce: false" in row["summary"]) == (name in WATCH_MODE)
    assert ("enforce: false" in render_summary(rehearsal)) == (name in WATCH_MODE)


@pytest.mark.parametrize(
    "rule", [*SHOWN, *(pytest.param(rule, marks=pytest.mark.deep) for rule in FAULTS_BY_RULE if rule not in SHOWN)]
)
def test_rehearsal_of_a_rule_shows_that_rule(rule: str) -> None:
    name = FAULTS_BY_RULE[rule].name
    rehearsal = by_default(rule if name in SCENARIOS else name)
    assert any(f"[{rule}]" in line.text for line in rehearsal.lines), format_timeline(rehearsal)


@pytest.mark.parametrize("name", ["healthy", "too-late-nodes", "slow-nodes", "all-in-place", "stuck"])
def test_only_one_machine_is_down_at_a_time(name: str) -> None:
    assert peak_unavailable(by_default(name).frames)[0] == 1


@pytest.mark.parametrize("name", ["healthy", "reboot-heals"])
def test_next_machine_waits_for_the_workloads_of_the_last(name: str) -> None:
    assert "[workload]" in format_timeline(by_default(name))


def test_volume_keeps_all_but_one_copy() -> None:
    assert by_default("storage-rebuild").copies.fewest == 2


@pytest.mark.parametrize("name", ["late-nodes", pytest.param("restored", marks=pytest.mark.deep)])
def test_enforce_flag_puts_a_scenario_of_watch_mode_under_the_gate(name: str) -> None:
    assert example(name, given={"enforce": "true"}).enforce


@pytest.mark.parametrize("name", [name for name, fault in FAULTS.items() if fault.rule == "act"])
def test_remediation_of_the_listed_kind_completes_the_rollout(name: str) -> None:
    acts = [line.text for line in by_default(name).lines if "[act]" in line.text]
    assert any("delet" in text for text in acts) == (name == "delete-after-reboot")


@pytest.mark.parametrize("seed", [0, pytest.param(1, marks=pytest.mark.deep)])
def test_table_and_log_agree_on_a_scale_down(seed: int) -> None:
    played = rehearse_scenario("scaled", seed)
    assert played.worst["workers"].down == peak_unavailable(played.frames, "workers")[0] == 1

    closed = [line.event for line in played.lines if isinstance(line.event, ReplacementChanged) and not line.event.open]
    in_table = {
        slot.original_machine_name: "" if slot.state == "removed" else slot.latest_machine_name
        for slot in played.frames[-1].slots
        if slot.scope == "workers"
    }
    assert in_table == {event.name: event.successor for event in closed}
