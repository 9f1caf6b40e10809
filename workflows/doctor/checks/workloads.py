"""Suggest `preconditions.workloads`, and check that the applied CRD can store what it records.

With that key, a run stores each Node's baseline in the RolloutPermit. The API server drops the fields that a CRD does
not declare, so the CRD of an earlier release would lose the baseline.
"""

from collections.abc import Iterator

from guards.kube.fields import get_dict, get_list
from guards.kube.ports import Object
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import ALL_NAMESPACES, CRD
from workflows.doctor.rows import ResultRow, failure_row, good, warning_row
from workflows.manifests.admission import crd, objects

ENABLE_WORKLOADS_ADVICE = "set preconditions.workloads: true in rollout.yaml,\nthen run `capi-rollout install`"
_APPLY_CRD = f"capi-rollout export && kubectl apply -f overlay/management/capi-rollout/{objects.CRD_FILE}"


def check_workload_comparison(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Check the CRD if `preconditions.workloads` is true. Warn if the key is absent, but accept an explicit false."""
    preconditions = facts.site.preconditions
    if not facts.site.enforced:
        yield good("not needed: no cluster is in enforce mode")
    elif preconditions.workloads:
        yield _check_crd(facts)  # the check `connection` reviews the permissions
    elif "workloads" in preconditions.model_fields_set:
        yield good("not enabled: preconditions.workloads is false")
    else:
        effect = "a new Node that is Ready lets the rollout continue, even if its pods fail"
        yield warning_row(
            f"preconditions.workloads is not set, so {effect} (docs/workloads.md)", ENABLE_WORKLOADS_ADVICE
        )


def _check_crd(facts: DoctorFacts) -> ResultRow:
    """Check that the applied CRD declares every field of this release's CRD.

    The gate's probe does not detect an older CRD, because the gate itself works without the newer fields.
    """
    applied_crd = facts.get(CRD, ALL_NAMESPACES, crd.NAME)
    if applied_crd is None:
        return failure_row(f"CRD {crd.NAME} does not exist", _APPLY_CRD)
    missing_fields = _declared_fields(objects.build_crd()) - _declared_fields(applied_crd)
    if missing_fields:
        return failure_row(
            "the RolloutPermit CRD is from an earlier release, so runs cannot record workloads", _APPLY_CRD
        )
    return good("the RolloutPermit CRD can record what worked on a Node")


def _declared_fields(definition: Object) -> set[str]:
    """Return the paths of the fields that any version of a CRD declares."""
    fields: set[str] = set()
    for version in get_list(definition, "spec", "versions"):
        fields.update(_field_paths(get_dict(version, "schema", "openAPIV3Schema")))
    return fields


def _field_paths(schema: Object, parent: str = "") -> Iterator[str]:
    """Yield the dotted path of each field in an OpenAPI schema, such as `.status.permits.uid`."""
    for key in ("items", "additionalProperties"):  # the elements of a list, and the values of a map
        if element := get_dict(schema, key):
            yield from _field_paths(element, parent)
    for name, field in get_dict(schema, "properties").items():
        yield f"{parent}.{name}"
        yield from _field_paths(field, f"{parent}.{name}")
