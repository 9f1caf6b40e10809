"""Format a notification as the HTTP request for each receiver type, with the necessary escaping. Sends nothing.

`build_request` picks the receiver's function from `_REQUEST_BUILDERS`, and adds the headers for the login and the
signature.

The generic webhook gets JSON for programs. The other receivers get a title and a text for people, and differ in how the
text is escaped, how a command is marked as code, and how long the text may be. Its layout is:

    CAUSE
    Instruction of the first remedy:
    COMMAND

To add a receiver:

1. Add a member to `Notify` in guards/parameters.py, and its function to `_REQUEST_BUILDERS`.
2. Name it in the lists that are kept by hand: in workflows/site/sections/installation.py, workflows/init/text.py,
   rollout.yaml and docs/alerts.md. Then run scripts/fix for the schema and docs/configuration.md.
3. Add it to `URLS` in tests/guards/runner/notify/test_receivers.py, and run that test with UPDATE_GOLDEN=1.
"""

import base64
import hashlib
import hmac
import json
import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from datetime import timedelta
from typing import Any
from urllib.parse import urlsplit, urlunsplit

from guards.core.notifications.message import Message, NotificationEvent
from guards.parameters import Notify
from guards.shared.messages import sentences
from guards.shared.messages.remedies import remedy_to_json
from guards.shared.messages.text import truncate_bytes
from guards.shared.urls import split_login

_NTFY_LIMIT = 4_095  # bytes; a longer message arrives as a file, or is rejected if attachments are disabled
_NTFY_JSON_LIMIT = 8_191  # bytes of a JSON request body; escaping can expand one character to twelve bytes
DISCORD_LIMIT = 4_096  # characters of an embed description
# How long an alert fires in Alertmanager. Nothing resolves an alert explicitly.
_URGENT_ALERT_LIFETIME = timedelta(days=1)
_ALERT_LIFETIME = timedelta(hours=1)

_NTFY_PRIORITY_LOW = 2
_NTFY_PRIORITY_DEFAULT = 3
_NTFY_PRIORITY_MAX = 5
_DISCORD_TITLE_LIMIT = 256
_RED = 0xD73A49
_GREEN = 0x2DA44E
_SHORTENING_STEP_BYTES = 64
_DEFAULT_TEXT_LIMIT_BYTES = 1024 * 1024
_ELLIPSIS_BYTES = 3  # `truncate_bytes` needs room for the "…" that it appends
_BASE64_PADDING = "=="  # Python rejects missing padding, and ignores excess padding


@dataclass(frozen=True, slots=True)
class HttpRequest:
    """An HTTP POST request with a JSON body."""

    url: str
    body: Any
    headers: dict[str, str] = field(default_factory=dict)


def build_request(receiver: Notify, url: str, key: str, message: Message) -> HttpRequest:
    """Build the request that delivers a message to a receiver. Raise ValueError if `url` or `key` is malformed.

    `url` may contain a username and password. `key` signs the request, unless it is empty.
    """
    base_request = build_ping_request(url)
    formatted = _REQUEST_BUILDERS[receiver](base_request.url, message)
    headers = {
        "Content-Type": "application/json",
        **_signature_headers(key, formatted.body, message),
        **base_request.headers,
    }
    return HttpRequest(formatted.url, formatted.body, headers)


def build_ping_request(url: str) -> HttpRequest:
    """Build a request without a body, with the URL's login as a header. Raise ValueError if `url` is malformed."""
    parts = urlsplit(url)
    if parts.scheme not in ("http", "https") or not parts.hostname:
        raise ValueError("is not a URL like https://…")
    url_without_login, login = split_login(url)
    return HttpRequest(url_without_login, b"", {"Authorization": login} if login else {})


def _ntfy_request(url: str, message: Message) -> HttpRequest:
    """Build an ntfy request. JSON is posted to the server's root, with the topic in the body."""
    parts = urlsplit(url)
    body = {
        "topic": parts.path.strip("/"),
        "title": _title(message),
        "message": "",
        "priority": _ntfy_priority(message),
    }
    # Shorten the text until the request also fits after JSON escaping.
    for limit in range(_NTFY_LIMIT, 0, -_SHORTENING_STEP_BYTES):
        body["message"] = _format_text(message, limit)
        if len(json.dumps(body)) <= _NTFY_JSON_LIMIT:
            break
    return HttpRequest(urlunsplit(parts._replace(path="/")), body)


def _ntfy_priority(message: Message) -> int:
    if message.urgent:
        return _NTFY_PRIORITY_MAX
    if message.event is NotificationEvent.HELD:
        return _NTFY_PRIORITY_LOW
    return _NTFY_PRIORITY_DEFAULT


def _slack_request(url: str, message: Message) -> HttpRequest:
    """Build a Slack request. `&`, `<` and `>` are escaped, and backticks, which cannot be, are replaced.

    See https://docs.slack.dev/messaging/formatting-message-text.
    """

    def escape(text: str) -> str:
        return text.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;").replace("`", "'")

    def code_block(command: str) -> str:
        return f"```{escape(command)}```"

    text = _format_text(message, escape=escape, format_command=code_block)
    return HttpRequest(url, {"text": f"*{escape(_title(message))}*\n{text}"})


def _discord_request(url: str, message: Message) -> HttpRequest:
    """Build a Discord request, with Markdown escaped and mentions disabled."""

    def escape(text: str) -> str:
        return re.sub(r"([\\*_~`|<>\[\]#])", r"\\\1", text)

    def code_block(command: str) -> str:
        return f"```sh\n{command}\n```"

    embed = {
        "title": _title(message)[:_DISCORD_TITLE_LIMIT],
        "description": _format_text(message, DISCORD_LIMIT, escape, code_block),
        "color": _RED if message.urgent else _GREEN,
    }
    body = {"embeds": [embed], "allowed_mentions": {"parse": []}}
    return HttpRequest(_with_wait_argument(url), body)


