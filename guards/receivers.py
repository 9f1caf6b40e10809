"""A message in the form that its receiver takes, with everything escaped that means something there. Sends nothing."""

import base64
import hashlib
import hmac
import json
import re
from collections.abc import Callable
from dataclasses import asdict, dataclass, field
from datetime import timedelta
from typing import Any
from urllib.parse import unquote, urlsplit, urlunsplit

from guards.core.rollout.news import Event, Message
from guards.parameters import Notify
from guards.text import cut

NTFY_LIMIT = 4_096
"""Bytes; a longer message arrives as a file."""
DISCORD_LIMIT = 4_096
"""Characters of a description."""
FIRING = {True: timedelta(days=1), False: timedelta(hours=1)}
"""How long Alertmanager takes an alert for current: nobody tells it that a person has come. Urgent or not."""


@dataclass(frozen=True, slots=True)
class Request:
    """A POST of JSON."""

    url: str
    body: Any
    headers: dict[str, str] = field(default_factory=dict)


def request(receiver: Notify, url: str, key: str, message: Message) -> Request:
    """`url` may hold a name and a password. `key` signs a webhook; "" = nothing does. ValueError: one is malformed."""
    parts = urlsplit(url)
    if parts.scheme not in ("http", "https") or not parts.hostname:
        raise ValueError("is not a URL like https://…")
    bare = parts._replace(netloc=parts.netloc.rpartition("@")[2])
    made = FORMS[receiver](urlunsplit(bare), message)
    headers = {"Content-Type": "application/json", **_signed(key, made.body, message)}
    if parts.netloc != bare.netloc:
        who = f"{unquote(parts.username or '')}:{unquote(parts.password or '')}"
        headers["Authorization"] = f"Basic {base64.b64encode(who.encode()).decode()}"
    return Request(made.url, made.body, headers)


def _ntfy(url: str, message: Message) -> Request:
    """JSON goes to the server's root and names the topic."""
    parts = urlsplit(url)
    body = {
        "topic": parts.path.strip("/"),
        "title": _title(message),
        "message": _with_commands(message.text, message, NTFY_LIMIT),
        "priority": 5 if message.urgent else 3,
    }
    return Request(urlunsplit(parts._replace(path="/")), body)


def _slack(url: str, message: Message) -> Request:
    """https://docs.slack.dev/messaging/formatting-message-text: three signs are escaped; a backtick cannot be."""

    def escaped(text: str) -> str:
        return text.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;").replace("`", "'")

    commands = "".join(f"\n```{escaped(command)}```" for command in message.commands)
    return Request(url, {"text": f"*{escaped(_title(message))}*\n{escaped(message.text)}{commands}"})


def _discord(url: str, message: Message) -> Request:
    """Markdown, in which every sign may be escaped; nobody is called by a name in the text."""
    plain = re.sub(r"([\\*_~`|<>\[\]#])", r"\\\1", message.text)
    commands = "".join(f"\n```sh\n{command}\n```" for command in message.commands)
    embed = {
        "title": _title(message)[:256],
        "description": plain[: DISCORD_LIMIT - len(commands)] + commands,
        "color": 0xD73A49 if message.urgent else 0x2DA44E,
    }
    return Request(url, {"embeds": [embed], "allowed_mentions": {"parse": []}})


def _webhook(url: str, message: Message) -> Request:
    """All of it. The fields are described in docs/notify.md."""
    return Request(url, {**asdict(message), "at": message.at.isoformat()})


def _alertmanager(url: str, message: Message) -> Request:
    """Its API, version 2. The same labels are the same alert, so a repeated message is not a second one."""
    namespace, _, cluster = message.cluster.partition("/")
    alert = {
        "labels": {
            "alertname": f"CapiRollout{message.event.capitalize()}",
            "severity": "critical" if message.event is Event.FAILED else "warning" if message.urgent else "info",
            "namespace": namespace,
            "cluster": cluster,
            "id": message.id,
        },
        "annotations": {"summary": _title(message), "description": _with_commands(message.text, message)},
        "startsAt": message.at.isoformat(),
        "endsAt": (message.at + FIRING[message.urgent]).isoformat(),
    }
    return Request(url, [alert])


FORMS: dict[Notify, Callable[[str, Message], Request]] = {
    Notify.NTFY: _ntfy,
    Notify.SLACK: _slack,
    Notify.DISCORD: _discord,
    Notify.WEBHOOK: _webhook,
    Notify.ALERTMANAGER: _alertmanager,
}


def _title(message: Message) -> str:
    return f"{message.title} (again)" if message.repeat else message.title


def _with_commands(text: str, message: Message, limit: int = 1 << 20) -> str:
    """Plain text with a command a line, in at most `limit` bytes: the text is cut first."""
    commands = "".join(f"\n{command}" for command in message.commands)
    return cut(cut(text, max(3, limit - len(commands.encode()))) + commands, limit)


def _signed(key: str, body: Any, message: Message) -> dict[str, str]:
    """https://www.standardwebhooks.com: libraries of many languages check it. Over the very bytes that are sent."""
    if not key:
        return {}
    secret = base64.b64decode(key.removeprefix("whsec_")) if key.startswith("whsec_") else key.encode()
    at = str(int(message.at.timestamp()))
    digest = hmac.digest(secret, f"{message.id}.{at}.{json.dumps(body)}".encode(), hashlib.sha256)
    signature = f"v1,{base64.b64encode(digest).decode()}"
    return {"webhook-id": message.id, "webhook-timestamp": at, "webhook-signature": signature}
