"""What `status`, `explain` and `plan` print while a run waits for the reset button, and what their command does."""

import os
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest

from guards.shared.naming import run_metadata
from guards.simulator import etcd_faults
from tests.rollouts.explaining import WithAnOperator
from tests.rollouts.hosts.scenes import Scene
from tests.rollouts.replicated.terminal import Terminal
from tests.support.cli.enforced import commands_in
from tests.support.rollouts.homelab import BY_HAND

pytestmark = pytest.mark.thorough

KUBECTL = """#!/bin/sh
[ "$*" = "get server.metal.sidero.dev $SERVER -o jsonpath={.status.inUse}" ] && [ "$IN_USE" ] && printf %s "$IN_USE"
"""
TALOSCTL = """#!/bin/sh
case "$*" in
*" get systeminformation "*) [ "$ANSWERS" ] && printf 'spec:\\n    uuid: %s\\n' "$ANSWERS" ;;
*) echo "$@" ;;
esac
"""


class Waiting(Scene, WithAnOperator):
    def installed(self) -> dict[str, str]:
        return {"enforce": "true", "preconditions": "hosts"} | BY_HAND

    def _list_as_a_person(self, kind, *rest) -> list:
        self.by_person = True
        return [] if kind.name in ("Node", "Deployment") else self.list(kind, *rest)

    def screen(self, verb: str) -> str:
        self.find("Workflow", self.runs[-1].name).labels = run_metadata("homelab", "default", "all")["labels"]
        terminal = Terminal(self)
        terminal.client.list, terminal.client.discovered = self._list_as_a_person, self.discovered
        terminal.client.connection = SimpleNamespace(endpoint=SimpleNamespace(cert_file=None))
        return terminal.run(f"capi-rollout {verb} --cluster homelab").text


@pytest.fixture(scope="module")
def lab() -> Waiting:
    waiting = Waiting()
    waiting.run(200, **BY_HAND)
    return waiting


@pytest.fixture(scope="module")
def command(lab: Waiting) -> str:
    (only,) = commands_in(lab.screen("explain"))
    return only


@pytest.mark.parametrize("verb", ["status", "explain", "plan"])
def test_screen_names_the_server_that_waits_for_the_button_and_advises_no_further_host(lab: Waiting, verb: str):
    text = " ".join(lab.screen(verb).split())
    assert "[freed-host]" in text
    assert lab.freed.uuid in text
    assert lab.freed.address in text
    assert "add one" not in text


def test_status_without_a_run_says_that_the_freed_host_needs_one():
    lab = Waiting()
    lab.run(until=lambda: lab.pages, **BY_HAND)
    lab.stop_run()
    text = " ".join(lab.screen("status").split())
    assert lab.freed.uuid in text
    assert "no run is needed" not in text


def test_page_and_status_give_the_same_command_as_explain(lab: Waiting, command: str):
    assert command in lab.pages[0].text
    assert command in lab.screen("status")


def talosctl_calls(command: str, folder: Path, **world: str) -> list[str]:
    """Run the command with stubs, and return the calls of talosctl that change something."""
    for name, script in {"kubectl": KUBECTL, "talosctl": TALOSCTL}.items():
        (folder / name).write_text(script)
        (folder / name).chmod(0o755)
    environment = {"PATH": f"{folder}{os.pathsep}{os.defpath}", **world}
    return subprocess.run(["bash", "-c", command], env=environment, capture_output=True, text=True).stdout.splitlines()


@pytest.mark.parametrize("spelling", [str.lower, str.upper])
def test_command_reboots_a_freed_host_through_its_firmware(lab: Waiting, command: str, tmp_path: Path, spelling):
    host = lab.freed
    (call,) = talosctl_calls(command, tmp_path, SERVER=host.uuid, IN_USE="false", ANSWERS=spelling(host.uuid))
    assert call.startswith(f"-e {host.address} -n {host.address} reboot --mode powercycle")


@pytest.mark.parametrize(
    "change",
    [{"IN_USE": "true"}, {"IN_USE": ""}, {"ANSWERS": "00000000-0000-0000-0000-000000000001"}, {"ANSWERS": ""}],
    ids=["Server in use", "Server unreadable", "another host answers", "nothing answers"],
)
def test_command_does_nothing_unless_the_server_is_free_and_its_host_answers(
    lab: Waiting, command: str, tmp_path: Path, change: dict[str, str]
):
    freed = {"SERVER": lab.freed.uuid, "IN_USE": "false", "ANSWERS": lab.freed.uuid}
    assert talosctl_calls(command, tmp_path, **freed | change) == []


def test_reboot_that_etcd_withholds_is_only_a_last_resort():
    lab = Waiting("cp-1")
    lab.installed = lambda: {"enforce": "true", "preconditions": "hosts", "rebootFreed": "true"}
    lab.when_released(lambda: etcd_faults.report_no_leader(lab, "cp-2"))
    lab.run(until=lambda: lab.pages)
    text = " ".join(lab.screen("explain").split())
    assert text.index("can lose data or etcd's quorum") < text.index("reboot --mode")
