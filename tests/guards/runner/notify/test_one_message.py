"""Time and size limits of one notification, and retries of a run's final notification."""

from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest

from guards.core.notifications.message import result_message
from guards.core.verdict import Decision, Result
from guards.exits import Exit
from guards.parameters import Notify
from guards.runner.notifier import Receiver, send_final_notification
from tests.guards.runner.notify.inbox import Inbox
from tests.guards.runner.notify.inbox import receiver as receiver_with
from tests.support.core.builders import NOON, after
from tests.support.core.notifications import ASKED
from tests.support.kube.served import StandingClock

END = Result(Exit.REFUSED, "two are down")


def test_notification_request_has_time_and_size_limits_and_fails_on_a_redirect(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    transport = Mock(**{"return_value.send.return_value.status": 300})
    monkeypatch.setattr("guards.kube.api.transport.Transport", transport)
    monkeypatch.setattr("guards.runner.notifier.SEND_TIMEOUT_SECONDS", 3)
    (tmp_path / "url").write_text("http://127.0.0.1/hook")
    assert Receiver(Notify.WEBHOOK, "argo/x", tmp_path).send(result_message(ASKED, END, NOON)) == "webhook answered 300"
    limits = transport.call_args.args[1]
    assert (limits.connect_seconds, limits.read_seconds, limits.max_body_bytes) == (3, 3, 1024 * 1024)


def test_undelivered_final_notification_is_retried_for_a_minute_and_each_retry_is_marked_as_a_repeat() -> None:
    clock, receiver = StandingClock(NOON), Mock(**{"send.return_value": "it is away"})
    assert send_final_notification(clock, receiver, ASKED, END, None) == "notification not sent: it is away"
    assert [call.args[0].repeat for call in receiver.send.call_args_list] == [False, *[True] * 6]
    assert clock.now() == after(60)


def test_no_warning_is_appended_to_the_status_message_if_the_final_notification_was_delivered() -> None:
    assert send_final_notification(StandingClock(NOON), Mock(**{"send.return_value": None}), ASKED, END, None) == ""


def test_run_with_nothing_to_roll_out_does_not_warn_about_an_undelivered_final_notification() -> None:
    nothing = Result(Exit.DONE, "converged", Decision.CONVERGED)
    assert send_final_notification(StandingClock(NOON), Mock(), ASKED, nothing, None) == ""


@pytest.mark.parametrize(
    ("answers", "suffix"),
    [([None] * 7, ""), ([None, *["it is away"] * 6], ""), (["it is away"] * 7, "notification not sent: it is away")],
)
def test_notification_of_a_failed_run_is_sent_to_alertmanager_repeatedly_for_a_minute(
    answers: list[str | None], suffix: str
) -> None:
    clock, receiver = StandingClock(NOON), Mock(form=Notify.ALERTMANAGER, **{"send.side_effect": answers})
    assert send_final_notification(clock, receiver, ASKED, END, None) == suffix
    assert (receiver.send.call_count, clock.now()) == (7, after(60))


def test_success_notification_is_sent_to_alertmanager_once_without_waiting() -> None:
    clock, receiver = StandingClock(NOON), Mock(form=Notify.ALERTMANAGER, **{"send.return_value": None})
    assert send_final_notification(clock, receiver, ASKED, Result(Exit.DONE, "done"), None) == ""
    assert (receiver.send.call_count, clock.now()) == (1, NOON)


@pytest.mark.thorough
def test_notification_uses_the_proxy_from_its_secret_and_ignores_proxy_environment_variables(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    message = result_message(ASKED, END, NOON)
    with closing(Inbox()) as target, closing(Inbox()) as proxy:
        for name in ("HTTP_PROXY", "http_proxy"):
            monkeypatch.setenv(name, proxy.url)
        assert receiver_with(tmp_path, url=f"{target.url}/hook").send(message) is None
        assert receiver_with(tmp_path, proxy=proxy.url.replace("://", "://me:word@")).send(message) is None
        unusable = receiver_with(tmp_path, proxy="socks5://me:word@127.0.0.1:1").send(message)
    assert [each.path for each in target.delivered] == ["/hook"]
    (forwarded,) = proxy.delivered
    assert (forwarded.path, forwarded.headers["Proxy-Authorization"]) == (f"{target.url}/hook", "Basic bWU6d29yZA==")
    assert unusable is not None
    assert "proxy" in unusable
    assert "word" not in unusable
