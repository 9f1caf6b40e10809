"""The request for each kind of message and receiver, compared with golden/. `UPDATE_GOLDEN=1` rewrites them."""

import base64
import hashlib
import hmac
import json
import os
from dataclasses import asdict, replace
from pathlib import Path

import pytest

from guards.core.notifications.message import Message, NotificationEvent, result_message
from guards.core.verdict import Result
from guards.exits import Exit
from guards.parameters import Notify
from guards.runner.receivers import DISCORD_LIMIT, build_request
from tests.support.core.builders import NOON, old
from tests.support.core.notifications import ASKED, REBOOT, at, told

GOLDEN = Path(__file__).parent / "golden"
URLS = {
    Notify.NTFY: "https://ntfy.example.org/my-topic",
    Notify.SLACK: "https://hooks.slack.com/services/T0/B0/x",
    Notify.DISCORD: "https://discord.com/api/webhooks/1/x",
    Notify.WEBHOOK: "https://example.org/hook?a=b",
    Notify.ALERTMANAGER: "http://alertmanager:9093/api/v2/alerts",
}
HOSTILE = 'drain: <!channel> @everyone *b* `rm` [a](http://x) & \\ "q" ~s~ |s|'
"""A condition message with hostile markup, which anyone who can create a Pod could inject."""
BRAKE = ("kubectl -n default annotate machinedeployment homelab-workers cluster.x-k8s.io/paused=true",)


def messages() -> list[Message]:
    started, act = told(at(NOON, old("w-1")), [REBOOT])
    (waiting,) = [each for each in told(at(NOON, old("w-1", paused=True))) if each.event is NotificationEvent.WAITING]
    failed = result_message(
        ASKED, Result(Exit.REFUSED, f"workers: 2 machines are not Ready, {HOSTILE} [G2].", commands=BRAKE), NOON
    )
    finished = result_message(
        ASKED, Result(Exit.DONE, "workers: all 3 machines are up to date, available and stable"), NOON
    )
    return [started, waiting, act, failed, replace(failed, repeat=True), finished]


@pytest.mark.parametrize("receiver", URLS)
def test_notification_requests_for_each_receiver_match_the_golden_file(receiver: Notify) -> None:
    sent = [asdict(build_request(receiver, URLS[receiver], "", message)) for message in messages()]
    text = json.dumps(sent, indent=2, ensure_ascii=False) + "\n"
    golden = GOLDEN / f"{receiver}.json"
    if os.environ.get("UPDATE_GOLDEN"):
        golden.write_text(text)
    assert text == golden.read_text()


def failed(text: str, commands: tuple[str, ...] = BRAKE) -> Message:
    return result_message(ASKED, Result(Exit.REFUSED, text, commands=commands), NOON)


def test_long_notification_text_is_truncated_but_suggested_commands_are_kept() -> None:
    message = replace(failed("x"), cause="x" * 10_000)
    ntfy = build_request(Notify.NTFY, URLS[Notify.NTFY], "", message).body["message"]
    discord = build_request(Notify.DISCORD, URLS[Notify.DISCORD], "", message).body["embeds"][0]["description"]
    assert len(ntfy.encode()) == 4095
    assert len(discord.encode()) == DISCORD_LIMIT
    assert ntfy.endswith(message.commands[0])
    assert discord.endswith(f"{message.commands[0]}\n```")


@pytest.mark.parametrize("character", ["ä", "€", "🔥", '"'])
def test_ntfy_request_stays_within_size_limit_after_json_escaping(character: str) -> None:
    message = replace(failed("x"), cause=character * 10_000)
    body = build_request(Notify.NTFY, URLS[Notify.NTFY], "", message).body
    assert 7900 < len(json.dumps(body)) < 8192
    assert len(body["message"].encode()) < 4096
    assert body["message"].endswith(message.commands[0])


def test_discord_message_stays_within_the_size_limit_even_with_many_suggested_commands() -> None:
    message = replace(failed("text"), commands=("x" * 100,) * 50)
    assert (
        len(build_request(Notify.DISCORD, URLS[Notify.DISCORD], "", message).body["embeds"][0]["description"]) <= 4096
    )


@pytest.mark.parametrize(("query", "sent"), [("", "?wait=true"), ("?wait=false&thread_id=7", "?thread_id=7&wait=true")])
def test_discord_is_asked_to_confirm_the_delivery(query: str, sent: str) -> None:
    assert (
        build_request(Notify.DISCORD, URLS[Notify.DISCORD] + query, "", failed("x")).url == URLS[Notify.DISCORD] + sent
    )


def test_url_credentials_move_to_basic_auth_header() -> None:
    made = build_request(Notify.NTFY, "https://me:p%40ss@ntfy.example.org/t", "", failed("x"))
    assert made.url == "https://ntfy.example.org/"
    assert base64.b64decode(made.headers["Authorization"].removeprefix("Basic ")) == b"me:p@ss"


@pytest.mark.parametrize(
    ("key", "secrets"),
    [
        ("whsec_c2VjcmV0", [b"secret"]),
        ("whsec_c2VjcmV0cw", [b"secrets"]),
        ("a plain word", [b"a plain word"]),
        ("plain", [b"plain"]),
        ("c2VjcmV0", [b"c2VjcmV0", b"secret"]),
        ("c2VjcmV0cw==", [b"c2VjcmV0cw==", b"secrets"]),
    ],
)
def test_webhook_request_is_signed_with_the_configured_key(key: str, secrets: list[bytes]) -> None:
    """The signature covers ID, timestamp and body, joined by dots, as https://www.standardwebhooks.com specifies."""
    made = build_request(Notify.WEBHOOK, URLS[Notify.WEBHOOK], key, failed("ä"))
    signed = f"{made.headers['webhook-id']}.{made.headers['webhook-timestamp']}.{json.dumps(made.body)}"
    digests = [hmac.new(secret, signed.encode(), hashlib.sha256).digest() for secret in secrets]
    assert made.headers["webhook-signature"].split(" ") == [f"v1,{base64.b64encode(each).decode()}" for each in digests]
    assert made.headers["webhook-timestamp"] == str(int(NOON.timestamp()))


@pytest.mark.parametrize("url", ["ntfy.sh/topic", "file:///etc/passwd", "https://", "https://[::1/x"])
def test_building_a_notification_for_an_invalid_url_raises_value_error(url: str) -> None:
    with pytest.raises(ValueError, match=r"URL"):
        build_request(Notify.SLACK, url, "", failed("x"))


@pytest.mark.parametrize(
    ("receiver", "both"),
    [(Notify.NTFY, "one\ntwo"), (Notify.SLACK, "one```\n```two"), (Notify.DISCORD, "one\n```\n```sh\ntwo")],
)
def test_each_command_gets_its_own_line_or_code_block(receiver: Notify, both: str) -> None:
    body = build_request(receiver, URLS[receiver], "", failed("x", ("one", "two"))).body
    assert json.dumps(both).strip('"') in json.dumps(body)


@pytest.mark.parametrize(("written", "sent"), [(":token", b":token"), ("token", b"token:")])
def test_receiver_url_with_only_a_username_or_only_a_password_is_sent_with_basic_authentication(
    written: str, sent: bytes
) -> None:
    made = build_request(Notify.NTFY, f"https://{written}@ntfy.example.org/Xmas/", "", failed("x"))
    assert made.headers["Authorization"] == f"Basic {base64.b64encode(sent).decode()}"
    assert made.body["topic"] == "Xmas"
