"""The public types list what the code accepts. test_own_workflows.py runs mypy on typed_program.py."""

from inspect import signature
from typing import get_args

import pytest
from hera.workflows import Task

from guards import RunParameters, Unchecked
from guards.library.arguments import PhaseName
from guards.parameters import USER_PARAMETER_SPECS
from guards.shared.argo.hooks import Phase
from tests.workflows.library.test_own_workflows import FLEET
from workflows import Storage, hera_workflow
from workflows.library.own_workflows import StepOptions


def test_run_parameters_are_those_that_a_user_may_set():
    assert set(RunParameters.__annotations__) == {knob.name for knob in USER_PARAMETER_SPECS}


@pytest.mark.parametrize("knob", [knob for knob in USER_PARAMETER_SPECS if knob.choices], ids=lambda knob: knob.name)
def test_run_parameter_has_all_its_choices(knob):
    literal, _ = get_args(RunParameters.__annotations__[knob.name])
    assert get_args(literal) == knob.choices


def test_phase_names_are_the_phases():
    assert get_args(PhaseName) == tuple(Phase)


def test_step_options_are_the_arguments_of_hera_that_rollout_does_not_set():
    set_by_rollout = {"name", "arguments", "template", "template_ref", "inline"}
    of_hera = {name for name in signature(Task).parameters if not name.startswith("_")}
    assert set(StepOptions.__annotations__) == of_hera - set_by_rollout


def test_unchecked_parameter_gives_the_same_workflow():
    plain = hera_workflow(FLEET, "staging", {"scope": "workers"})
    assert hera_workflow(FLEET, "staging", {"scope": Unchecked("workers")}).to_yaml() == plain.to_yaml()


def test_unchecked_storage_kind_gives_the_same_entry():
    assert Storage(kind=Unchecked("rook"), disks="kept") == Storage(kind="rook", disks="kept")
