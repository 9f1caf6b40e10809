"""Tests of a step's parameters: the precedence of flags, parameter file, environment and defaults, and that every
invalid value is reported before the step starts.
"""

import json
from pathlib import Path

import pytest

from guards.exits import Exit
from guards.flags import BadInput, read_command, read_parameters
from guards.parameters import KNOBS
from guards.subcommand_parameters import BackstopParameters


def file(path: Path, **values: str) -> str:
    path.write_text(json.dumps([{"name": name, "value": value} for name, value in values.items()]))
    return str(path)


def test_flag_beats_file_beats_environment_beats_default(tmp_path: Path) -> None:
    environment = {"CAPI_ROLLOUT_CLUSTER_NAME": "from-env", "CAPI_ROLLOUT_POLL_INTERVAL": "1m"}
    path = file(tmp_path / "p.json", clusterName="from-file", pollInterval="2m")
    command = read_command(["workers", path, "--cluster-name", "from-flag"], environment)
    assert command.parameters.cluster_name == "from-flag"
    assert command.parameters.poll_interval.total_seconds() == 120
    assert read_command(["workers", path], environment).parameters.cluster_name == "from-file"
    assert read_command(["workers"], environment).parameters.poll_interval.total_seconds() == 60
    assert read_command(["workers", "--cluster-name=x"], {}).parameters.poll_interval.total_seconds() == 30


def test_abbreviated_flag_raises_an_unrecognized_argument_error() -> None:
    """Reject abbreviated flags, because a later release may add a second flag with the same prefix."""
    with pytest.raises(BadInput, match="unrecognized arguments: --cluster-na=x"):
        read_command(["workers", "--cluster-name=x", "--cluster-na=x"], {})


@pytest.mark.parametrize("name", ["", "a" * 64, "A", "a_b", "a.b", "-a", "a\n", "../a", "a,b=c", "{{x}}", "a b", "ä"])
def test_invalid_cluster_name_parameter_raises_bad_input(name: str) -> None:
    with pytest.raises(BadInput, match="clusterName"):
        read_parameters({"clusterName": name})


BAD = {
    "scope": ["worker", "ALL", "", "{{x}}"],
    "maxConcurrentUnavailable": ["0", "-1", "1.0", "1e3", "one", "", " 1", "true", "1000000"],
    "pollInterval": ["30", "0s", "", "1d", "-5s", "5 s", "1m30", "1h1h"],
    "controlPlaneTimeout": ["0s", "45"],
    "handoverGrace": ["2", "-1s"],
    "budgetScope": ["both"],
    "maxRemediations": ["-1", "101", "x"],
    "acknowledge": ["yes", "True", "1", ""],
    "tcpGeneration": ["0", "-3", "1.5", "1e3", "seven"],
    "requiredConditions": [",", "A,", "A,,B", "-A", "A B", "A=B", "A\n;B", "A/B/C", "ä", "{{x}}"],
}


@pytest.mark.parametrize(("name", "value"), [(name, value) for name, values in BAD.items() for value in values])
def test_error_for_an_invalid_value_names_the_parameter_and_its_flag(name: str, value: str) -> None:
    with pytest.raises(BadInput) as caught:
        read_parameters({"clusterName": "homelab", name: value})
    flag = next(knob.flag for knob in KNOBS if knob.name == name)
    assert caught.value.exit is Exit.USAGE
    assert name in str(caught.value)
    assert flag in str(caught.value)


@pytest.mark.parametrize(
    ("text", "types"),
    [
        ("", ()),
        (" ", ()),
        ("StorageSettled", ("StorageSettled",)),
        ("StorageSettled, example.com/Quiet,StorageSettled", ("StorageSettled", "example.com/Quiet")),
    ],
)
def test_required_conditions_are_split_at_commas_and_deduplicated(text: str, types: tuple[str, ...]) -> None:
    conditions = read_parameters({"clusterName": "x", "requiredConditions": text}).required_conditions
    assert tuple(map(str, conditions)) == types


def test_required_conditions_default_to_empty() -> None:
    assert read_parameters({"clusterName": "x"}).required_conditions == ()


def test_handover_grace_parameter_accepts_a_duration_of_zero() -> None:
    assert read_parameters({"clusterName": "x", "handoverGrace": "0s"}).handover_grace.total_seconds() == 0


def test_all_invalid_step_parameters_are_reported_in_one_error() -> None:
    with pytest.raises(BadInput, match=r"scope.*pollInterval"):
        read_parameters({"clusterName": "x", "scope": "y", "pollInterval": "30"})


@pytest.mark.parametrize("contract", ["1", "2", "3", "5", ""])
def test_version_mismatch_between_workflow_template_and_image_exits_78_before_other_validation(contract: str) -> None:
    with pytest.raises(BadInput, match=f"contract '{contract}'.*capi-rollout install") as caught:
        read_parameters({"contract": contract, "clusterName": "?", "new": "1"})
    assert caught.value.exit is Exit.CONTRACT


def test_step_exits_78_if_it_receives_an_unknown_parameter() -> None:
    with pytest.raises(BadInput, match="sends new") as caught:
        read_parameters({"clusterName": "x", "new": "1"})
    assert caught.value.exit is Exit.CONTRACT


@pytest.mark.parametrize("text", ["", "{", "{}", "[1]", '[{"name":"a"}]', '[{"name":"a","value":1}]'])
def test_malformed_parameter_file_raises_an_error_that_names_the_file(tmp_path: Path, text: str) -> None:
    (tmp_path / "p.json").write_text(text)
    with pytest.raises(BadInput, match=r"p\.json"):
        read_command(["workers", str(tmp_path / "p.json")], {})


