"""A step's log lines, status message, outputs and progress. A failure to write them never changes the result."""

import io
from datetime import UTC, datetime
from pathlib import Path

import pytest

from guards.core.verdict import Decision, Result
from guards.exits import Exit
from guards.output import journal as journals
from guards.output.journal import Journal

NOW = datetime(2026, 1, 1, 12, 0, 5, tzinfo=UTC)


def pod(tmp_path: Path) -> tuple[Journal, io.StringIO]:
    out = io.StringIO()
    files = {"termination_log": tmp_path / "log", "progress_file": tmp_path / "progress"}
    return Journal(out, outputs=tmp_path / "outputs", **files), out


def test_log_line_is_not_repeated_if_the_previous_poll_produced_the_same_line() -> None:
    out = io.StringIO()
    journal = Journal(out)
    journal.log_new_lines(NOW, "a", "b")
    journal.log_new_lines(NOW, "a", "b")
    journal.log_new_lines(NOW, "a", "c")
    journal.log_new_lines(NOW, "a", "b")
    assert [line.split(" ", 1)[1] for line in out.getvalue().splitlines()] == ["a", "b", "c", "b"]


def test_status_message_is_written_to_log_termination_log_and_outputs(tmp_path: Path) -> None:
    journal, out = pod(tmp_path)
    journal.finish(NOW, Result(Exit.REFUSED, "two machines are down", Decision.REFUSED))
    assert (tmp_path / "log").read_text() == "two machines are down"
    assert (tmp_path / "outputs/decision").read_text() == "refused"
    assert (tmp_path / "outputs/summary").read_text() == "two machines are down"
    assert out.getvalue() == "12:00:05 exit 3: two machines are down\n"


def test_untrusted_text_is_sanitized_to_one_line_of_bounded_size(tmp_path: Path) -> None:
    journal, out = pod(tmp_path)
    journal.finish(NOW, Result(Exit.DONE, "a\nb\x1b[31m" + "é" * 10_000))
    assert out.getvalue().count("\n") == 1
    assert "\x1b" not in out.getvalue()
    assert len((tmp_path / "log").read_bytes()) <= 4096
    assert len((tmp_path / "outputs/summary").read_bytes()) <= 8192


def test_log_line_is_flushed_immediately(tmp_path: Path) -> None:
    """A log line is flushed at once, so that it is not lost if the pod is killed."""
    with (tmp_path / "stdout").open("w") as out:
        Journal(out).log_line(NOW, "the first look")
        assert (tmp_path / "stdout").read_text() == "12:00:05 the first look\n"


def test_step_raises_no_error_if_its_log_and_output_files_cannot_be_written(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    closed = io.StringIO()
    closed.close()
    blocked = tmp_path / "file" / "x"
    journal = Journal(closed, outputs=blocked, termination_log=blocked, progress_file=blocked)
    journal.log_new_lines(NOW, "a")
    journal.write_progress(1, 2)
    journal.finish(NOW, Result(Exit.DONE, "a"))


@pytest.mark.parametrize("progress", [True, False])
def test_pod_journal_writes_termination_log_outputs_and_progress_file(
    progress: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    log, done = tmp_path / "termination-log", tmp_path / "progress"
    log.write_text("")
    monkeypatch.setattr(journals, "TERMINATION_LOG", log)
    monkeypatch.setattr(journals, "OUTPUTS_FOLDER", tmp_path / "deep/outputs")
    journal = Journal.for_pod({"ARGO_PROGRESS_FILE": str(done)} if progress else {})
    journal.write_progress(1, 2)
    journal.write_progress(0, 0)
    journal.finish(NOW, Result(Exit.DONE, "all is well"))
    assert log.read_text() == "all is well"
    assert {path.name: path.read_text() for path in (tmp_path / "deep/outputs").iterdir()} == {
        "decision": "",
        "summary": "all is well",
        "timeline": "01-01 12:00:05 ok: all is well",
        "events": '[{"type":"end","at":"2026-01-01T12:00:05Z","exit":0,"message":"all is well"}]',
    }
    assert (done.read_text() if done.exists() else "") == ("1/2\n" if progress else "")


def test_step_does_not_create_the_termination_log_file_if_it_does_not_exist(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(journals, "TERMINATION_LOG", tmp_path / "none")
    monkeypatch.setattr(journals, "OUTPUTS_FOLDER", tmp_path / "outputs")
    Journal.for_pod({}).finish(NOW, Result(Exit.DONE, "all is well"))
    assert not (tmp_path / "none").exists()


def test_step_keeps_its_first_result_and_logs_nothing_after_it(tmp_path: Path) -> None:
    journal, out = pod(tmp_path)
    first = Result(Exit.INTERRUPTED, "interrupted")
    assert journal.finish(NOW, first) is first
    assert journal.finish(NOW, Result(Exit.DONE, "done")) is first
    journal.log_line(NOW, "late")
    assert out.getvalue() == "12:00:05 exit 75: interrupted\n"
