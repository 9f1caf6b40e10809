"""The probe that checks that the templates and Secrets which a pool's new machines refer to exist.

Cluster API accepts a pool that refers to a missing template, and fails only when it creates the next machine. Without a
spare host, the old machine is gone by then.
"""

from collections.abc import Iterator
from typing import NamedTuple

from guards.core.model import Pool
from guards.core.outcomes import PreconditionOutcome, Status
from guards.kube.access import BOOTSTRAP_GROUP, SECRET, infrastructure_kind, pluralize_kind
from guards.kube.capi.control_planes import registry
from guards.kube.capi.provider import infrastructure_advice
from guards.kube.capi.templates import parse_machine_template
from guards.kube.errors import Forbidden, NotFound, NotServed, Unauthenticated
from guards.kube.fields import get_dict, get_list, get_str, is_deleting
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.probes.context import ProbeContext
from guards.shared.messages.cli_hints import INSTALL_HINT
from guards.shared.messages.remedies import Remedy, safe_remedy
from guards.shared.messages.text import printable
from guards.shared.values import Reference

_METAL3_REFERENCES = ("dataTemplate", "userData", "metaData", "networkData")

_MAX_SUBJECT_CHARS = 400
_MAX_MESSAGE_CHARS = 600

_MAX_NAME_CHARS = 253  # the longest name of a Kubernetes object
_ANY_KEY = ""  # stands for the key of a Secret that only has to exist


class _Metal3Reference(NamedTuple):
    """An object that a field of a Metal3MachineTemplate refers to. An empty namespace means the template's own."""

    field: str
    name: str
    namespace: str


class _SecretKey(NamedTuple):
    """A Secret that a new machine needs, and the key that it must have."""

    name: str
    key: str


def check_references(context: ProbeContext, pool: Pool) -> Iterator[PreconditionOutcome]:
    """Yield each template or Secret that is missing, or that the caller may not read."""
    templates, secrets = _direct_references(context, pool)
    while templates:  # a queue, because a Metal3MachineTemplate can refer to a further template
        template_ref = templates.pop(0)
        spec = _read_template_spec(context, pool, template_ref)
        if isinstance(spec, PreconditionOutcome):
            yield spec
            continue

        if template_ref.group == BOOTSTRAP_GROUP:
            secrets += _secrets_in(spec)
        for field, name, namespace in _metal3_references(template_ref, spec):
            if namespace not in ("", context.namespace):
                message = f"{field} of {template_ref} is in another namespace"
                yield PreconditionOutcome("missing-secret", Status.SKIPPED, pool.reference, name, message)
            elif field == "dataTemplate":
                templates.append(Reference(template_ref.group, "Metal3DataTemplate", name))
            else:
                secrets.append(_SecretKey(name, _ANY_KEY))

    for name, key in dict.fromkeys(secrets):
        yield from _check_secret(context, pool, name, key)


def _direct_references(context: ProbeContext, pool: Pool) -> tuple[list[Reference], list[_SecretKey]]:
    """Return the templates that the pool itself refers to, and the name and key of each such Secret."""
    infrastructure = context.infrastructure_ref_of(pool)
    if pool.scope is Scope.CONTROL_PLANE:
        config = get_dict(context.pool_object(pool), *context.adapter_of(pool).config_path)
        return [infrastructure], _secrets_in(config)

    template = parse_machine_template(context.pool_object(pool))
    if template.bootstrap_ref.name:
        return [infrastructure, template.bootstrap_ref], []
    if template.data_secret_name:
        bootstrap_data = _SecretKey(template.data_secret_name, "value")  # the key that Cluster API prescribes
        return [infrastructure], [bootstrap_data]
    return [infrastructure], []


def _metal3_references(template_ref: Reference, spec: Object) -> list[_Metal3Reference]:
    if template_ref.kind != "Metal3MachineTemplate":
        return []
    fields = [field for field in _METAL3_REFERENCES if get_str(spec, field, "name")]
    return [
        _Metal3Reference(field, get_str(spec, field, "name"), get_str(spec, field, "namespace")) for field in fields
    ]


