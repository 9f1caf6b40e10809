"""End-user tests of the CLI: help, output formats, export, plan and rehearse."""

import json
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from guards.parameters import USER_PARAMETER_SPECS
from tests.support.cli.fakeapi import FakeApi
from tests.support.cli.fixtures import ROOT, Run
from workflows.terminal.arguments import HIDDEN_ALIASES

COMMANDS = ("init", "connect", "export", "submit", "plan", "rehearse", "verify", "doctor", "drill", "gate")
COMMANDS += ("install", "uninstall")


@pytest.mark.parametrize("command", [(), *((name,) for name in COMMANDS)])
def test_help_of_every_command_shows_exit_codes_and_usage_examples(run: Run, command: tuple[str, ...]) -> None:
    result = run(*command, "--help")
    assert result.exit_code == 0
    examples = [line.split("capi-rollout ")[1] for line in result.stdout.splitlines() if "  capi-rollout " in line]
    assert examples
    assert all(example.split()[0] in COMMANDS for example in examples)
    assert "exit codes:" in result.stdout


def test_every_run_parameter_is_a_submit_flag(run: Run) -> None:
    text = run("submit", "--help").stdout
    flags = {knob.flag for knob in USER_PARAMETER_SPECS} - {"--tcp-generation"}  # only the trigger sets it
    flags = flags - {"--repair-machines"} | {"--data-exists-elsewhere"}
    flags = flags - set(HIDDEN_ALIASES.values()) | set(HIDDEN_ALIASES)
    assert flags <= {word.rstrip(",") for word in text.split()}


def test_help_of_submit_has_the_everyday_flags_first_and_the_tuning_last(run: Run) -> None:
    text = run("submit", "--help").stdout
    everyday = text.partition("\nOptions:\n")[2].partition("\n\n")[0]
    assert re.findall(r"(?m)^  (?:-\w, )?(--[a-z-]+)", everyday) == [
        "--watch", "--data-exists-elsewhere", "--yes", "--cluster", "--pool", "--scope", "--acknowledge", "--repair",
        "--replace", "--help",
    ]  # fmt: skip
    assert "--poll-interval" in text.partition("\nTuning")[2]
    assert "1   stopped run" in text


def test_flags_named_after_their_parameters_work_but_are_not_listed(run: Run) -> None:
    assert not set(HIDDEN_ALIASES.values()) & set(run("submit", "--help").stdout.split())
    dry_run = ("submit", "--dry-run=client", "-ojson")
    assert (
        run(*dry_run, "--cluster-name", "a", "--pools", "b").stdout
        == run(*dry_run, "--cluster", "a", "--pool", "b").stdout
        != ""
    )


def test_output_has_no_colour_when_not_a_terminal(run: Run) -> None:
    assert "\x1b" not in run("submit", "--scope", "x").output


def test_unknown_command_flag_or_output_format_exits_2(run: Run) -> None:
    result = run("submot")
    assert result.exit_code == 2
    assert "Did you mean 'submit'" in result.stderr
    assert run("submit", "--scpoe", "all").exit_code == 2
    assert run("submit", "-o", "xml").exit_code == 2


@pytest.mark.thorough
def test_importing_cli_does_not_load_hera_kubernetes_or_rich() -> None:
    code = "import sys, workflows.cli; print([m for m in ('hera', 'kubernetes', 'rich') if m in sys.modules])"
    environment = os.environ | {"PYTHONPATH": str(ROOT)}
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, env=environment, check=True)
    assert done.stdout == "[]\n"


# -- export


@pytest.mark.thorough
def test_export_check_passes_after_export_and_fails_after_manual_edit(run: Run, folder: Path) -> None:
    template = folder / "overlay/management/argo-workflows/capi-rollout-workflowtemplate.yaml"
    assert "create overlay/management/argo-workflows/" in run("export").stdout
    assert template.exists()
    result = run("export", "--check")
    assert (result.exit_code, result.stdout) == (0, "")
    assert "files are up to date" in result.stderr
    template.write_text(template.read_text() + "# edited\n")
    result = run("export", "--check")
    assert result.exit_code == 3
    assert result.stdout == f"update {template.relative_to(folder)}\n"
    assert "1 of " in result.stderr
    assert "Next:\n      capi-rollout export" in result.stderr
    result = run("export", "--diff")
    assert result.exit_code == 3
    assert "-# edited" in result.stdout
    assert template.read_text().endswith("# edited\n")
    assert json.loads(run("export", "-o", "json").stdout)["changes"] == [
        {"path": str(template.relative_to(folder)), "change": "update"}
    ]


