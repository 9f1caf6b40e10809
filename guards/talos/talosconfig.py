"""Loading and validation of one cluster's talosconfig, and the TLS context built from it.

The file holds a private key, so errors never quote it. Parse errors are raised outside `except`, because a chained YAML
or Unicode error would quote the lines around the fault.
"""

import base64
import ssl
import tempfile
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

import yaml

from guards.core.evidence import Credential
from guards.shared.messages.text import printable
from guards.talos.certificate import attribute_values, parse_pem
from guards.talos.ports import BadCredential, NoCredential

_MAX_ROLE_CHARS = 60
_FIRST_OPENSSL_WITH_ML_DSA = (3, 5)


@dataclass(frozen=True, slots=True)
class TalosLogin:
    """The client credential and TLS context from a valid talosconfig. Only `ssl_context` holds the private key."""

    credential: Credential
    ssl_context: ssl.SSLContext
    """Presents the client certificate, and accepts only what this cluster's CA issued for the dialed address."""


def load_talosconfig(path: Path, now: datetime) -> TalosLogin:
    """Read and validate a talosconfig file. Raises NoCredential or BadCredential."""
    try:
        content = path.read_bytes()
    except FileNotFoundError as error:
        raise NoCredential(f"the Talos Secret has no key {path.name}") from error
    except OSError as error:
        raise _credential_error(path, f"not readable ({error.strerror})", "a talosconfig") from error
    return validate_talosconfig(path, content, now)


def validate_talosconfig(path: Path, content: bytes, now: datetime) -> TalosLogin:
    """Validate the content of a talosconfig. `path` only gives messages the name of the key. Raises BadCredential."""
    context = _parse_current_context(path, content)
    ca = _decode_pem(path, context, "ca")
    crt = _decode_pem(path, context, "crt")
    key = _decode_pem(path, context, "key")
    return TalosLogin(_validate_certificate(path, crt, now), _build_tls_context(path, ca, crt, key))


def client_certificate(content: bytes) -> bytes:
    """Return the PEM text of a talosconfig's certificate, even if that has expired. Raises BadCredential."""
    path = Path("talosconfig")
    return _decode_pem(path, _parse_current_context(path, content), "crt")


def _credential_error(path: Path, problem: str, expected: str) -> BadCredential:
    return BadCredential(f"key {path.name} of the Talos Secret: {problem}, expected {expected}")


def _parse_current_context(path: Path, text: bytes) -> Mapping[str, object]:
    document = _parse_yaml(text)
    if not isinstance(document, dict):
        raise _credential_error(path, "not a YAML mapping", "a talosconfig")

    name = document.get("context")
    contexts = document.get("contexts")
    context = None
    if isinstance(contexts, dict) and isinstance(name, str):
        context = contexts.get(name)
    if not isinstance(context, dict):
        raise _credential_error(path, "`context` names none of its `contexts`", "a talosconfig with a current context")
    return context


def _parse_yaml(text: bytes) -> object:
    """Parse YAML, or return None if it is invalid. The parser's error is dropped, because it could quote the key."""
    try:
        return yaml.safe_load(text)
    except yaml.YAMLError, ValueError:
        return None


def _decode_pem(path: Path, context: Mapping[str, object], name: str) -> bytes:
    """Return the context's base64 field `name`, decoded to PEM text."""
    value = context.get(name)
    if not value:
        raise _credential_error(path, f"its context has no `{name}`", "`ca`, `crt` and `key`")
    with suppress(ValueError):
        pem = base64.b64decode(str(value), validate=True)
        if b"-----BEGIN " in pem:
            return pem
    raise _credential_error(path, f"`{name}` of its context is not PEM text", "base64 of PEM text")


def _validate_certificate(path: Path, crt: bytes, now: datetime) -> Credential:
    """Validate the client certificate, and return its roles and expiry."""
    try:
        certificate = parse_pem(crt)
    except ValueError as error:
        raise _credential_error(path, "`crt` of its context is not a certificate", "a client certificate") from error

    if not certificate.not_before <= now < certificate.not_after:
        validity = f"from {certificate.not_before:%FT%TZ} to {certificate.not_after:%FT%TZ}"
        problem = f"its client certificate is valid {validity}"
        raise _credential_error(path, problem, f"one that is valid now, {now:%FT%TZ}")

    roles = attribute_values(certificate.subject, "O")
    if not roles:
        problem = "its client certificate has no Organization, and so no role"
        raise _credential_error(path, problem, expected="the role os:operator")
    printable_roles = tuple(printable(role, _MAX_ROLE_CHARS) for role in roles)
    return Credential(printable_roles, certificate.not_after)


def _build_tls_context(path: Path, ca: bytes, crt: bytes, key: bytes) -> ssl.SSLContext:
    """Build the TLS context for mutual authentication. Raise BadCredential if OpenSSL rejects the CA or the key."""
    if ssl.OPENSSL_VERSION_INFO < _FIRST_OPENSSL_WITH_ML_DSA and parse_pem(crt).has_ml_dsa_key:
        problem = f"its key is of the type ML-DSA, which {ssl.OPENSSL_VERSION} cannot use"
        raise _credential_error(path, problem, expected="a step image whose base has OpenSSL 3.5 or newer")

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3  # Talos supports no older version
    context.set_alpn_protocols(["h2"])

    if not _load_authority(context, ca):
        raise _credential_error(path, "`ca` of its context is not a certificate", "the Talos authority of the cluster")
    if not _load_key_pair(context, crt, key):
        problem = "`key` of its context does not match `crt`"
        raise _credential_error(path, problem, expected="the unencrypted private key of the certificate")
    return context


def _load_authority(context: ssl.SSLContext, ca: bytes) -> bool:
    """Make the context trust the CA, and return whether that succeeded."""
    try:
        context.load_verify_locations(cadata=ca.decode("ascii"))
    except ssl.SSLError, ValueError:
        return False
    return True


def _load_key_pair(context: ssl.SSLContext, crt: bytes, key: bytes) -> bool:
    """Add the client certificate and its key to the context, and return whether that succeeded."""
    # Talos labels its keys "ED25519 PRIVATE KEY", which OpenSSL does not know; what is inside is plain PKCS#8.
    pair = crt + b"\n" + key.replace(b" ED25519 PRIVATE KEY-", b" PRIVATE KEY-")
    # ssl loads keys only from files. This one has mode 0600 and is deleted at once.
    with tempfile.NamedTemporaryFile() as file:
        file.write(pair)
        file.flush()
        try:
            context.load_cert_chain(file.name, password="")  # otherwise OpenSSL would prompt for one
        except ssl.SSLError, ValueError:
            return False
    return True
