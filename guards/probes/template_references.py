"""Read a template that a pool refers to, or explain why it is missing or cannot be read."""

from guards.core.model import Pool
from guards.core.outcomes import PreconditionOutcome, Status
from guards.kube.access import BOOTSTRAP_GROUP, pluralize_kind
from guards.kube.capi.control_planes import registry
from guards.kube.errors import Forbidden, NotServed, Unauthenticated
from guards.kube.fields import get_dict, is_deleting
from guards.kube.ports import Object
from guards.probes.context import ProbeContext
from guards.shared.remedies import Remedy, safe_remedy
from guards.shared.text import printable
from guards.shared.values import Reference

_MAX_SUBJECT_CHARS = 400
_MAX_MESSAGE_CHARS = 600


def read_template_spec(context: ProbeContext, pool: Pool, template_ref: Reference) -> Object | PreconditionOutcome:
    """Return a template's `spec.template.spec`, or the precondition result if it is missing or unreadable."""
    try:
        template = context.find_template(template_ref)
    except NotServed as error:
        message = f"the kind of {template_ref} is not served ({error})"
        fix = safe_remedy(f"install the provider of {template_ref.kind}, or correct the reference in git")
        return PreconditionOutcome(
            rule="missing-template",
            status=Status.FAILED,
            pool_reference=pool.reference,
            object_name=template_ref.name,
            message=message,
            remedies=(fix,),
        )
    except Unauthenticated:  # a subclass of Forbidden, but invalid credentials must not be ignored
        raise
    except Forbidden:
        return _unreadable_template(context, pool, template_ref)

    if template is None or is_deleting(template):
        return _missing_template(context, pool, template_ref, deleting=template is not None)
    return get_dict(template, "spec", "template", "spec")


def _unreadable_template(context: ProbeContext, pool: Pool, template_ref: Reference) -> PreconditionOutcome:
    """Return the precondition result for a template that the run has no permission to list.

    If the template belongs to a configured provider, the generated Role should have allowed this. The result is then
    UNKNOWN, which blocks permits. For any other template it is SKIPPED, which does not.
    """
    if _is_of_configured_provider(context, template_ref):
        status = Status.UNKNOWN
        fix = "check `infrastructure` in rollout.yaml, export and sync"
    else:
        status = Status.SKIPPED
        fix = "grant that to check it"

    plural = pluralize_kind(template_ref.kind)
    message = f"{template_ref}: listing {plural} in namespace {context.namespace} is forbidden"
    return PreconditionOutcome(
        rule="missing-template",
        status=status,
        pool_reference=pool.reference,
        object_name=template_ref.name,
        message=message,
        remedies=(safe_remedy(fix),),
    )


def _is_of_configured_provider(context: ProbeContext, template_ref: Reference) -> bool:
    if template_ref.group != BOOTSTRAP_GROUP:
        return True  # an infrastructure template
    adapter = registry.adapter_for_provider(context.parameters.control_plane_provider)
    return adapter is not None and template_ref.kind == adapter.bootstrap_template.name


def _missing_template(
    context: ProbeContext, pool: Pool, template_ref: Reference, *, deleting: bool
) -> PreconditionOutcome:
    state = "is being deleted" if deleting else f"does not exist in namespace {context.namespace}"
    message = f"{template_ref} {state}, so no replacement can be created"
    return PreconditionOutcome(
        rule="missing-template",
        status=Status.FAILED,
        pool_reference=pool.reference,
        object_name=template_ref.name,
        message=printable(message, _MAX_MESSAGE_CHARS),
        remedies=creation_remedies(template_ref),
    )


def creation_remedies(missing: Reference | str) -> tuple[Remedy, ...]:
    return (safe_remedy(f"create {printable(str(missing), _MAX_SUBJECT_CHARS)}, or correct the reference in git"),)
