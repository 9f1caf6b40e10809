"""Compare the template fields and references whose difference makes Cluster API replace a machine.

The comparison follows Cluster API's `MachineTemplateUpToDate`: a MachineSet is outdated if its template (`actual`)
differs from that of its MachineDeployment (`desired`). Referenced templates are not compared by content: Cluster API
treats two references as equal if their group, kind and name match.
"""

from dataclasses import dataclass
from datetime import datetime
from typing import NamedTuple

from guards.kube.capi.fingerprints import hash_json
from guards.kube.fields import get_annotation, get_field, get_str
from guards.kube.ports import Object
from guards.shared.values import Reference

CLONED_FROM_NAME = "cluster.x-k8s.io/cloned-from-name"
_CLONED_FROM_KIND = "cluster.x-k8s.io/cloned-from-groupkind"

MACHINE_SPEC_PATH = ("spec", "template", "spec")


class ReplacingField(NamedTuple):
    """A field of a pool whose change replaces all of its machines."""

    name: str  # for messages
    path: tuple[str, ...]
    is_reference: bool = False


VERSION = ReplacingField("version", (*MACHINE_SPEC_PATH, "version"))
BOOTSTRAP = ReplacingField("bootstrap", (*MACHINE_SPEC_PATH, "bootstrap", "configRef"), is_reference=True)
INFRASTRUCTURE = ReplacingField("machineTemplate", (*MACHINE_SPEC_PATH, "infrastructureRef"), is_reference=True)
DATA_SECRET = ReplacingField("dataSecretName", (*MACHINE_SPEC_PATH, "bootstrap", "dataSecretName"))
FAILURE_DOMAIN = ReplacingField("failureDomain", (*MACHINE_SPEC_PATH, "failureDomain"))

DEPLOYMENT_REPLACING_FIELDS = (VERSION, BOOTSTRAP, INFRASTRUCTURE, DATA_SECRET, FAILURE_DOMAIN)
"""Those of a MachineDeployment. A control plane's are `Adapter.replacing_fields`."""


@dataclass(frozen=True, slots=True)
class MachineTemplate:
    """The values of `DEPLOYMENT_REPLACING_FIELDS` in a MachineDeployment or a MachineSet.

    All other fields (labels, drain timeouts, minReadySeconds, readinessGates, taints …) are updated in place.
    """

    version: str
    bootstrap_ref: Reference
    data_secret_name: str | None  # None if absent, which Cluster API treats as different from ""
    infrastructure_ref: Reference
    failure_domain: str


def parse_machine_template(owner: Object) -> MachineTemplate:
    """Return the machine template of `owner`, a MachineDeployment or MachineSet."""
    return MachineTemplate(
        version=get_str(owner, *VERSION.path),
        bootstrap_ref=parse_reference(owner, *BOOTSTRAP.path),
        data_secret_name=_read_data_secret_name(owner),
        infrastructure_ref=parse_reference(owner, *INFRASTRUCTURE.path),
        failure_domain=get_str(owner, *FAILURE_DOMAIN.path),
    )


def _read_data_secret_name(owner: Object) -> str | None:
    if get_field(owner, *DATA_SECRET.path) is None:
        return None
    return get_str(owner, *DATA_SECRET.path)


def template_fingerprint(template: MachineTemplate, rollout_after: datetime | None) -> str:
    """Return a hash that changes whenever Cluster API would replace the machines, whatever the API version."""
    references = [(ref.kind_and_group, ref.name) for ref in (template.bootstrap_ref, template.infrastructure_ref)]
    return hash_json(
        [template.version, template.data_secret_name, template.failure_domain, references, str(rollout_after)]
    )


def template_differences(actual: MachineTemplate, desired: MachineTemplate) -> tuple[str, ...]:
    """Return one entry per differing template field, such as `version v1.35.0, wanted v1.35.1`."""
    differences = []
    if actual.version != desired.version:
        differences.append(f"version {actual.version or 'absent'}, wanted {desired.version or 'absent'}")
    if actual.bootstrap_ref != desired.bootstrap_ref:
        differences.append(f"bootstrap {describe_mismatch(actual.bootstrap_ref, desired.bootstrap_ref)}")
    if actual.data_secret_name != desired.data_secret_name:
        actual_name = _format_secret_name(actual.data_secret_name)
        desired_name = _format_secret_name(desired.data_secret_name)
        differences.append(f"dataSecretName {actual_name}, wanted {desired_name}")
    if actual.infrastructure_ref != desired.infrastructure_ref:
        differences.append(f"infrastructure {describe_mismatch(actual.infrastructure_ref, desired.infrastructure_ref)}")
    if actual.failure_domain != desired.failure_domain:
        actual_domain = actual.failure_domain or "absent"
        differences.append(f"failureDomain {actual_domain}, wanted {desired.failure_domain or 'absent'}")
    return tuple(differences)


def describe_revert_values(earlier: MachineTemplate, current: MachineTemplate) -> tuple[str, ...]:
    """Return what a revert to the earlier template must restore, in the words of the pool's manifest."""
    values_to_restore = []
    if earlier.version != current.version:
        values_to_restore.append(f"version {earlier.version or 'absent'}")
    if earlier.bootstrap_ref != current.bootstrap_ref and earlier.bootstrap_ref.name:
        values_to_restore.append(f"{earlier.bootstrap_ref.kind} {earlier.bootstrap_ref.name}")
    if earlier.data_secret_name != current.data_secret_name:
        values_to_restore.append(f"dataSecretName {_format_secret_name(earlier.data_secret_name)}")
    if earlier.infrastructure_ref != current.infrastructure_ref:
        values_to_restore.append(f"{earlier.infrastructure_ref.kind} {earlier.infrastructure_ref.name}")
    if earlier.failure_domain != current.failure_domain:
        values_to_restore.append(f"failureDomain {earlier.failure_domain or 'absent'}")
    return tuple(values_to_restore)


def _format_secret_name(name: str | None) -> str:
    """Format a `dataSecretName` for a message, keeping an absent name distinct from an empty one."""
    if name is None:
        return "absent"
    return name or '""'


def parse_reference(item: Object, *path: str) -> Reference:
    """Parse a ContractVersionedObjectReference (`apiGroup`) or an ObjectReference (`apiVersion`)."""
    group, _, version = get_str(item, *path, "apiVersion").rpartition("/")
    return Reference(
        group=get_str(item, *path, "apiGroup") or group,
        kind=get_str(item, *path, "kind"),
        name=get_str(item, *path, "name"),
        api_version=version,
    )


def describe_mismatch(actual: Reference, desired: Reference) -> str:
    """Describe two differing references, as in `MetalMachineTemplate a, wanted MetalMachineTemplate b`.

    The API groups are included if nothing else differs.
    """
    if (actual.kind, actual.name) != (desired.kind, desired.name):
        return f"{actual}, wanted {desired}"
    return f"{actual.kind_and_group} {actual.name}, wanted {desired.kind_and_group} {desired.name}"


def read_source_template(infrastructure_machine: Object) -> Reference | None:
    """Return the template that an infrastructure machine was cloned from, or None if its annotations are missing."""
    name = get_annotation(infrastructure_machine, CLONED_FROM_NAME)
    kind_and_group = get_annotation(infrastructure_machine, _CLONED_FROM_KIND)
    if name is None or kind_and_group is None:
        return None
    kind, _, group = kind_and_group.partition(".")
    return Reference(group, kind, name)
