"""Builders of client certificates with a given subject and validity."""

from datetime import datetime

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.x509.oid import NameOID

from tests.support.talos.pki import NOW

KEY = Ed25519PrivateKey.generate()
ROLE, NAME, COUNTRY = NameOID.ORGANIZATION_NAME, NameOID.COMMON_NAME, NameOID.COUNTRY_NAME


def certificate(subject: x509.Name, issuer: x509.Name, begin: datetime = NOW, end: datetime = NOW) -> x509.Certificate:
    builder = x509.CertificateBuilder().subject_name(subject).issuer_name(issuer).public_key(KEY.public_key())
    return builder.serial_number(1).not_valid_before(begin).not_valid_after(end).sign(KEY, None)


def name(*parts: x509.NameAttribute[str]) -> x509.Name:
    return x509.Name(parts)


TALOS = certificate(name(x509.NameAttribute(ROLE, "talos")), name(x509.NameAttribute(NAME, "a")))
