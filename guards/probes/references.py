"""The probe that checks that the templates and Secrets which a pool's new machines refer to exist."""

from collections.abc import Iterator

from guards.core.model import Pool
from guards.core.outcomes import Outcome, Status
from guards.kube.access import BOOTSTRAP, SECRET, pluralized
from guards.kube.capi.control_planes import registry
from guards.kube.capi.references import Reference
from guards.kube.capi.templates import machine_template
from guards.kube.errors import Forbidden, NotFound, NotServed, Unauthenticated
from guards.kube.fields import is_deleting, items, mapping, text
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.probes.context import Context
from guards.shared.remedies import Remedy, safe
from guards.shared.text import printable

_METAL3_REFERENCES = ("dataTemplate", "userData", "metaData", "networkData")
_ANY_KEY = ""
"""Stands for the key of a Secret that only has to exist."""


def references(context: Context, pool: Pool) -> Iterator[Outcome]:
    """Yield each template or Secret that is missing, or that the caller may not read."""
    templates, secrets = _direct_references(context, pool)
    for template_ref in templates:  # the loop appends each Metal3DataTemplate that it finds, and then checks it too
        spec = _read_template_spec(context, pool, template_ref)
        if isinstance(spec, Outcome):
            yield spec
            continue

        if template_ref.group == BOOTSTRAP:
            secrets += _secrets_in(spec)
        for key, name, namespace in _metal3_references(template_ref, spec):
            if namespace not in ("", context.namespace):
                message = f"{key} of {template_ref} is in another namespace"
                yield Outcome(
                    rule="missing-secret", status=Status.SKIPPED, pool=pool.reference, name=name, text=message
                )
            elif key == "dataTemplate":
                templates.append(Reference(template_ref.group, "Metal3DataTemplate", name))
            else:
                secrets.append((name, _ANY_KEY))

    for name, key in dict.fromkeys(secrets):
        yield from _check_secret(context, pool, name, key)


def _direct_references(context: Context, pool: Pool) -> tuple[list[Reference], list[tuple[str, str]]]:
    """Return the templates that the pool itself refers to, and the name and key of each such Secret."""
    infrastructure = context.infrastructure_of(pool)
    if pool.scope is Scope.CONTROL_PLANE:
        config = mapping(context.object_of(pool), *context.adapter_of(pool).config_path)
        return [infrastructure], _secrets_in(config)

    machine = machine_template(context.object_of(pool))
    if machine.bootstrap.name:
        return [infrastructure, machine.bootstrap], []
    if machine.data_secret:
        return [infrastructure], [(machine.data_secret, "value")]
    return [infrastructure], []


def _read_template_spec(context: Context, pool: Pool, template_ref: Reference) -> Object | Outcome:
    """Return a template's `spec.template.spec`, or the precondition result if it is missing or unreadable."""
    try:
        template = context.template(template_ref)
    except NotServed as error:
        message = f"the kind of {template_ref} is not served ({error})"
        fix = safe(f"install the provider of {template_ref.kind}, or correct the reference in git")
        return Outcome(
            rule="missing-template",
            status=Status.FAILED,
            pool=pool.reference,
            name=template_ref.name,
            text=message,
            remedies=(fix,),
        )
    except Unauthenticated:
        raise
    except Forbidden:
        return _unreadable_template(context, pool, template_ref)

    if template is None or is_deleting(template):
        return _missing_template(context, pool, template_ref, deleting=template is not None)
    return mapping(template, "spec", "template", "spec")


def _unreadable_template(context: Context, pool: Pool, template_ref: Reference) -> Outcome:
    """Return the precondition result for a template that the run has no permission to list.

    If the template belongs to a configured provider, the generated Role should have allowed this. The result is then
    UNKNOWN, which blocks permits. For any other template it is SKIPPED, which does not.
    """
    adapter = registry.of_provider(context.parameters.control_plane_provider)
    is_own_bootstrap = adapter is not None and template_ref.kind == adapter.bootstrap_template.name
    is_configured = template_ref.group != BOOTSTRAP or is_own_bootstrap

    fix = "check `infrastructure` in rollout.yaml, export and sync" if is_configured else "grant that to check it"
    message = f"{template_ref}: listing {pluralized(template_ref.kind)} in namespace {context.namespace} is forbidden"
    status = Status.UNKNOWN if is_configured else Status.SKIPPED
    return Outcome(
        rule="missing-template",
        status=status,
        pool=pool.reference,
        name=template_ref.name,
        text=message,
        remedies=(safe(fix),),
    )


def _missing_template(context: Context, pool: Pool, template_ref: Reference, *, deleting: bool) -> Outcome:
    state = "is being deleted" if deleting else f"does not exist in namespace {context.namespace}"
    message = f"{template_ref} {state}, so no replacement can be created"
    return Outcome(
        rule="missing-template",
        status=Status.FAILED,
        pool=pool.reference,
        name=template_ref.name,
        text=printable(message, 600),
        remedies=_creation_remedies(template_ref),
    )


def _creation_remedies(missing: object) -> tuple[Remedy, ...]:
    return (safe(f"create {printable(str(missing), 400)}, or correct the reference in git"),)


def _secrets_in(config: Object) -> list[tuple[str, str]]:
    """Return the name and key of each Secret in a KubeadmConfig spec. A TalosConfig refers to none."""
    sources = [mapping(file, "contentFrom", "secret") for file in items(config, "files")]
    sources += [mapping(user, "passwdFrom", "secret") for user in items(config, "users")]
    return [(text(source, "name"), text(source, "key")) for source in sources if text(source, "name")]


def _metal3_references(template_ref: Reference, spec: Object) -> list[tuple[str, str, str]]:
    """Return the field, name and namespace of each object that a Metal3MachineTemplate refers to."""
    if template_ref.kind != "Metal3MachineTemplate":
        return []
    keys = [key for key in _METAL3_REFERENCES if text(spec, key, "name")]
    return [(key, text(spec, key, "name"), text(spec, key, "namespace")) for key in keys]


def _read_secret_keys(context: Context, name: str) -> frozenset[str] | None:
    """Return the Secret's keys, or None if it may not be read.

    An access review comes first, to keep denied requests out of the audit log.
    """
    if not context.cluster.allowed("get", SECRET.group, SECRET.plural, context.namespace, name):
        return None
    return frozenset(mapping(context.cluster.get(SECRET, context.namespace, name), "data"))


def _check_secret(context: Context, pool: Pool, name: str, key: str) -> Iterator[Outcome]:
    """Yield an outcome if the Secret is missing, is unreadable or lacks `key`. An empty `key` requires no key."""
    subject = f"Secret {context.namespace}/{printable(name, 253)}"
    try:
        keys = context.shared((SECRET, name), lambda: _read_secret_keys(context, name))
    except NotFound:
        problem = "does not exist"
    else:
        if keys is None:
            yield Outcome(
                rule="missing-secret",
                status=Status.SKIPPED,
                pool=pool.reference,
                name=name,
                text=f"{subject} may not be read",
            )
            return
        problem = f"has no key {printable(key, 253)}" if key and key not in keys else ""

    if problem:
        message = f"{subject} {problem}, so a replacement cannot start"
        yield Outcome(
            rule="missing-secret",
            status=Status.FAILED,
            pool=pool.reference,
            name=name,
            text=message,
            remedies=_creation_remedies(subject),
        )
