"""Names and dates of a certificate (RFC 5280, 4.1): `ssl` tells them only of one that it has verified itself.

Nobody is believed for what is read here: OpenSSL verifies the same bytes wherever that matters.
"""

import base64
import re
from dataclasses import dataclass
from datetime import UTC, datetime

Name = tuple[tuple[str, str], ...]
"""Kind and value of each part, like ("O", "os:operator")."""

_KINDS = {b"U\x04\x03": "CN", b"U\x04\x06": "C", b"U\x04\x0a": "O", b"U\x04\x0b": "OU"}
_VERSION, _UTC_TIME = 0xA0, 0x17
_WIDE = {0x1C: "utf-32-be", 0x1E: "utf-16-be"}


@dataclass(frozen=True, slots=True)
class Certificate:
    issuer: Name
    subject: Name
    begin: datetime
    end: datetime


def from_pem(text: bytes) -> Certificate:
    """The first certificate of the text. ValueError when there is none."""
    found = re.search(b"-----BEGIN CERTIFICATE-----(.*?)-----END CERTIFICATE-----", text, re.DOTALL)
    if found is None:
        raise ValueError("no element that is a certificate")
    return from_der(base64.b64decode(found[1]))


def from_der(certificate: bytes) -> Certificate:
    """ValueError when these bytes are not a certificate."""
    ((_, signed),) = _parts(certificate)
    fields = [content for tag, content in _parts(_parts(signed)[0][1]) if tag != _VERSION]
    _serial, _algorithm, issuer, validity, subject, *_ = fields
    begin, end = (_time(*each) for each in _parts(validity))
    return Certificate(_name(issuer), _name(subject), begin, end)


def values(name: Name, kind: str) -> list[str]:
    return [value for each, value in name if each == kind]


def _parts(der: bytes) -> list[tuple[int, bytes]]:
    """Tag and content of each element, one behind the other; at least one."""
    found: list[tuple[int, bytes]] = []
    while der or not found:
        if len(der) < 2:
            raise ValueError("an element without a length")
        start, size = 2, der[1]
        if size > 0x7F:  # so many bytes follow that hold the length
            start += size - 0x80
            size = int.from_bytes(der[2:start])
        if len(der) < start + size:
            raise ValueError("an element that is cut off")
        found.append((der[0], der[start : start + size]))
        der = der[start + size :]
    return found


def _name(der: bytes) -> Name:
    return tuple(_attribute(each) for _, several in (_parts(der) if der else ()) for _, each in _parts(several))


def _attribute(der: bytes) -> tuple[str, str]:
    (_, kind), (tag, value) = _parts(der)
    return _KINDS.get(kind, kind.hex()), value.decode(_WIDE.get(tag, "utf-8"))


def _time(tag: int, value: bytes) -> datetime:
    text = value.decode("ascii")
    if tag == _UTC_TIME:  # two digits of the year
        text = ("19" if text[0] >= "5" else "20") + text
    return datetime.strptime(text, "%Y%m%d%H%M%SZ").replace(tzinfo=UTC)
