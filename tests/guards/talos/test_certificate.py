"""Names and dates are read from a certificate, and malformed input raises only ValueError."""

from contextlib import suppress
from datetime import UTC, datetime

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.name import _ASN1Type

from guards.talos.certificate import attribute_values, parse_der, parse_pem
from tests.support.talos.certificates import COUNTRY, NAME, ROLE, TALOS, certificate, name
from tests.support.talos.pki import Authority

TYPES = (_ASN1Type.PrintableString, _ASN1Type.UTF8String, _ASN1Type.BMPString, _ASN1Type.UniversalString)
BEGIN, END = b"-----BEGIN CERTIFICATE-----", b"-----END CERTIFICATE-----"


WHOLE = TALOS.public_bytes(Encoding.DER)


@pytest.mark.parametrize("kind", TYPES)
def test_talos_roles_are_read_from_the_certificate_subject_in_every_asn1_string_type(kind: _ASN1Type) -> None:
    """Roles must be read in every ASN.1 string type, because an overlooked one could be os:admin."""
    roles = ["os:operator", "os:admin", "o" * 64]
    subject = name(*(x509.NameAttribute(ROLE, role, kind) for role in roles), x509.NameAttribute(NAME, "Zürich"))
    read = parse_der(certificate(subject, name(x509.NameAttribute(COUNTRY, "CH"))).public_bytes(Encoding.DER))
    assert attribute_values(read.subject, "O") == roles
    assert attribute_values(read.subject, "CN") == ["Zürich"]
    assert read.issuer == (("C", "CH"),)


def test_certificate_parser_handles_an_empty_issuer_and_a_subject_with_a_multi_valued_rdn() -> None:
    both = x509.RelativeDistinguishedName([x509.NameAttribute(ROLE, "os:admin"), x509.NameAttribute(NAME, "a")])
    read = parse_der(certificate(x509.Name([both]), name()).public_bytes(Encoding.DER))
    assert (attribute_values(read.subject, "O"), read.issuer) == (["os:admin"], ())


@pytest.mark.filterwarnings("error")
def test_serial_number_zero_of_cluster_apis_cas_causes_no_warning() -> None:
    zero = WHOLE.replace(b"\x02\x01\x01", b"\x02\x01\x00", 1)  # the first INTEGER 1
    assert zero != WHOLE
    assert parse_der(zero) == parse_der(WHOLE)


@pytest.mark.parametrize("year", [1950, 1999, 2000, 2049, 2050, 2099])
def test_validity_dates_are_parsed_from_1950_to_2099(year: int) -> None:
    """From 2050 on, certificates encode the year with four digits."""
    begin, end = datetime(year, 2, 28, 23, 59, 58, tzinfo=UTC), datetime(year, 12, 31, 1, 2, 3, tzinfo=UTC)
    read = parse_der(certificate(name(), name(), begin, end).public_bytes(Encoding.DER))
    assert (read.not_before, read.not_after) == (begin, end)


def test_first_certificate_of_a_pem_bundle_is_used() -> None:
    """The first certificate of a bundle is parsed, because that is the one that OpenSSL presents to the server."""
    first, second = (Authority().client([role]).crt for role in ("os:operator", "os:admin"))
    assert attribute_values(parse_pem(b"a remark\n" + first + second).subject, "O") == ["os:operator"]


@pytest.mark.parametrize("text", [b"", BEGIN, BEGIN + END])
def test_pem_without_certificate_raises_value_error(text: bytes) -> None:
    with pytest.raises(ValueError, match=r"PEM|ASN\.1|asn1"):
        parse_pem(text)


def test_truncated_certificate_raises_value_error() -> None:
    parse_der(WHOLE)
    for length in range(len(WHOLE)):
        with pytest.raises(ValueError, match=r"ASN\.1|asn1"):
            parse_der(WHOLE[:length])


@pytest.mark.filterwarnings("ignore::UserWarning")  # cryptography reads some irregular certificates with a warning
@pytest.mark.thorough
def test_certificate_with_a_corrupted_byte_either_parses_or_raises_value_error() -> None:
    """A corrupted certificate must raise only ValueError, because unknown servers can send arbitrary bytes."""
    for at in range(len(WHOLE)):
        for wrong in (0x00, 0x03, 0x30, 0x7F, 0x80, 0x84, 0xFF):
            with suppress(ValueError):
                parse_der(WHOLE[:at] + bytes([wrong]) + WHOLE[at + 1 :])
