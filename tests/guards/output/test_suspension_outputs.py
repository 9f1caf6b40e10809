"""Tests of the step outputs from which the WorkflowTemplate builds an Argo Suspend node."""

import io
from datetime import timedelta
from pathlib import Path

import pytest

from guards.core.verdict import Result, Wait
from guards.exits import Exit
from guards.output.journal import Journal
from tests.support.core.builders import NOON


@pytest.mark.parametrize(("left", "suspend"), [(None, "indefinite"), (timedelta(days=7, seconds=0.2), "604801s")])
def test_step_outputs_the_suspend_duration_rounded_up_to_whole_seconds(
    tmp_path: Path, left: timedelta | None, suspend: str
) -> None:
    wait = Wait("approval", "seen {{{workflow.uid}}}", key="spec:workers")
    Journal(io.StringIO(), outputs=tmp_path).finish(NOON, Result(Exit.DONE, "", suspension=wait, resume_in=left))
    assert [(tmp_path / name).read_text() for name in ("suspend", "key")] == [suspend, "spec:workers"]
    assert "workflow.uid" in (reason := (tmp_path / "reason").read_text())
    assert "{{" not in reason


@pytest.mark.parametrize("code", Exit)
def test_step_that_argo_will_retry_does_not_cancel_a_pending_approval_request(tmp_path: Path, code: Exit) -> None:
    journal = Journal(io.StringIO(), outputs=tmp_path)
    journal.cancel_approval_on_exit("first")
    journal.finish(NOON, Result(code, ""))
    assert (tmp_path / "released").read_text() == ("" if code in (Exit.UNREACHABLE, Exit.INTERRUPTED) else "first")
