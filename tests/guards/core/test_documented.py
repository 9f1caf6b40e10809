"""Tests that every rule is registered in the lists from which the documentation and the run's decisions are built."""

import pkgutil
from importlib import import_module
from typing import get_args

from guards import core
from guards.core.rollout.poll_delay import SUSTAINED_CONDITIONS
from guards.core.rollout.tracking.debounce import SustainedCondition
from guards.shared.messages.rules import RULES, RuleId, RuleTraits, look_up_rule


def test_every_rule_id_is_documented() -> None:
    assert set(get_args(RuleId)) == RULES.keys()


def test_every_rule_that_needs_several_polls_to_fire_is_registered_in_the_rule_list() -> None:
    """A `SustainedCondition` rule that is missing from the SUSTAINED_CONDITIONS list would never fire."""
    modules = [import_module(each.name) for each in pkgutil.walk_packages(core.__path__, "guards.core.")]
    defined = {each for module in modules for each in vars(module).values() if isinstance(each, SustainedCondition)}
    assert sorted(each.name for each in defined) == sorted(each.name for each in SUSTAINED_CONDITIONS)


def test_rule_that_only_a_later_release_knows_has_no_traits() -> None:
    assert look_up_rule("hold").ends_run
    assert look_up_rule("from-a-later-release") == RuleTraits()


def test_rule_that_only_a_commit_can_satisfy_ends_the_run() -> None:
    assert {rule.ends_run for rule in RULES.values() if rule.needs_spec_change} == {True}
