"""Read the names and validity period of an X.509 certificate. Nothing is verified here: TLS connections do that."""

import warnings
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime

from cryptography import x509

DistinguishedName = tuple[tuple[str, str], ...]
"""An X.509 distinguished name as (attribute type, value) pairs, such as ("O", "os:operator")."""
_ML_DSA_OIDS = ("2.16.840.1.101.3.4.3.17", "2.16.840.1.101.3.4.3.18", "2.16.840.1.101.3.4.3.19")  # RFC 9881


@dataclass(frozen=True, slots=True)
class Certificate:
    """The names and the validity period of an X.509 certificate."""

    issuer: DistinguishedName
    subject: DistinguishedName
    not_before: datetime
    not_after: datetime
    has_ml_dsa_key: bool = False


def parse_pem(text: bytes) -> Certificate:
    """Parse the first certificate in PEM text. Raise ValueError if it is missing or malformed."""
    return _parse(x509.load_pem_x509_certificate, text)


def parse_der(certificate: bytes) -> Certificate:
    """Parse a DER certificate. Raise ValueError if it is malformed."""
    return _parse(x509.load_der_x509_certificate, certificate)


def latest_expiry(bundle: bytes) -> datetime:
    """Return the latest expiry among the certificates in PEM text. Raise ValueError if there is none."""
    header = b"-----BEGIN CERTIFICATE-----"
    return max(parse_pem(header + body).not_after for body in bundle.split(header)[1:])


def attribute_values(name: DistinguishedName, kind: str) -> list[str]:
    """Return the values of one attribute type in a distinguished name, such as all organizations for "O"."""
    return [value for attribute_type, value in name if attribute_type == kind]


def _parse(load: Callable[[bytes], x509.Certificate], data: bytes) -> Certificate:
    try:
        with warnings.catch_warnings():
            # Cluster API gives its CAs the serial number 0, and a user can do nothing about that.
            warnings.filterwarnings("ignore", "Parsed a .*serial number")
            parsed = load(data)
        return Certificate(
            issuer=_to_pairs(parsed.issuer),
            subject=_to_pairs(parsed.subject),
            not_before=parsed.not_valid_before_utc,
            not_after=parsed.not_valid_after_utc,
            has_ml_dsa_key=parsed.public_key_algorithm_oid.dotted_string in _ML_DSA_OIDS,
        )
    except (x509.InvalidVersion, KeyError, TypeError) as error:
        # cryptography raises KeyError or TypeError if an attribute of a name has the wrong ASN.1 type.
        raise ValueError(f"malformed certificate: {error}") from error


def _to_pairs(name: x509.Name) -> DistinguishedName:
    return tuple((attribute.rfc4514_attribute_name, str(attribute.value)) for attribute in name)
