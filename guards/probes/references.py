"""The probe that checks that the templates and Secrets which a pool's new machines refer to exist.

Cluster API accepts a pool that refers to a missing template, and fails only when it creates the next machine. Without a
spare host, the old machine is gone by then.
"""

from collections.abc import Iterator
from typing import NamedTuple

from guards.core.model import Pool
from guards.core.outcomes import PreconditionOutcome, Status
from guards.kube.access import BOOTSTRAP_GROUP
from guards.kube.capi.templates import parse_machine_template
from guards.kube.fields import get_dict, get_str
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.probes.context import ProbeContext
from guards.probes.secret_references import ANY_KEY, SecretKey, check_secret, secrets_in
from guards.probes.template_references import read_template_spec
from guards.shared.values import Reference

_METAL3_REFERENCES = ("dataTemplate", "userData", "metaData", "networkData")


class _Metal3Reference(NamedTuple):
    """An object that a field of a Metal3MachineTemplate refers to. An empty namespace means the template's own."""

    field: str
    name: str
    namespace: str


def check_references(context: ProbeContext, pool: Pool) -> Iterator[PreconditionOutcome]:
    """Yield each template or Secret that is missing, or that the caller may not read."""
    templates, secrets = _direct_references(context, pool)
    while templates:  # a queue, because a Metal3MachineTemplate can refer to a further template
        template_ref = templates.pop(0)
        spec = read_template_spec(context, pool, template_ref)
        if isinstance(spec, PreconditionOutcome):
            yield spec
            continue

        if template_ref.group == BOOTSTRAP_GROUP:
            secrets += secrets_in(spec)
        for field, name, namespace in _metal3_references(template_ref, spec):
            if namespace not in ("", context.namespace):
                yield _in_other_namespace(pool, template_ref, field, name)
            elif field == "dataTemplate":
                templates.append(Reference(template_ref.group, "Metal3DataTemplate", name))
            else:
                secrets.append(SecretKey(name, ANY_KEY))

    for name, key in dict.fromkeys(secrets):
        yield from check_secret(context, pool, name, key)


def _in_other_namespace(pool: Pool, template_ref: Reference, field: str, name: str) -> PreconditionOutcome:
    message = f"{field} of {template_ref} is in another namespace"
    return PreconditionOutcome(
        rule="missing-secret", status=Status.SKIPPED, pool_reference=pool.reference, object_name=name, message=message
    )


def _direct_references(context: ProbeContext, pool: Pool) -> tuple[list[Reference], list[SecretKey]]:
    """Return the templates that the pool itself refers to, and the name and key of each such Secret."""
    infrastructure = context.infrastructure_ref_of(pool)
    if pool.scope is Scope.CONTROL_PLANE:
        config = get_dict(context.pool_object(pool), *context.adapter_of(pool).config_path)
        return [infrastructure], secrets_in(config)

    template = parse_machine_template(context.pool_object(pool))
    if template.bootstrap_ref.name:
        return [infrastructure, template.bootstrap_ref], []
    if template.data_secret_name:
        bootstrap_data = SecretKey(template.data_secret_name, "value")  # the key that Cluster API prescribes
        return [infrastructure], [bootstrap_data]
    return [infrastructure], []


def _metal3_references(template_ref: Reference, spec: Object) -> list[_Metal3Reference]:
    """Return the field, name and namespace of each object that a Metal3MachineTemplate refers to."""
    if template_ref.kind != "Metal3MachineTemplate":
        return []
    fields = [field for field in _METAL3_REFERENCES if get_str(spec, field, "name")]
    return [
        _Metal3Reference(field, get_str(spec, field, "name"), get_str(spec, field, "namespace")) for field in fields
    ]
