"""Find the template that each control-plane infrastructure machine was cloned from, for any provider's kind.

The Talos provider replaces a machine if, for example, its MetalMachine was cloned from another MetalMachineTemplate
than the control plane now names.

The kind may not be installed, or RBAC may not allow reading it. The reader then returns the reason instead of raising,
and the pool's state counts as unknown, never as up to date.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field

from guards.kube.access import READ_VERBS, Kind, infrastructure_kind, not_infrastructure_reason
from guards.kube.capi.listings import ObjectCache
from guards.kube.capi.rows import parse_infrastructure_machine
from guards.kube.errors import Forbidden, NotServed
from guards.shared.values import Reference

SourceTemplates = dict[Reference, Reference | None]
"""The template that each infrastructure machine was cloned from, or None if the machine does not record it."""


class _UnreadableKind(Exception):
    """Raised if the objects of an infrastructure machine kind, such as MetalMachine, cannot be read.

    The message gives the reason.
    """


@dataclass
class InfrastructureReader:
    """Reads infrastructure machines for one run.

    Raises guards.kube.errors only for general failures, such as an outage.
    """

    cache: ObjectCache
    _readable_kinds: set[Kind] = field(default_factory=set)
    _forbidden_errors: dict[Kind, str] = field(default_factory=dict)
    """The error message for each kind that RBAC does not allow reading."""

    def clear_forbidden_errors(self) -> None:
        """Forget which kinds RBAC did not allow reading, because the Role may have been extended since."""
        self._forbidden_errors.clear()

    def find_source_templates(self, references: Iterable[Reference]) -> tuple[SourceTemplates, tuple[str, ...]]:
        """Return the template that each infrastructure machine was cloned from, and the reasons for any failed lookups.

        Pass a reference without a name to test only whether its kind can be read.
        """
        by_kind: dict[tuple[str, str], list[Reference]] = {}
        for reference in references:
            by_kind.setdefault((reference.group, reference.kind), []).append(reference)

        templates: SourceTemplates = {}
        reasons = []
        for machines in by_kind.values():
            try:
                templates |= self._templates_of_one_kind(machines)
            except _UnreadableKind as reason:
                reasons.append(str(reason))
        return templates, tuple(reasons)

    def _templates_of_one_kind(self, machines: list[Reference]) -> SourceTemplates:
        """Return the templates of machines that share a kind. Retry once if an upgrade has removed the API version."""
        machines_by_name = {machine.name: machine for machine in machines if machine.name}
        sample = machines[0]  # any of them identifies the kind
        kind = self._discover(sample)
        self._check_permissions(kind)
        try:
            return self._list(kind, machines_by_name)
        except NotServed:
            kind = self._discover(sample)  # that version was removed, so discover the next one
        try:
            return self._list(kind, machines_by_name)
        except NotServed as error:
            raise _UnreadableKind(_not_served_message(kind, error)) from error

    def _list(self, kind: Kind, machines_by_name: dict[str, Reference]) -> SourceTemplates:
        try:
            return self.cache.list_or_fetch(kind, parse_infrastructure_machine, machines_by_name)
        except Forbidden as error:
            self._readable_kinds.discard(kind)
            raise _UnreadableKind(_forbidden_message(kind, str(error))) from error

    def _discover(self, sample: Reference) -> Kind:
        """Look up the kind of a reference on the server. Raise _UnreadableKind if it is invalid or not served."""
        if reason := not_infrastructure_reason(sample.group, sample.kind):
            raise _UnreadableKind(f"infrastructure {sample.kind_and_group} of {sample.name} is not read: {reason}")
        try:
            return self.cache.cluster.discovered(sample.group, sample.kind)
        except NotServed as error:
            version = sample.api_version or "…"  # a placeholder for the operator to fill in
            kind = infrastructure_kind(sample.kind, sample.group, version)
            raise _UnreadableKind(_not_served_message(kind, error)) from error

    def _check_permissions(self, kind: Kind) -> None:
        """Raise _UnreadableKind unless RBAC allows reading this kind.

        A positive answer is cached until a read is denied. A denial is cached until the next periodic relist of all
        kinds.
        """
        if kind in self._readable_kinds:
            return
        if kind in self._forbidden_errors:
            raise _UnreadableKind(self._forbidden_errors[kind])

        cluster = self.cache.cluster
        namespace = self.cache.namespace
        denied_verbs = [verb for verb in READ_VERBS if not cluster.allowed(verb, kind.group, kind.plural, namespace)]
        if not denied_verbs:
            self._readable_kinds.add(kind)
            return

        reason = f"not permitted: {', '.join(denied_verbs)} in {namespace}"
        self._forbidden_errors[kind] = _forbidden_message(kind, reason)
        raise _UnreadableKind(self._forbidden_errors[kind])


def _not_served_message(kind: Kind, error: NotServed) -> str:
    advice = f"install the infrastructure provider of {kind}; {_config_advice(kind)}"
    return f"{kind.resource} cannot be read ({error}): next: {advice}"


def _forbidden_message(kind: Kind, why: str) -> str:
    return f"{kind.resource} cannot be read ({why}): next: {_config_advice(kind)}"


def _config_advice(kind: Kind) -> str:
    """Return the instruction for adding this infrastructure kind to the config file."""
    entry = f"{{group: {kind.group}, version: {kind.versions[0]}, machines: {kind}, templates: {kind}Template}}"
    return f"add to clusters[].infrastructure of rollout.yaml: - {entry}, then capi-rollout export, and sync"
