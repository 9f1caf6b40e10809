"""How the commands show a question about volumes while no run is active."""

import pytest

from tests.support.connect.volumes import printed_lines
from tests.support.storage.cloudnativepg import World, serve
from workflows.site import load
from workflows.terminal.layout import wrap_text


@pytest.fixture
def world(install, cluster, monkeypatch):
    """The workers have node-local volumes that nothing accounts for."""
    install("--no-apply", "--yes")
    cluster.apply(load("rollout.yaml"))
    nodes = [f"homelab-workers-{number}" for number in (1, 2, 3)]
    serve(World(nodes).cluster(*nodes), monkeypatch)
    return cluster.simulation


@pytest.mark.deep
def test_explain_omits_the_volumes_that_the_rollout_does_not_reach(run, world):
    assert printed_lines(run("explain").stdout)
    world.change_pool_spec("homelab-cp", config="2")
    world.advance(300)
    assert not printed_lines(run("explain").stdout)


@pytest.mark.thorough
@pytest.mark.parametrize("is_pending", [True, pytest.param(False, marks=pytest.mark.deep)])
def test_every_command_prints_the_same_choices_on_separate_lines(run, world, is_pending):
    if is_pending:
        world.change_pool_spec("homelab-workers", config="2")
    world.advance(300)
    outputs = {command: run(command).stdout for command in ("status", "plan", "explain", "doctor")}
    choices = printed_lines(outputs["doctor"])
    assert len(choices) == 3
    for command, output in outputs.items():
        # The last choice gives the data up, so `status` leaves it to `explain`.
        assert printed_lines(output) == (choices[:2] if command == "status" else choices), command
        assert max(line.count("`- {") for line in output.splitlines()) == 1, command


def test_a_line_to_paste_is_never_wrapped():
    line = '`- {driver: "nfs", data: external}`'
    assert wrap_text(f"add {line} to it", 20) == ["add", f"  {line}", "  to it"]
