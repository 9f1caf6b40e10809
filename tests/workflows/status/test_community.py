"""Tests of the `status`, `explain` and `rehearse` commands with the community Talos control-plane provider."""

from pathlib import Path

import pytest

from tests.support.status.world import reader, world
from workflows.live.output.status_builder import build_status
from workflows.rehearse.configured import blueprint_from_site, configured_sizes
from workflows.rehearse.own import Settings, commit_play
from workflows.rehearse.play import perform
from workflows.site import load
from workflows.status.advice_text import explain_situation


@pytest.mark.parametrize(("rule", "cause"), [("quorum-hold", "1 healthy members of 2"), ("unserved-hook", "provider")])
def test_status_warns_if_etcd_quorum_or_an_unhandled_pre_terminate_hook_blocks_a_deletion(
    rule: str, cause: str
) -> None:
    now = reader(world(rule, 10)).poll()
    (insight,) = (each for each in build_status(now).insights if each.rule == rule)
    assert insight.level == "warning"
    assert "homelab-cp-1" in insight.cause
    assert cause in insight.cause
    text, commands = explain_situation(now)
    assert text.startswith("homelab-cp-1 ")
    assert f"[{rule}]" in text
    assert insight.commands == commands[:1]


@pytest.mark.deep
@pytest.mark.parametrize("provider", ["talos", "talos-community"])
def test_rehearsal_uses_the_configured_control_plane_provider(provider: str) -> None:
    site = load(Path(__file__).parents[3] / "tests/support/defaults/rollout.yaml").model_copy(
        update={"control_plane_provider": provider}
    )
    blueprint = blueprint_from_site(site, site.clusters[0], configured_sizes(site.clusters[0]))
    rehearsal = perform(commit_play(blueprint, [], blueprint.control_plane.name, Settings({}, 0, "v1beta2"), []))
    assert rehearsal.enforce is True
    assert rehearsal.exit == 0
    assert any("[drain]" in line.text for line in rehearsal.lines) == (provider == "talos-community")