def _read_template_spec(context: ProbeContext, pool: Pool, template_ref: Reference) -> Object | PreconditionOutcome:
    """Return a template's `spec.template.spec`, or the precondition result if it is missing or unreadable."""
    try:
        template = context.find_template(template_ref)
    except NotServed as error:
        message = f"the kind of {template_ref} is not served ({error})"
        fix = safe_remedy(f"install the provider of {template_ref.kind}, or correct the reference in git")
        return _template_outcome(pool, template_ref, Status.FAILED, message, fix)
    except Unauthenticated:  # a subclass of Forbidden, but invalid credentials must not be ignored
        raise
    except Forbidden:
        return _unreadable_template(context, pool, template_ref)

    if template is None:
        state = f"does not exist in namespace {context.namespace}"
    elif is_deleting(template):
        state = "is being deleted"
    else:
        return get_dict(template, "spec", "template", "spec")
    message = printable(f"{template_ref} {state}, so no replacement can be created", _MAX_MESSAGE_CHARS)
    return _template_outcome(pool, template_ref, Status.FAILED, message, _creation_remedy(template_ref))


def _unreadable_template(context: ProbeContext, pool: Pool, template_ref: Reference) -> PreconditionOutcome:
    """Return the precondition result for a template that the run has no permission to list.

    If the template belongs to a configured provider, the generated Role should have allowed this. The result is then
    UNKNOWN, which blocks permits. For any other template it is SKIPPED, which does not.
    """
    if template_ref == context.infrastructure_ref_of(pool):
        status = Status.UNKNOWN
        template_kind = context.cluster.discovered(template_ref.group, template_ref.kind)
        fix = infrastructure_advice(
            infrastructure_kind(template_ref.kind, template_ref.group, template_kind.versions[0])
        )
    elif template_ref.group != BOOTSTRAP_GROUP or _is_of_configured_provider(context, template_ref):
        status = Status.UNKNOWN
        fix = f"run {INSTALL_HINT}"
    else:
        status = Status.SKIPPED
        fix = "grant that to check it"

    plural = pluralize_kind(template_ref.kind)
    message = f"{template_ref}: listing {plural} in namespace {context.namespace} is forbidden"
    return _template_outcome(pool, template_ref, status, message, safe_remedy(fix))


def _is_of_configured_provider(context: ProbeContext, template_ref: Reference) -> bool:
    adapters = registry.covered_adapters(context.parameters.control_plane_provider)
    return any(template_ref.kind == adapter.bootstrap_template.name for adapter in adapters)


def _template_outcome(
    pool: Pool, template: Reference, status: Status, message: str, fix: Remedy
) -> PreconditionOutcome:
    return PreconditionOutcome("missing-template", status, pool.reference, template.name, message, remedies=(fix,))


def _creation_remedy(missing: Reference | str) -> Remedy:
    return safe_remedy(f"create {printable(str(missing), _MAX_SUBJECT_CHARS)}, or correct the reference in git")


def _secrets_in(config: Object) -> list[_SecretKey]:
    """Return the name and key of each Secret in a KubeadmConfig spec. A TalosConfig refers to none."""
    sources = [get_dict(file, "contentFrom", "secret") for file in get_list(config, "files")]
    sources += [get_dict(user, "passwdFrom", "secret") for user in get_list(config, "users")]
    named_sources = [source for source in sources if get_str(source, "name")]
    return [_SecretKey(get_str(source, "name"), get_str(source, "key")) for source in named_sources]


def _check_secret(context: ProbeContext, pool: Pool, name: str, key: str) -> Iterator[PreconditionOutcome]:
    """Yield an outcome if the Secret is missing, is unreadable or lacks `key`."""
    subject = f"Secret {context.namespace}/{printable(name, _MAX_NAME_CHARS)}"
    try:
        keys = context.cached((SECRET, name), lambda: _read_secret_keys(context, name))
    except NotFound:
        yield _unusable_secret(pool, name, subject, "does not exist")
        return

    if keys is None:
        yield PreconditionOutcome("missing-secret", Status.SKIPPED, pool.reference, name, f"{subject} may not be read")
    elif key != _ANY_KEY and key not in keys:
        yield _unusable_secret(pool, name, subject, f"has no key {printable(key, _MAX_NAME_CHARS)}")


def _read_secret_keys(context: ProbeContext, name: str) -> frozenset[str] | None:
    """Return the Secret's keys, or None if it may not be read.

    An access review comes first, to keep denied requests out of the audit log.
    """
    if not context.cluster.allowed("get", SECRET.group, SECRET.plural, context.namespace, name):
        return None
    return frozenset(get_dict(context.cluster.get(SECRET, context.namespace, name), "data"))


def _unusable_secret(pool: Pool, name: str, subject: str, problem: str) -> PreconditionOutcome:
    message = f"{subject} {problem}, so a replacement cannot start"
    remedy = _creation_remedy(subject)
    return PreconditionOutcome("missing-secret", Status.FAILED, pool.reference, name, message, remedies=(remedy,))
