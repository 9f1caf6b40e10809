"""Validation of a talosconfig. Error messages never quote its contents."""

import base64
import ssl
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import yaml
from cryptography.hazmat.primitives import serialization

from guards.core.evidence import Credential
from guards.talos.ports import BadCredential, NoCredential
from guards.talos.talosconfig import load_talosconfig, validate_talosconfig
from tests.support.messages import says
from tests.support.talos.pki import Authority, Pair, document, talosconfig

FILE = Path("/talos/default.homelab")
BEGIN, END = datetime(2026, 1, 1, tzinfo=UTC), datetime(2026, 2, 1, tzinfo=UTC)


@pytest.fixture(scope="module")
def client(authority: Authority) -> Pair:
    return authority.client(["os:operator"], BEGIN, END)


def refused(content: str | bytes, now: datetime = BEGIN) -> str:
    """Return the specific part of the BadCredential message for this content, without the common prefix."""
    with pytest.raises(BadCredential) as caught:
        validate_talosconfig(FILE, content if isinstance(content, bytes) else content.encode(), now)
    begin, said = "key default.homelab of the Talos Secret: ", str(caught.value)
    assert said.startswith(begin)
    return said.removeprefix(begin)


def with_value(authority: Authority, client: Pair, name: str, value: object) -> str:
    """Return a talosconfig with one value replaced. None unsets the value."""
    content = document(authority.crt, client)
    context = content["contexts"]["homelab"]  # type: ignore[index]
    context[name] = value
    return yaml.safe_dump(content)


def test_valid_talosconfig_yields_roles_expiry_and_verifying_tls_context(authority: Authority, tmp_path: Path) -> None:
    file = tmp_path / "default.homelab"
    file.write_text(talosconfig(authority, client=authority.client(["os:operator", "r" * 61, "a\nb"], BEGIN, END)))
    login = load_talosconfig(file, BEGIN)
    assert login.credential == Credential(("os:operator", "r" * 59 + "…", "a b"), END)
    assert login.ssl_context.verify_mode == ssl.CERT_REQUIRED
    assert login.ssl_context.check_hostname is True
    assert login.ssl_context.minimum_version is ssl.TLSVersion.TLSv1_3
    assert len(login.ssl_context.get_ca_certs()) == 1, "nobody but this cluster's authority is believed"


def test_missing_talosconfig_raises_no_credential_and_disables_remediation(tmp_path: Path) -> None:
    file = tmp_path / "default.homelab"
    with pytest.raises(NoCredential) as caught:
        load_talosconfig(file, BEGIN)
    assert str(caught.value) == "the Talos Secret has no key default.homelab"


def test_unreadable_talosconfig_is_an_error_and_not_treated_as_missing(tmp_path: Path) -> None:
    with pytest.raises(BadCredential, match=r": not readable \(Is a directory\), expected a talosconfig$"):
        load_talosconfig(tmp_path, BEGIN)


@pytest.mark.parametrize(
    ("content", "said"),
    [
        ("", "not a YAML mapping, expected a talosconfig"),
        ("- ca\n", "not a YAML mapping, expected a talosconfig"),
        (b"ca: \xff", "not a YAML mapping, expected a talosconfig"),
        ("ca: [", "not a YAML mapping, expected a talosconfig"),
        ("contexts: {a: {}}", "`context` names none of its `contexts`, expected a talosconfig with a current context"),
        ("context: a", "`context` names none of its `contexts`, expected a talosconfig with a current context"),
        ("context: a\ncontexts: [a]", "`context` names none of its `contexts`, expected a talosconfig with a current "
         "context"),
        ("context: [a]\ncontexts: {a: {}}", "`context` names none of its `contexts`, expected a talosconfig with a "
         "current context"),
        ("context: a\ncontexts: {a: b}", "`context` names none of its `contexts`, expected a talosconfig with a "
         "current context"),
        ("context: a\ncontexts: {a: {}}", "its context has no `ca`, expected `ca`, `crt` and `key`"),
    ],
)  # fmt: skip
def test_malformed_talosconfig_is_rejected_with_a_reason(content: str | bytes, said: str) -> None:
    assert refused(content) == said


def test_error_for_invalid_yaml_does_not_leak_the_private_key_through_a_chained_exception() -> None:
    """A YAML error quotes the surrounding lines, which include the private key."""
    with pytest.raises(BadCredential) as caught:
        validate_talosconfig(FILE, b"key: c2VjcmV0\nca: [", BEGIN)
    assert (caught.value.__cause__, caught.value.__context__) == (None, None)


@pytest.mark.parametrize("name", ["ca", "crt", "key"])
def test_talosconfig_fails_to_load_if_its_ca_crt_or_key_is_missing_or_not_base64_pem(
    name: str, authority: Authority, client: Pair
) -> None:
    absent = f"its context has no `{name}`, expected `ca`, `crt` and `key`"
    assert refused(with_value(authority, client, name, None)) == absent
    damaged = "%" + base64.b64encode(authority.crt).decode()
    for value in (base64.b64encode(b"no PEM").decode(), "-----BEGIN CERTIFICATE-----", damaged, 3):
        said = f"`{name}` of its context is not PEM text, expected base64 of PEM text"
        assert refused(with_value(authority, client, name, value)) == said


def encrypted(client: Pair) -> bytes:
    key = serialization.load_pem_private_key(client.key, None)
    form = serialization.PrivateFormat.PKCS8, serialization.BestAvailableEncryption(b"secret")
    return key.private_bytes(serialization.Encoding.PEM, *form)


@pytest.mark.thorough
def test_talosconfig_with_an_invalid_certificate_or_a_mismatched_or_encrypted_key_fails_to_load(
    authority: Authority, client: Pair
) -> None:
    def said(name: str, pem: bytes) -> str:
        return refused(with_value(authority, client, name, base64.b64encode(pem).decode()))

    broken = b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
    no_fit = "`key` of its context does not match `crt`, expected the unencrypted private key of the certificate"
    assert says(said("ca", broken), "`ca`", "not a certificate")
    assert says(said("crt", broken), "`crt`", "not a certificate")
    assert said("key", authority.client(["os:operator"]).key) == no_fit
    assert said("key", encrypted(client)) == no_fit


def test_client_certificate_is_valid_at_its_start_time_but_not_at_its_end_time(
    authority: Authority, client: Pair
) -> None:
    content, second = talosconfig(authority, client=client), timedelta(seconds=1)
    valid = "its client certificate is valid from 2026-01-01T00:00:00Z to 2026-02-01T00:00:00Z, expected one that is "
    assert refused(content, BEGIN - second) == f"{valid}valid now, 2025-12-31T23:59:59Z"
    assert refused(content, END) == f"{valid}valid now, 2026-02-01T00:00:00Z"
    assert validate_talosconfig(FILE, content.encode(), END - second).credential.roles == ("os:operator",)


def test_talosconfig_is_invalid_if_its_client_certificate_has_no_role(authority: Authority) -> None:
    said = "its client certificate has no Organization, and so no role, expected the role os:operator"
    assert refused(talosconfig(authority, client=authority.client([], BEGIN, END))) == said
