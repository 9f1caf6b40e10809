"""Check that a Secret which a new machine needs exists, and has the expected key."""

from collections.abc import Iterator
from typing import NamedTuple

from guards.core.model import Pool
from guards.core.outcomes import PreconditionOutcome, Status
from guards.kube.access import SECRET
from guards.kube.errors import NotFound
from guards.kube.fields import get_dict, get_list, get_str
from guards.kube.ports import Object
from guards.probes.context import ProbeContext
from guards.probes.template_references import creation_remedies
from guards.shared.text import printable

_MAX_NAME_CHARS = 253  # the longest name of a Kubernetes object
ANY_KEY = ""
"""Stands for the key of a Secret that only has to exist."""


class SecretKey(NamedTuple):
    """A Secret that a new machine needs, and the key that it must have."""

    name: str
    key: str


def secrets_in(config: Object) -> list[SecretKey]:
    """Return the name and key of each Secret in a KubeadmConfig spec. A TalosConfig refers to none."""
    sources = [get_dict(file, "contentFrom", "secret") for file in get_list(config, "files")]
    sources += [get_dict(user, "passwdFrom", "secret") for user in get_list(config, "users")]
    named_sources = [source for source in sources if get_str(source, "name")]
    return [SecretKey(get_str(source, "name"), get_str(source, "key")) for source in named_sources]


def check_secret(context: ProbeContext, pool: Pool, name: str, key: str) -> Iterator[PreconditionOutcome]:
    """Yield an outcome if the Secret is missing, is unreadable or lacks `key`."""
    subject = f"Secret {context.namespace}/{printable(name, _MAX_NAME_CHARS)}"
    try:
        keys = context.cached((SECRET, name), lambda: _read_secret_keys(context, name))
    except NotFound:
        yield _unusable_secret(pool, name, subject, "does not exist")
        return

    if keys is None:
        message = f"{subject} may not be read"
        yield PreconditionOutcome(
            rule="missing-secret",
            status=Status.SKIPPED,
            pool_reference=pool.reference,
            object_name=name,
            message=message,
        )
    elif key != ANY_KEY and key not in keys:
        yield _unusable_secret(pool, name, subject, f"has no key {printable(key, _MAX_NAME_CHARS)}")


def _read_secret_keys(context: ProbeContext, name: str) -> frozenset[str] | None:
    """Return the Secret's keys, or None if it may not be read.

    An access review comes first, to keep denied requests out of the audit log.
    """
    if not context.cluster.allowed("get", SECRET.group, SECRET.plural, context.namespace, name):
        return None
    return frozenset(get_dict(context.cluster.get(SECRET, context.namespace, name), "data"))


def _unusable_secret(pool: Pool, name: str, subject: str, problem: str) -> PreconditionOutcome:
    return PreconditionOutcome(
        rule="missing-secret",
        status=Status.FAILED,
        pool_reference=pool.reference,
        object_name=name,
        message=f"{subject} {problem}, so a replacement cannot start",
        remedies=creation_remedies(subject),
    )
