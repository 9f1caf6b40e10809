"""Sign a notification with the user's key, so that its receiver can verify the sender."""

import base64
import hashlib
import hmac
import json
import re
from contextlib import suppress
from typing import Any

from guards.core.rollout.messages.notifications import Message

_BASE64_PADDING = "=="  # Python rejects missing padding, and ignores excess padding


def signature_headers(key: str, body: Any, message: Message) -> dict[str, str]:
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