def _with_wait_argument(url: str) -> str:
    """Set `wait=true` in the query. Without it, Discord answers with 2xx even if it drops the message."""
    parts = urlsplit(url)
    arguments = []
    for argument in parts.query.split("&"):
        name = argument.partition("=")[0]
        if argument and name != "wait":
            arguments.append(argument)
    arguments.append("wait=true")
    return urlunsplit(parts._replace(query="&".join(arguments)))


def _webhook_request(url: str, message: Message) -> HttpRequest:
    """Build a generic webhook request, with the fields that docs/configuration.md#webhooks lists.

    It leaves out the message's `cause`, `advice` and `is_deliberate`, and adds `remedies`.
    """
    body = {name: value for name, value in asdict(message).items() if name not in ("cause", "advice", "is_deliberate")}
    body["at"] = message.at.isoformat()
    body["remedies"] = [remedy_to_json(remedy) for remedy in message.remedies]
    return HttpRequest(url, body)


def _alertmanager_request(url: str, message: Message) -> HttpRequest:
    """Build an Alertmanager API v2 request. Equal labels identify one alert, so a repeated message is deduplicated."""
    namespace, _, cluster = message.cluster.partition("/")
    lifetime = _URGENT_ALERT_LIFETIME if message.urgent else _ALERT_LIFETIME
    alert = {
        "labels": {
            "alertname": f"CapiRollout{message.event.capitalize()}",
            "severity": _severity(message),
            "namespace": namespace,
            "cluster": cluster,
            "id": message.id,
        },
        "annotations": {"summary": _title(message), "description": _format_text(message)},
        "startsAt": message.at.isoformat(),
        "endsAt": (message.at + lifetime).isoformat(),
    }
    return HttpRequest(url, [alert])


def _severity(message: Message) -> str:
    if not message.urgent:
        return "info"
    return "critical" if message.event is NotificationEvent.FAILED else "warning"


_REQUEST_BUILDERS: dict[Notify, Callable[[str, Message], HttpRequest]] = {
    Notify.NTFY: _ntfy_request,
    Notify.SLACK: _slack_request,
    Notify.DISCORD: _discord_request,
    Notify.WEBHOOK: _webhook_request,
    Notify.ALERTMANAGER: _alertmanager_request,
}


def _title(message: Message) -> str:
    return f"{message.title} (again)" if message.repeat else message.title


def _format_text(
    message: Message,
    limit: int = _DEFAULT_TEXT_LIMIT_BYTES,
    escape: Callable[[str], str] = str,
    format_command: Callable[[str], str] = str,
) -> str:
    """Return the cause, then a line for each instruction and each command, in at most `limit` bytes.

    The cause is shortened first, down to an eighth of the limit. If that is not enough, the most destructive remedies
    are left out whole.

    `escape` escapes ordinary text for the receiver, and `format_command` formats a command.
    """
    cause = escape(message.cause or message.text)
    reserved_for_cause = min(len(cause.encode()), limit // 8)

    advice = ""
    for introduction, remedy in sentences.with_connecting_words(message.advice):
        lines = ""
        for instruction, commands in sentences.as_instructions(introduction, remedy):
            lines += f"\n{escape(instruction)}" + "".join(f"\n{format_command(command)}" for command in commands)
        if len((advice + lines).encode()) > limit - reserved_for_cause:
            break
        advice += lines

    bytes_for_cause = max(_ELLIPSIS_BYTES, limit - len(advice.encode()))
    return truncate_bytes(cause, bytes_for_cause) + advice


def _signature_headers(key: str, body: Any, message: Message) -> dict[str, str]:
    """Return the signature headers for the exact bytes that are sent. Empty if there is no key.

    The format is https://www.standardwebhooks.com, which libraries in many languages can verify.
    """
    if not key:
        return {}
    timestamp = str(int(message.at.timestamp()))
    content = f"{message.id}.{timestamp}.{json.dumps(body)}".encode()
    digests = (hmac.digest(secret, content, hashlib.sha256) for secret in _signing_secrets(key))
    signatures = " ".join(f"v1,{base64.b64encode(digest).decode()}" for digest in digests)
    return {"webhook-id": message.id, "webhook-timestamp": timestamp, "webhook-signature": signatures}


def _signing_secrets(key: str) -> list[bytes]:
    """Return the secrets with which to sign a webhook request, derived from the user's signing key.

    A key without the `whsec_` prefix may give two secrets, because receivers read it in two ways. The Standard Webhooks
    libraries decode it as base64, while other receivers use its bytes as they are.
    """
    if key.startswith("whsec_"):
        return [base64.b64decode(key.removeprefix("whsec_") + _BASE64_PADDING)]
    with suppress(ValueError):
        if re.fullmatch(r"[A-Za-z0-9+/]+=*", key):
            return [key.encode(), base64.b64decode(key + _BASE64_PADDING)]
    return [key.encode()]
