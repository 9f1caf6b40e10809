"""Tests that every rule that can block remediating a stuck machine has a scenario, such as `rehearse R-own-node`.

Update the golden files: UPDATE_GOLDEN=1 python -m pytest --deep tests/guards/simulator/rehearsals/test_stories.py
"""

import os
from pathlib import Path

import pytest

from guards.shared.messages.layout import is_command_line
from guards.shared.messages.rules import QUORUM_RULES, REMEDIATION_RULES, RULES
from guards.simulator.rehearsals.catalogue import FAULTS
from tests.guards.simulator.rehearsals.played import assert_readable, story
from tests.support.simulator.rehearsals import NOT_PLAYED
from workflows.rehearse.own import FAULTS_BY_RULE
from workflows.rehearse.show import MAX_WIDTH, format_timeline, render_summary

ROOT = Path(__file__).parents[4]
GOLDEN = ROOT / "tests/golden"
PROTECTING = (*REMEDIATION_RULES, *QUORUM_RULES)
READ = (
    "remediation/reboot-heals",
    "remediation/delete-after-reboot",
    "remediation/own-node",
    "remediation/no-quorum",
    "remediation/held-by-hook",
    "exits/long-outage",
)
"""The fault scenarios that have golden files: successful remediations, blocked remediations, and a long API outage
(exit code 69).
"""
PLAYED = [rule for rule in PROTECTING if rule not in NOT_PLAYED]
ONLY_HERE = (
    "R-others",
    "R-updating",
    "R-deleting",
    "R-foreign",
    "R-infrastructure",
    "R-refused",
    "Q-member",
    "Q-voters",
)
"""The rules that no other test reads in the log of a whole step."""
OTHER_FAULTS = [name for name, fault in FAULTS.items() if fault.rule not in PROTECTING]
ENDINGS = ("second-failure", "long-outage", "held-by-hook", "reboot-heals")
TIMELINES = ("remediation/reboot-heals", "remediation/held-by-hook", "exits/long-outage")


def test_every_remediation_rule_has_a_rehearse_scenario_or_is_listed_as_having_none() -> None:
    assert {rule: rule in FAULTS_BY_RULE for rule in PROTECTING} == {
        rule: rule not in NOT_PLAYED for rule in PROTECTING
    }
    assert set(FAULTS_BY_RULE) <= RULES.keys()


@pytest.mark.parametrize("rule", NOT_PLAYED)
def test_each_remediation_rule_without_a_rehearse_scenario_appears_in_a_test_file(rule: str) -> None:
    _, file = NOT_PLAYED[rule]
    assert rule in (ROOT / file).read_text()


@pytest.mark.thorough
@pytest.mark.parametrize(
    "rule", [*ONLY_HERE, *(pytest.param(rule, marks=pytest.mark.deep) for rule in PLAYED if rule not in ONLY_HERE)]
)
def test_each_rule_that_can_block_remediation_is_demonstrated_by_a_rehearse_scenario(rule: str) -> None:
    fault, played = FAULTS_BY_RULE[rule], story(rule)
    assert played.exit == fault.expected_exit_code, format_timeline(played)
    withheld = "remediation deferred" if rule == "R-withheld" else "not remediated"
    told = [line.text for line in played.lines if f"[{rule}]" in line.text and withheld in line.text]
    assert told, format_timeline(played)
    assert_readable(played)
    prose = [line for line in render_summary(played).splitlines() if not is_command_line(line)]
    assert [line for line in prose if len(line) > MAX_WIDTH] == []


@pytest.mark.thorough
@pytest.mark.parametrize(
    "name", [*ENDINGS, *(pytest.param(name, marks=pytest.mark.deep) for name in OTHER_FAULTS if name not in ENDINGS)]
)
def test_each_simulated_fault_gives_the_exit_code_and_rule_id_listed_in_its_definition(name: str) -> None:
    fault, played = FAULTS[name], story(name)
    assert played.exit == fault.expected_exit_code, format_timeline(played)
    assert any(f"[{fault.rule}]" in line.text for line in played.lines) or not fault.rule
    assert_readable(played)


@pytest.mark.thorough
@pytest.mark.parametrize(
    "file", [*TIMELINES, *(pytest.param(file, marks=pytest.mark.deep) for file in READ if file not in TIMELINES)]
)
def test_fault_scenario_timeline_matches_golden_file(file: str) -> None:
    path = GOLDEN / f"{file}.txt"
    name = path.stem
    if os.environ.get("UPDATE_GOLDEN") == "1":
        path.write_text(format_timeline(story(name)), encoding="utf-8")
    assert format_timeline(story(name)) == path.read_text(encoding="utf-8")


def test_golden_folder_has_no_missing_or_unused_scenario_file() -> None:
    assert sorted(f"{path.parent.name}/{path.stem}" for path in GOLDEN.glob("*/*")) == sorted(READ)
