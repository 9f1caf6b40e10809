"""Tests of the workflow parameters: how their specs are derived from pydantic fields, and which values are valid."""

from datetime import timedelta

import pytest
from pydantic import BaseModel, Field, ValidationError

from guards.parameters import Parameters, Scope
from guards.shared.parameter_specs import ParameterSpec, parameter_specs
from guards.shared.runs import RunKind
from guards.subcommand_parameters import BackstopParameters


class Fields(BaseModel):
    cluster_name: str = Field(description="Of the Cluster.")
    scope: Scope = Scope.ALL
    poll_interval: str | None = Field("30s", description="Between two looks.")
    node_name: str = Field("", json_schema_extra={"own": True})
    workflow_name: str = Field("", json_schema_extra={"examples": ["run"]})


def test_run_parameter_takes_its_name_default_choices_and_description_from_its_pydantic_field() -> None:
    """The WorkflowTemplate's arguments, the flags, the environment variables and the reference docs are all generated
    from the `ParameterSpec`s.
    """
    assert parameter_specs(Fields) == (
        ParameterSpec("clusterName", "cluster_name", None, (), "Of the Cluster.", is_set_by_template=False),
        ParameterSpec("scope", "scope", "all", ("all", "control-plane", "workers"), "", is_set_by_template=False),
        ParameterSpec("pollInterval", "poll_interval", "30s", (), "Between two looks.", is_set_by_template=False),
        ParameterSpec("nodeName", "node_name", "", (), "", is_set_by_template=True),
        ParameterSpec("workflowName", "workflow_name", "", (), "", is_set_by_template=False),
    )


def test_parameters_accept_typed_values_as_well_as_strings() -> None:
    text = {"clusterName": "lab", "pollInterval": "1m", "maxRemediations": "2", "workerOrder": "a,b"}
    text["tcpGeneration"] = "12"
    values = {"cluster_name": "lab", "poll_interval": timedelta(minutes=1), "max_remediations": 2}
    values["tcp_generation"] = "12"
    for switch in (True, False):
        made = Parameters.model_validate(values | {"worker_order": ("a", "b"), "acknowledge": switch})
        assert made == Parameters.model_validate(text | {"acknowledge": str(switch).lower()})
        assert made.acknowledge is switch
    rounds = BackstopParameters.model_validate({"namespaces": ("a", "b"), "workflow_namespace": "argo"})
    assert rounds == BackstopParameters.model_validate({"namespaces": "a,b", "workflowNamespace": "argo"})


@pytest.mark.parametrize(
    ("name", "value", "said"),
    [
        ("clusterName", "a.b", "'a.b' is not a Kubernetes name (a-z, 0-9 and '-', at most 63 characters)"),
        ("nodeName", "a_b", "'a_b' is not a Kubernetes name (a-z, 0-9, '-' and '.', at most 253 characters)"),
        ("maxRemediations", "1.0", "'1.0' is not a whole number"),
        ("acknowledge", "yes", "'yes' is neither 'true' nor 'false'"),
        ("tcpGeneration", "0", "'0' is not a metadata.generation (a whole number, or empty)"),
        ("pollInterval", "0s", "must be longer than 0s"),
        (
            "requiredConditions",
            "A,",
            "'A,' is not a list of condition types (as StorageSettled,example.com/Quiet); "
            "each may have the prefix workers: or control-plane:",
        ),
    ],
)
def test_invalid_value_error_states_the_expected_format(name: str, value: str, said: str) -> None:
    with pytest.raises(ValidationError) as caught:
        Parameters.model_validate({"clusterName": "lab", name: value})
    assert [error["msg"] for error in caught.value.errors()] == [f"Value error, {said}"]


@pytest.mark.parametrize(
    ("asked", "covered"),
    [
        ("all", [Scope.CONTROL_PLANE, Scope.WORKERS]),
        ("control-plane", [Scope.CONTROL_PLANE]),
        ("workers", [Scope.WORKERS]),
    ],
)
def test_scope_parameter_selects_the_control_plane_the_workers_or_both(asked: str, covered: list[Scope]) -> None:
    run = Parameters.model_validate({"clusterName": "lab", "scope": asked})
    assert [scope for scope in (Scope.CONTROL_PLANE, Scope.WORKERS) if run.covers(scope)] == covered


@pytest.mark.parametrize(
    ("arguments", "kind"),
    [
        ({}, RunKind.ORDINARY),
        ({"acknowledge": "true", "pools": "md-a"}, RunKind.ORDINARY),
        ({"repairMachines": "w-1"}, RunKind.RETRY),
        ({"repair": "true"}, RunKind.REPAIR),
        ({"repair": "true", "repairMachines": "w-1"}, RunKind.REPAIR),
        ({"replaceMachine": "w-1"}, RunKind.REPLACE),
        ({"replaceMachine": "w-1", "repairMachines": "w-1"}, RunKind.REPLACE),
        ({"replaceMachine": "w-1", "repair": "true"}, RunKind.REPLACE),
    ],
)
def test_kind_of_run_follows_from_its_arguments(arguments: dict[str, str], kind: RunKind) -> None:
    assert Parameters.model_validate({"clusterName": "homelab", **arguments}).kind is kind


def test_settings_are_parsed_into_immutable_values() -> None:
    texts = {
        "clusterName": "homelab",
        "hooks": '{"": {"beforeMachine": ["backup"]}}',
        "canary": '{"": {"soak": "5m"}}',
        "preconditions": "hosts,disruptionBudgets=reader,workloads",
        "windows": "sat 22:00 6h",
    }
    parameters = Parameters.model_validate(texts)
    assert parameters.hooks == {"": {"beforeMachine": ("backup",)}}
    assert parameters.canary[""].soak == timedelta(minutes=5)
    assert parameters.preconditions.probes == {"hosts": "", "disruptionBudgets": "reader"}
    assert (parameters.preconditions.workloads, parameters.preconditions.node_test) == (True, False)
    assert [window.duration for window in parameters.windows] == [timedelta(hours=6)]
    assert {parameters} == {Parameters.model_validate(texts), parameters.model_copy(deep=True)}


def test_windows_that_list_no_window_are_not_the_same_as_no_windows() -> None:
    """Otherwise a gate that is never open would always be open."""
    assert Parameters.model_validate({"clusterName": "homelab", "windows": ";"}).windows
    assert not Parameters(cluster_name="homelab").windows


def test_only_an_ordinary_run_and_a_retry_roll_out() -> None:
    assert [kind for kind in RunKind if kind.rolls_out] == [RunKind.ORDINARY, RunKind.RETRY]
