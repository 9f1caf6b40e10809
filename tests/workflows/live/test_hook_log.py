"""The end of a failed hook's log is bounded, is only text, and never hides the failure if it cannot be read."""

from types import SimpleNamespace

import pytest

from guards.kube.errors import Forbidden
from guards.shared.messages.log_tail import (
    MAX_LOG_CHARS_IN_MESSAGE,
    MAX_LOG_LINE_CHARS,
    MAX_LOG_LINES,
    flatten_hook_message,
    tail_hook_log,
)
from workflows.live.hook_log import NODE_ID_ANNOTATION, format_hook_log, read_hook_log

RUN = SimpleNamespace(name="run-1", failed_hook_and_node_id=("afterMachine hook purge", "n-2"))
OF_ARGO = 'time="2026-01-05T00:00:00Z" level=info msg="sub-process exited" argo=true\nError: exit status 1\n'
FAILED, DONE = {"terminated": {"exitCode": 1}}, {"terminated": {"exitCode": 0}}


class Pods:
    """An earlier attempt's pod, and the last one with these containers. A log names its pod and its container."""

    def __init__(self, node: str = "n-2", **states: dict) -> None:
        self.pods = {"n-1": {"main": FAILED}, node: states}

    def list(self, _kind, _namespace, _labels, read):
        def pod(node: str, states: dict) -> dict:
            statuses = [{"name": name, "state": state} for name, state in states.items()]
            metadata = {"name": f"pod-{node}", "annotations": {NODE_ID_ANNOTATION: node}}
            return {"metadata": metadata, "status": {"containerStatuses": statuses}}

        return [read(pod(*each)) for each in self.pods.items()]

    def get_raw(self, path: str) -> bytes:
        return path.partition("&")[0].removeprefix("/api/v1/namespaces/argo/pods/").encode() + b"\n\xff"


@pytest.mark.parametrize(
    ("states", "container"),
    [
        ({"wait": FAILED, "proxy": FAILED, "main": FAILED}, "main"),
        ({"wait": FAILED, "first": DONE, "second": FAILED}, "second"),
        ({"supervisor": FAILED, "first": DONE, "second": FAILED}, "second"),
        ({"main": {"running": {"startedAt": "2026-01-05T00:00:00Z"}}}, "main"),
    ],
)
def test_log_is_that_of_the_failed_container_of_the_last_attempt(states: dict, container: str) -> None:
    assert format_hook_log(read_hook_log(Pods(**states), "argo", RUN)) == [
        "The log of afterMachine hook purge ends with:",
        f"  | pod-n-2/log?container={container}",
        "  | \ufffd",
    ]


def test_pod_that_never_started_has_no_log() -> None:
    assert read_hook_log(Pods(main={"waiting": {"reason": "ErrImagePull"}}), "argo", RUN) is None


def test_deleted_pod_and_missing_permission_are_reported() -> None:
    def refuse(_path: str) -> bytes:
        raise Forbidden("cannot get pods/log")

    start, pods = "The log of afterMachine hook purge cannot be read: ", Pods(main=FAILED)
    pods.get_raw = refuse
    assert format_hook_log(read_hook_log(pods, "argo", RUN)) == [f"{start}cannot get pods/log"]
    assert format_hook_log(read_hook_log(Pods("n-3"), "argo", RUN)) == [f"{start}its pod no longer exists"]


def test_lines_are_bounded_and_have_no_control_characters() -> None:
    log = "old\n" * 50 + "x" * 5_000 + "\n10%\r\x1b[31m100%\x1b[0m\n\n\x1b]0;title\x07a\u202eb\n" + OF_ARGO
    assert tail_hook_log(log) == ("old", "x" * (MAX_LOG_LINE_CHARS - 1) + "…", "10%", "100%", " ]0;title a b")
    assert len(tail_hook_log(log)) == MAX_LOG_LINES


@pytest.mark.parametrize(
    ("message", "expected"),
    [
        ("main: Error (exit code 1)", "main: Error (exit code 1)"),
        (f"main: Error (exit code 1): {OF_ARGO}", "main: Error (exit code 1)"),
        (f"main: Error (exit code 1): a\n  {{{{{{b}}}}\n{OF_ARGO}", "main: Error (exit code 1): a | { { {b}}"),
        ("main: Error (exit code 1): own\x07 {{words}}", "main: Error (exit code 1): own  { {words}}"),
    ],
)
def test_message_is_one_line_without_template_tags(message: str, expected: str) -> None:
    assert flatten_hook_message(message) == expected


def test_long_log_in_a_message_keeps_its_end() -> None:
    log = flatten_hook_message("main: Error (exit code 1): " + f"{'x' * 150}\n" * 9 + "no disk\n").partition("): ")[2]
    assert (len(log), log[0], log[-10:]) == (MAX_LOG_CHARS_IN_MESSAGE, "…", " | no disk")
