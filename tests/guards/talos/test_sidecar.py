"""Tests that a step runs the talosctl binary that a sidecar copies into its pod only once the copy is complete."""

import shutil
import threading
from collections.abc import Callable
from pathlib import Path

import pytest

from guards.talos.talosctl import TalosctlUnavailable, make_talosctl_waiter


def test_error_for_missing_talosctl_names_the_preconditions_talosctl_image_setting(tmp_path: Path) -> None:
    with pytest.raises(TalosctlUnavailable, match=r"set preconditions\.talosctl to an image"):
        make_talosctl_waiter(tmp_path / "talosctl", threading.Event(), timeout=0)()


def test_stopped_step_does_not_wait_for_the_sidecar_to_copy_talosctl(tmp_path: Path) -> None:
    stop = threading.Event()
    stop.set()
    with pytest.raises(TalosctlUnavailable):
        make_talosctl_waiter(tmp_path / "talosctl", stop, timeout=3600)()


@pytest.mark.thorough
def test_talosctl_is_used_only_after_the_sidecar_has_finished_copying_it(
    tool: Callable[[str], str], tmp_path: Path
) -> None:
    program = tmp_path / "talosctl"
    find = make_talosctl_waiter(program, threading.Event(), timeout=0)
    with Path(tool("talosctl")).open("rb") as source, program.open("wb") as copy:
        shutil.copyfileobj(source, copy)
        with pytest.raises(TalosctlUnavailable):
            find()
    assert find() == program
