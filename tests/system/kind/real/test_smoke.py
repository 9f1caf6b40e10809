"""The lifecycle of one kind cluster, from an interrupted first `up` to `down`. Each test builds on the previous one."""

import os
import re
import signal
import subprocess

import pytest

from ci.cluster.kind import docker
from ci.cluster.kube import kubectl
from ci.cluster.settings import HERE, KIND, ROOT

pytestmark = [pytest.mark.kind, pytest.mark.usefixtures("served")]
TOGETHER = {"cwd": ROOT, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}


def typed(commands: str, code: int = 0) -> str:
    """Run the commands in one shell, echo their output live and return it. Stop at the first that fails."""
    script = "".join(f"{{ {line}\n}} || exit\n" for line in commands.splitlines())
    print("".join(f"\n$ {line}" for line in commands.splitlines()))
    said = ""
    with subprocess.Popen(["bash", "-c", script], **TOGETHER) as shell:
        for line in shell.stdout:
            print(line, end="", flush=True)
            said += line
    assert shell.returncode == code
    return said


def blocks() -> list[str]:
    return re.findall(r"```sh\n(.*?)```", (HERE / "README.md").read_text().partition("## With kind")[2], re.DOTALL)


def machines() -> set[str]:
    return set(kubectl("get", "machines", "-o", "name").split())


def test_cluster_status_command_reports_a_half_made_kind_cluster_after_its_creation_was_killed() -> None:
    with subprocess.Popen(["scripts/cluster", "up", "--provider", "kind"], start_new_session=True, **TOGETHER) as up:
        assert any("Starting control-plane" in line for line in up.stdout)
        os.killpg(up.pid, signal.SIGKILL)
    assert "half-made" in typed("scripts/cluster status", code=1)


def test_readme_setup_commands_end_with_successful_run() -> None:
    typed(blocks()[0])
    assert kubectl("-n", "argo", "get", "workflows", "-o", "jsonpath={.items[*].status.phase}") == "Succeeded"


def test_readme_rollout_replaces_all_workers_in_enforce_mode() -> None:
    before = machines()
    typed(f'eval "$(scripts/cluster env)"\n{blocks()[1]}')
    assert len(before) == len(machines()) == 6
    assert before - machines() == {name for name in before if "-workers-" in name}
    assert kubectl("get", "rolloutpermit/capi-rollout-homelab", "-o", "jsonpath={.status.run}").startswith("argo/")


def test_repeating_the_cluster_up_command_downloads_nothing_and_applies_new_flags() -> None:
    typed("ARGO_MANIFEST=/nowhere CLUSTERCTL_CONFIG=/nowhere scripts/cluster up --provider kind --node-ready 7s")
    assert '"7s"' in kubectl("-n", "talos-lab", "get", "deployment/talos-lab", "-o", "json")
    assert re.search(r"argo/argo-server +1/1", typed("scripts/cluster status"))


def test_delete_lab_command_removes_all_machines_of_the_test_cluster() -> None:
    typed("scripts/cluster delete-lab homelab")
    assert machines() == set()


def test_stopped_kind_node_is_reported_by_the_status_command_and_restarted_by_the_up_command() -> None:
    docker.shows("docker", "stop", docker.NODE)
    assert "exited" in typed("scripts/cluster status", code=1)
    typed("scripts/cluster up --provider kind")
    typed('eval "$(scripts/cluster env)"\nscripts/cluster lab talos x --print | kubectl apply --dry-run=server -f -')


def test_up_fails_when_provider_is_missing() -> None:
    kubectl("-n", "cacppt-system", "delete", "deployments", "--all")
    assert "control-plane-talos is missing" in typed("scripts/cluster up --provider kind", code=1)


def test_cluster_down_script_removes_the_kind_container_and_its_state_directory() -> None:
    typed("scripts/cluster down")
    assert docker.state() == "missing"
    assert not KIND.exists()