def test_duplicate_name_in_parameter_file_is_rejected(tmp_path: Path) -> None:
    rows = [{"name": "clusterName", "value": "a"}, {"name": "clusterName", "value": "b"}]
    (tmp_path / "p.json").write_text(json.dumps(rows))
    with pytest.raises(BadInput, match="twice"):
        read_command(["workers", str(tmp_path / "p.json")], {})


@pytest.mark.parametrize("argv", [[], ["roll"], ["workers", "--cluster", "x"], ["workers", "--nonsense"]])
def test_missing_or_unknown_command_or_flag_points_to_help(argv: list[str]) -> None:
    with pytest.raises(BadInput, match="--help"):
        read_command(argv, {"CAPI_ROLLOUT_CLUSTER_NAME": "x"})


def test_help_has_examples(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as caught:
        read_command(["--help"], {})
    assert caught.value.code == 0
    told = capsys.readouterr().out
    assert "\n\nexamples:\n  python -m guards preflight --cluster-name homelab\n" in told
    assert "\nverbs:\n  preflight      " in told
    assert "\n  control-plane  supervise the control plane" in told


def test_help_shows_value_default_and_environment_variable_of_each_flag(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "500")
    with pytest.raises(SystemExit):
        read_command(["--help"], {})
    usage, told = " ".join(capsys.readouterr().out.split()).split(" positional arguments: ")
    assert " VERB [PARAMETERS.json] " in usage
    assert told.startswith("VERB PARAMETERS.json ")
    flags = told.split(" verbs: ")[0].split(" --")
    for begins, ends in (
        ("cluster-name NAME ", "(required; CAPI_ROLLOUT_CLUSTER_NAME)"),
        ("scope {all,control-plane,workers} ", "(default all; CAPI_ROLLOUT_SCOPE)"),
        ("poll-interval INTERVAL ", "(default 30s; CAPI_ROLLOUT_POLL_INTERVAL)"),
        ("tcp-generation GENERATION ", "(default empty; CAPI_ROLLOUT_TCP_GENERATION)"),
        ("namespaces NAMESPACES ", "(required; CAPI_ROLLOUT_NAMESPACES)"),
        ("kubeconfig KUBECONFIG management cluster ", "~/.kube/config)"),
    ):
        assert [flag for flag in flags if flag.startswith(begins) and flag.endswith(ends)], begins


def test_kubeconfig_and_context_flags_are_parsed_and_default_to_none() -> None:
    command = read_command(["workers", "--cluster-name", "x", "--kubeconfig", "k", "--context", "c"], {})
    assert (command.subcommand, command.kubeconfig, command.context) == ("workers", "k", "c")
    command = read_command(["preflight", "--cluster-name", "x"], {})
    assert (command.subcommand, command.kubeconfig, command.context) == ("preflight", None, None)


@pytest.mark.parametrize(
    ("texts", "said"),
    [
        ({}, "clusterName (--cluster-name): is required"),
        ({"clusterName": "x", "scope": "y"}, "scope (--scope): must be one of all, control-plane, workers, not 'y'"),
        (
            {"clusterName": "x", "pollInterval": "30"},
            "pollInterval (--poll-interval): '30' is not a duration with a unit: write 30s, 30m or 30h",
        ),
    ],
)
def test_error_for_invalid_value_states_what_is_expected(texts: dict[str, str], said: str) -> None:
    with pytest.raises(BadInput) as caught:
        read_parameters(texts)
    assert str(caught.value) == said


def test_periodic_resync_command_reads_its_own_parameters_and_ignores_those_of_rollout_steps(tmp_path: Path) -> None:
    path = file(tmp_path / "p.json", namespaces="default,lab", workflowNamespace="argo", contract="4")
    pod = {"CAPI_ROLLOUT_NODE_NAME": "node-1", "CAPI_ROLLOUT_CLUSTER_NAME": "x"}

    rounds = read_command(["backstop", path], pod).parameters

    assert isinstance(rounds, BackstopParameters)
    assert (rounds.namespaces, rounds.workflow_namespace) == (("default", "lab"), "argo")
    assert read_command(["backstop", path, "--namespaces", "ops"], {}).parameters.namespaces == ("ops",)


@pytest.mark.parametrize(
    ("argv", "said"),
    [
        (["backstop", "--workflow-namespace", "argo"], "namespaces (--namespaces): is required"),
        (["backstop", "--namespaces", "a,,b", "--workflow-namespace", "argo"], "(--namespaces): '' is not a"),
        (["backstop", "--namespaces", "", "--workflow-namespace", "argo"], "(--namespaces): '' is not a"),
        (["backstop", "--namespaces", "a"], "workflowNamespace (--workflow-namespace): is required"),
        (["backstop", "--scope", "all"], "--scope: not a flag of backstop"),
        (["workers", "--cluster-name", "x", "--namespaces", "a"], "--namespaces: not a flag of workers"),
    ],
)
def test_missing_flag_invalid_value_or_flag_of_another_command_is_a_usage_error(argv: list[str], said: str) -> None:
    with pytest.raises(BadInput) as caught:
        read_command(argv, {})
    assert caught.value.exit is Exit.USAGE
    assert said in str(caught.value)


def test_backstop_exits_78_on_a_version_mismatch_between_workflow_template_and_image(tmp_path: Path) -> None:
    path = file(tmp_path / "p.json", namespaces="default", workflowNamespace="argo", contract="2")
    with pytest.raises(BadInput) as caught:
        read_command(["backstop", path], {})
    assert caught.value.exit is Exit.CONTRACT
