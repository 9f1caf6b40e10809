"""The public types list what the code accepts. test_own_workflows.py runs mypy on the typed_*.py programs."""

from inspect import signature
from typing import get_args

import pytest
import yaml
from hera.workflows import Task

import workflows
from guards import RunParameters, Unchecked
from guards.library.arguments import PhaseName
from guards.parameters import USER_PARAMETER_SPECS
from guards.shared.argo.hooks import Phase
from tests.workflows.library import typed_site
from tests.workflows.library.test_own_workflows import FLEET
from workflows import Site, Storage, hera_workflow, step
from workflows.library.own_workflows import StepOptions
from workflows.yamls.header import PROGRAM_EXPORT_NOTICE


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


def test_every_section_of_a_site_is_public_and_is_in_the_program_that_mypy_checks():
    sections = {name for name in Site.model_json_schema()["$defs"] if not name.startswith("_")}
    assert sections <= set(workflows.__all__)
    assert sections <= set(vars(typed_site))


@pytest.mark.thorough
def test_site_in_python_exports_the_same_as_its_config_file(tmp_path):
    site = typed_site.SITE
    config = site.model_dump(mode="json", by_alias=True, exclude_unset=True)
    (tmp_path / "rollout.yaml").write_text(yaml.safe_dump(config))
    workflows.export(site, tmp_path)

    (change,) = workflows.export(tmp_path / "rollout.yaml", tmp_path, check=True).changes
    assert change.old.replace(PROGRAM_EXPORT_NOTICE, "") == change.new
    assert config["argo"]["instanceID"] == "metal"
    assert isinstance(site.clusters, tuple)


@pytest.mark.deep
@pytest.mark.parametrize("enforce", [True, False])
def test_steps_that_are_typed_as_scripts_are_scripts(enforce):
    site = Site(image=workflows.Image(tag="1"), clusters=[workflows.Cluster(name="lab")], enforce=enforce)
    template = workflows.hera_workflow_template(site)
    assert all(step(template, name).script for name in ("preflight", "control-plane", "workers", "report"))
