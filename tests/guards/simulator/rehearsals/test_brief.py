"""The brief `rehearse` output has few lines, fits the terminal's width and explains what it shows."""

from io import StringIO

import pytest
from rich.console import Console

from guards.shared.messages.layout import is_command_line
from guards.simulator.rehearsals.scenarios import SCENARIOS
from tests.guards.simulator.rehearsals.played import assert_readable, by_default, played
from workflows.rehearse.rehearsal import READY, Frame, ServerSlot, peak_unavailable
from workflows.rehearse.show import MAX_WIDTH, animate_summary, render_summary, render_table

LAYOUTS = ("healthy", "too-late-nodes")
FAILURES = ("second-failure",)


@pytest.mark.thorough
def test_demo_scenario_never_has_two_machines_down() -> None:
    demo = played("one-by-one")
    assert peak_unavailable(demo.frames)[0] == 1
    assert all(
        slot.state == READY and slot.latest_machine_name != slot.original_machine_name for slot in demo.frames[-1].slots
    )
    assert "control-plane 1, workers 1, together 1" in render_summary(demo)


@pytest.mark.thorough
@pytest.mark.parametrize(
    "name", [*LAYOUTS, *(pytest.param(name, marks=pytest.mark.deep) for name in SCENARIOS if name not in LAYOUTS)]
)
@pytest.mark.parametrize("play", [played, by_default], ids=["watch", "default"])
def test_brief_output_of_rehearse_fits_in_35_lines_and_within_the_screen_width(play, name: str) -> None:
    lines = render_summary(play(name)).splitlines()
    assert len(lines) <= 35
    assert [line for line in lines if len(line) > MAX_WIDTH and not is_command_line(line)] == []


@pytest.mark.thorough
@pytest.mark.parametrize(
    "name", [*FAILURES, *(pytest.param(name, marks=pytest.mark.deep) for name in SCENARIOS if name not in FAILURES)]
)
@pytest.mark.parametrize("play", [played, by_default], ids=["watch", "default"])
def test_failure_of_every_scenario_can_be_read_at_a_glance(play, name: str) -> None:
    assert_readable(play(name))


@pytest.mark.thorough
def test_rehearse_labels_a_brief_overlap_of_two_down_machines_as_allowed_but_not_a_long_one() -> None:
    assert "control-plane 2 for 19 s (brief overlap, allowed)" in render_summary(played("healthy"))
    late = render_summary(played("too-late-nodes"))
    assert "brief overlap" not in late.partition("exit code 3")[2]


@pytest.mark.thorough
def test_advice_for_an_event_during_the_run_is_indented_below_that_event() -> None:
    events = render_summary(played("all-in-place")).partition("✖")[0]
    assert "[in-place]\n        Next: use the gate" in events
    assert "What to do:" not in events


@pytest.mark.thorough
def test_table_is_redrawn_progressively_on_a_terminal() -> None:
    screen = StringIO()
    animate_summary(
        played("one-by-one"), Console(file=screen, force_terminal=True, width=80, highlight=False), longest=0
    )
    shown = screen.getvalue()
    assert "installing" in shown
    assert shown.count("homelab-cp-1") > 10
    assert "together 1" in shown


def test_long_successor_name_is_shortened_to_fit_the_table() -> None:
    """A table of 100 columns fits the old and new machine's names at 30 characters each, but not at 31."""
    for length, successor in ((28, f"{'w' * 28}-3"), (29, "…-3")):
        frame = Frame(
            60.0, (ServerSlot("workers", f"{'w' * length}-1", f"{'w' * length}-3", "booting", 0.0),), {"workers": 1}
        )
        rows = [row for row, _ in render_table(frame, MAX_WIDTH)]
        assert f"  {successor}  " in rows[1]
        assert max(map(len, rows)) <= MAX_WIDTH


@pytest.mark.thorough
def test_rehearse_table_fits_in_a_terminal_of_sixty_columns() -> None:
    assert max(len(row) for row, _ in render_table(played("one-by-one").frames[-1], 60)) <= 60


@pytest.mark.thorough
def test_rehearse_prints_the_kubectl_command_to_pause_the_rollout_on_its_own_line() -> None:
    pool = "taloscontrolplanes.controlplane.cluster.x-k8s.io homelab-cp"
    brake = f"      kubectl -n default annotate {pool} cluster.x-k8s.io/paused=true"
    assert f"{brake} --field-manager=flux-client-side-apply" in render_summary(played("too-late-nodes")).splitlines()


@pytest.mark.thorough
def test_success_without_the_gate_warns_of_machines_that_were_down_together() -> None:
    assert "⚠ Nothing kept 3 machines" in render_summary(played("healthy"))
    assert "rehearse healthy --enforce" in render_summary(played("healthy"))
    assert "⚠" not in render_summary(played("one-by-one"))