@pytest.mark.deep
@pytest.mark.parametrize("flags", [(), ("--only", "homelab-workers"), ("--image",)])
def test_command_after_a_failed_check_keeps_its_flags_and_makes_it_pass(
    run: Run, folder: Path, flags: tuple[str, ...]
) -> None:
    (folder / "my site").mkdir()
    site = (folder / "rollout.yaml").rename(folder / "my site/rollout.yaml")
    export = ["export", "--site", str(site), *flags]
    run("export", "--site", str(site))
    for path in site.with_name("overlay").rglob("machine-deployment.yaml"):
        path.write_text(path.read_text() + "# edited\n")
    suggested = shlex.split(run(*export, "--check").stderr.split("differ\nNext:\n      capi-rollout ")[1])
    assert suggested == export
    assert (run(*suggested).exit_code, run(*export, "--check").exit_code) == (0, 0)


@pytest.mark.thorough
def test_export_never_overwrites_a_hand_written_file(run: Run, folder: Path) -> None:
    mine = folder / "overlay/management/argo-workflows/capi-rollout-workflowtemplate.yaml"
    mine.parent.mkdir(parents=True)
    mine.write_text("kind: WorkflowTemplate\n")
    for flags in ((), ("--check",), ("--diff",)):
        result = run("export", *flags)
        assert result.exit_code == 3
        assert "workflowtemplate.yaml was not generated" in result.stderr
    assert mine.read_text() == "kind: WorkflowTemplate\n"


@pytest.mark.deep
def test_export_lists_the_resources_that_the_user_must_add_to_their_own_kustomization(run: Run, folder: Path) -> None:
    mine = folder / "overlay/management/argo-workflows/kustomization.yaml"
    mine.parent.mkdir(parents=True)
    mine.write_text("resources: [argo.yaml]\n")
    result = run("export")
    assert result.exit_code == 0
    assert "kustomization.yaml is yours and lacks:\nresources:\n- capi-rollout-workflowtemplate.yaml\n" in result.stderr
    result = run("export", "--check")
    assert (result.exit_code, result.stdout) == (3, "")
    assert "error: 1 of your kustomizations" in result.stderr
    (todo,) = json.loads(run("export", "-o", "json").stdout)["kustomizations"]
    assert todo["add"]["resources"] == [
        "capi-rollout-workflowtemplate.yaml",
        "capi-rollout-drill-workflowtemplate.yaml",
    ]
    assert mine.read_text() == "resources: [argo.yaml]\n"
    mine.write_text(": [")
    result = run("export")
    assert result.exit_code == 3
    assert "not YAML" in result.stderr
    assert "Nothing was written" in result.stderr


def test_invalid_config_file_exits_2_without_traceback(run: Run, folder: Path) -> None:
    (folder / "rollout.yaml").write_text("clusters: []\nimagee: {}\n")
    result = run("export")
    assert result.exit_code == 2
    assert "rollout.yaml" in result.stderr
    assert "imagee" in result.stderr
    assert "Traceback" not in result.stderr


# -- rehearse


def test_rehearse_lists_its_scenarios(run: Run) -> None:
    assert "healthy" in run("rehearse").stdout
    names = [row["name"] for row in json.loads(run("rehearse", "-o", "json").stdout)]
    assert run("rehearse", "-o", "name").stdout.split() == names


@pytest.mark.deep
def test_rehearse_exits_with_the_simulated_runs_exit_code(run: Run) -> None:
    result = run("rehearse", "second-failure", "-o", "json")
    assert result.exit_code == 3
    assert json.loads(result.stdout)["exit"] == 3
    assert run("rehearse", "healthy").exit_code == 0


@pytest.mark.thorough
def test_rehearse_applies_and_validates_run_parameter_flags(run: Run) -> None:
    assert run("rehearse", "late-nodes").exit_code == 0
    assert run("rehearse", "late-nodes", "--handover-grace", "0s").exit_code == 3
    result = run("rehearse", "healthy", "--handover-grace", "0")
    assert result.exit_code == 2
    assert "handoverGrace (--handover-grace)" in result.stderr


def test_rehearse_rejects_unknown_scenario_with_suggestion(run: Run) -> None:
    result = run("rehearse", "helthy")
    assert result.exit_code == 2
    assert "did you mean healthy" in result.stderr


# -- plan


@pytest.mark.thorough
def test_plan_exits_78_if_cluster_api_is_not_installed(on: Run, api: FakeApi) -> None:
    result = on("plan")
    assert result.exit_code == 78
    assert "no API group cluster.x-k8s.io" in result.stderr
    assert f"context mgmt  {api.url}" in result.stderr
    assert api.posts() == []


def test_traceback_is_shown_only_with_debug_flag(run: Run) -> None:
    result = run("--debug", "submit")
    assert result.exit_code == 2
    assert "Traceback" in result.stderr
    assert "Traceback" not in run("submit").stderr


@pytest.mark.thorough
def test_yaml_output_format_is_parseable(run: Run) -> None:
    assert yaml.safe_load(run("rehearse", "-o", "yaml").stdout)[0]["name"] == "healthy"
