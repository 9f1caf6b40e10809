"""Test certificate authorities and talosconfigs in Talos's format: keys with Talos's PEM labels, Ed25519 by default,
and roles in the Organization field.
"""

import base64
import ipaddress
import time
from collections.abc import Callable, Iterable
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

import yaml
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePrivateKey
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.asymmetric.mldsa import MLDSA65PrivateKey
from cryptography.x509.oid import NameOID

PrivateKey = Ed25519PrivateKey | EllipticCurvePrivateKey | MLDSA65PrivateKey
DAY = timedelta(days=1)
TALOS_LABEL, PKCS8_LABEL = b" ED25519 PRIVATE KEY-", b" PRIVATE KEY-"
"""The PEM labels of a private key. Talos uses its own label for PKCS#8, which OpenSSL does not recognize."""
ED25519_KEY_START = b"MC4CAQAwBQYDK2Vw"  # PKCS#8's header for that algorithm, in base64


def now() -> datetime:
    """Return the real time, because TLS validates certificates against the real clock."""
    return datetime.fromtimestamp(time.time(), UTC)


NOW = now()


class Pair(NamedTuple):
    """A certificate and its key, both PEM."""

    crt: bytes
    key: bytes


class Authority:
    """One Talos certificate authority: a new one, or that of a running cluster, whose certificate and key are given."""

    def __init__(
        self,
        own: Pair | None = None,
        name: str = "talos",
        new_key: Callable[[], PrivateKey] = Ed25519PrivateKey.generate,
    ) -> None:
        self._new_key = new_key
        self.crt, key = own or _own(name, new_key())
        loaded = serialization.load_pem_private_key(key.replace(TALOS_LABEL, PKCS8_LABEL), None)
        assert isinstance(loaded, PrivateKey)
        self._key, certificate = loaded, x509.load_pem_x509_certificate(self.crt)
        self._name = certificate.subject
        # TLS uses the key identifier to distinguish authorities with the same name, which all Talos ones share.
        identifier = certificate.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value
        self._identifier = x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(identifier)

    def machine(self, *addresses: str, end: datetime = NOW + DAY, name: str = "") -> Pair:
        """Return a server certificate and key for a machine's Talos API (apid), valid for the given addresses."""
        names = x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address(each)) for each in addresses])
        return self._issue(_name(NameOID.COMMON_NAME, name), NOW - 2 * DAY, end, names)

    def client(self, roles: Iterable[str], begin: datetime = NOW - DAY, end: datetime = NOW + DAY) -> Pair:
        subject = x509.Name([x509.NameAttribute(NameOID.ORGANIZATION_NAME, role) for role in roles])
        return self._issue(subject, begin, end)

    def _issue(
        self, subject: x509.Name, begin: datetime, end: datetime, names: x509.SubjectAlternativeName | None = None
    ) -> Pair:
        key = self._new_key()
        builder = _certificate(subject, self._name, key, begin, end).add_extension(self._identifier, critical=False)
        if names:
            builder = builder.add_extension(names, critical=True)
        return _pair(_sign(builder, self._key), key)


def _own(organization: str, key: PrivateKey) -> Pair:
    """Return the self-signed certificate and key of a new authority."""
    name = _name(NameOID.ORGANIZATION_NAME, organization)
    builder = _certificate(name, name, key, NOW - DAY, NOW + 365 * DAY)
    builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
    builder = builder.add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    return _pair(_sign(builder, key), key)


def _sign(builder: x509.CertificateBuilder, key: PrivateKey) -> x509.Certificate:
    return builder.sign(key, hashes.SHA384() if isinstance(key, EllipticCurvePrivateKey) else None)


def _name(kind: x509.ObjectIdentifier, value: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(kind, value)] if value else [])


def _pair(certificate: x509.Certificate, key: PrivateKey) -> Pair:
    formats = serialization.PrivateFormat
    form = formats.TraditionalOpenSSL if isinstance(key, EllipticCurvePrivateKey) else formats.PKCS8
    pem = key.private_bytes(serialization.Encoding.PEM, form, serialization.NoEncryption())
    return Pair(certificate.public_bytes(serialization.Encoding.PEM), pem)


def _certificate(
    subject: x509.Name, issuer: x509.Name, key: PrivateKey, begin: datetime, end: datetime
) -> x509.CertificateBuilder:
    named = x509.CertificateBuilder().subject_name(subject).issuer_name(issuer).public_key(key.public_key())
    return named.serial_number(x509.random_serial_number()).not_valid_before(begin).not_valid_after(end)


def document(ca: bytes, client: Pair) -> dict[str, object]:
    """Return the contents of a talosconfig as a dict, with a second, unused context."""
    key = client.key
    if ED25519_KEY_START in key:  # the other types keep their standard labels
        key = key.replace(PKCS8_LABEL, TALOS_LABEL)
    encoded = {name: base64.b64encode(pem).decode() for name, pem in (("ca", ca), ("crt", client.crt), ("key", key))}
    return {"context": "homelab", "contexts": {"other": {}, "homelab": {"endpoints": ["192.0.2.1"], **encoded}}}


def talosconfig(authority: Authority, *roles: str, client: Pair | None = None) -> str:
    return yaml.safe_dump(document(authority.crt, client or authority.client(roles or ("os:operator",))))
