"""Read a Cluster's control plane, and the further objects that its provider's adapter needs.

The control plane is read at the newest API version that is served, and shows which provider runs it. The version is
remembered between polls to save requests, but the provider can be upgraded in the middle of a run.

A machine's *origins* are the infrastructure template and the bootstrap config that it was made from. The Talos provider
replaces a machine if either differs from what the control plane now specifies: for example, if its MetalMachine was
cloned from another MetalMachineTemplate. An infrastructure kind may not be installed, or RBAC may not allow reading it.
The reader then returns the reason instead of raising, and the pool's state counts as unknown, never as up to date.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import partial

from guards.kube.access import ANY_LABELS, EVENT, READ_VERBS, Kind, infrastructure_kind, not_infrastructure_reason
from guards.kube.capi import rows
from guards.kube.capi.conditions import MAX_REASON_CHARS, flatten_message
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.adapter import Adapter, MachineEvent
from guards.kube.capi.control_planes.registry import request_first_served
from guards.kube.capi.fingerprints import Fingerprints
from guards.kube.capi.listings import ObjectCache, read_api_version
from guards.kube.capi.machines import ParsedMachine
from guards.kube.capi.provider import find_provider_doubt, infrastructure_advice, is_configured_kind
from guards.kube.capi.rows import parse_infrastructure_machine
from guards.kube.errors import Forbidden, NotFound, NotServed, Unauthenticated
from guards.kube.fields import creation_time, get_str, get_time
from guards.kube.ports import ManagementCluster, Object
from guards.parameters import Parameters
from guards.shared.messages.cli_hints import INSTALL_HINT
from guards.shared.values import Reference

SourceTemplates = dict[Reference, Reference | None]
"""The template that each infrastructure machine was cloned from, or None if the machine does not record it."""


@dataclass
class ControlPlaneReader:
    """Reads the control plane, and remembers which provider serves it."""

    cluster: ManagementCluster
    cache: ObjectCache
    adapter: Adapter | None = None  # the one last detected, which the next poll tries first; a full relist resets it
    last_generation: int | None = None  # the control plane's, at the last poll

    def read(self, reference: Reference | None, parameters: Parameters) -> rows.ParsedPool | None:
        """Read the control plane at the first API version that is served, and remember that version's adapter.

        Return None if there is no control plane of a supported kind.
        """
        if not reference:
            return None
        kinds = registry.versioned_kinds(reference.kind)
        if not kinds:
            return None

        def read_at(kind: Kind) -> rows.ParsedPool | None:
            return self.cache.get_or_load(kind, lambda: self._get_control_plane(kind, reference.name, parameters))

        last_used = self.adapter.kind if self.adapter else None
        row = request_first_served(sorted(kinds, key=lambda kind: kind != last_used), read_at)
        self.adapter = row.adapter if row else None
        return row

    def forget_provider(self) -> None:
        """Make the next read try the newest API version first."""
        self.adapter = None

    def remember_generation(self, control_plane: rows.ParsedPool | None) -> None:
        """Keep the generation for `may_be_upgraded` to compare at the next poll."""
        self.last_generation = control_plane.generation if control_plane else None

    def may_be_upgraded(self, control_plane: rows.ParsedPool | None, machines: list[ParsedMachine]) -> bool:
        """Return whether a Talos provider may have been upgraded to one that serves a newer API version.

        Reads at the old API version do not show the new fields, so indirect signs are used: the control plane's
        generation has changed, it has been converted, or it or a Machine has a mark of the other provider.
        """
        if control_plane is None or self.adapter is None or not self.adapter.uses_talos:
            return False
        return bool(
            self.last_generation not in (None, control_plane.generation)
            or control_plane.control_plane_state.is_converted
            or find_provider_doubt(control_plane, machines)
        )

    def _get_control_plane(self, kind: Kind, name: str, parameters: Parameters) -> rows.ParsedPool | None:
        try:
            control_plane = self.cluster.get(kind, parameters.cluster_namespace, name)
        except NotFound:
            return None  # the rules report the missing control plane
        except Unauthenticated:  # a subclass of Forbidden, but bad credentials must not be ignored
            raise
        except Forbidden:
            if is_configured_kind(kind.name, parameters):
                raise
            return None  # the Role was exported for another provider, which the snapshot reports
        read_api_version(control_plane, registry.KINDS[kind.name])
        return self.cache.parse_if_changed(kind, control_plane, partial(rows.parse_control_plane, control_plane))


def read_machine_events(
    cluster: ManagementCluster, namespace: str, adapter: Adapter, machines: Iterable[ParsedMachine]
) -> dict[str, MachineEvent] | None:
    """Return, for each control-plane Machine, the provider's newest Kubernetes Event about why its deletion is delayed.

    No request is sent unless some Machine needs an explanation. None if listing Events is forbidden. Raises KubeError.
    """
    names_by_uid_and_reason = {}
    for machine in machines:
        if not machine.control_plane_machine:
            continue
        reason = adapter.explaining_event(machine.control_plane_machine)
        if reason:
            names_by_uid_and_reason[machine.uid, reason] = machine.name
    if not names_by_uid_and_reason:
        return {}

    def read(item: Object) -> tuple[str, MachineEvent] | None:
        name = names_by_uid_and_reason.get((get_str(item, "regarding", "uid"), get_str(item, "reason")))
        if name is None:
            return None
        return name, MachineEvent(_last_seen(item), flatten_message(get_str(item, "note"), MAX_REASON_CHARS))

    try:
        events = cluster.list(EVENT, namespace, ANY_LABELS, read)
    except Unauthenticated:  # a subclass of Forbidden, but bad credentials must not be ignored
        raise
    except Forbidden, NotServed:
        return None
    oldest_first = sorted(filter(None, events), key=lambda pair: pair[1].last_seen_at)
    return dict(oldest_first)  # a Machine's newer Event overwrites its older one


def _last_seen(event: Object) -> datetime:
    """Return when an Event last occurred. Which field holds that time depends on the API that created the Event."""
    return (
        get_time(event, "series", "lastObservedTime")
        or get_time(event, "deprecatedLastTimestamp")
        or get_time(event, "eventTime")
        or creation_time(event)
    )


@dataclass(frozen=True, slots=True)
class MachineOrigins:
    """What the control-plane machines were made from."""

    source_templates: SourceTemplates = field(default_factory=dict)
    config_hashes: Mapping[str, Fingerprints] | None = field(default_factory=dict)  # by name; None if not read
    unknown_reasons: tuple[str, ...] = ()  # why some templates or configs could not be read


@dataclass
class InfrastructureReader:
    """Reads infrastructure machines for one run. Raises KubeError only for general failures, such as an outage."""

    cache: ObjectCache
    _readable_kinds: set[Kind] = field(default_factory=set)
    _forbidden_errors: dict[Kind, str] = field(default_factory=dict)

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

        A positive answer is cached until a read is denied, and a denial until the next periodic relist of all kinds.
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


def read_origins(
    reader: InfrastructureReader,
    adapter: Adapter,
    control_plane: rows.ParsedPool,
    machines: list[ParsedMachine],
    *,
    reads_configs: bool,
) -> MachineOrigins:
    """Return the origins of the control-plane machines that are not being deleted, if the adapter needs them."""
    if not adapter.compares_origins:
        return MachineOrigins()

    # The reference without a name checks that the kind of future machines can be read too.
    template = control_plane.control_plane_state.infrastructure
    references = [replace(template, kind=template.kind.removesuffix("Template"), name="")]
    config_keys = {}  # the cache asks for each object's key in the result, by name; a config's key is its name
    for machine in machines:
        if machine.is_control_plane and machine.deleting_since is None:
            references.append(machine.infrastructure_ref)
            if machine.bootstrap_config_name:
                config_keys[machine.bootstrap_config_name] = machine.bootstrap_config_name

    source_templates, unknown_reasons = reader.find_source_templates(references)
    if not reads_configs:
        return MachineOrigins(source_templates, None, unknown_reasons)
    try:
        config_hashes = reader.cache.list_or_fetch(adapter.bootstrap, rows.parse_talos_config, config_keys)
    except NotServed as error:
        oldest_adapter = registry.adapters_for_kind(adapter.kind.name)[-1]
        if adapter is oldest_adapter:
            raise
        # Do not fall back to the older API version: it lacks fields, so the configs could not be compared.
        reason = f"the bootstrap provider is older than the control-plane provider; upgrade it too ({error})"
        return MachineOrigins(source_templates, unknown_reasons=(*unknown_reasons, reason))
    return MachineOrigins(source_templates, config_hashes, unknown_reasons)


def why_conditions_may_be_stale(
    cache: ObjectCache, adapter: Adapter, control_plane: rows.ParsedPool, cluster_uid: str
) -> tuple[str, ...]:
    """Read the control plane's infrastructure template, and return the doubt that it casts on the provider, if any."""
    reference = control_plane.control_plane_state.infrastructure
    template = None
    try:
        kind = cache.cluster.discovered(reference.group, reference.kind)
        template = cache.cluster.get(kind, cache.namespace, reference.name)
    except Unauthenticated:  # a subclass of Forbidden, but bad credentials must not be ignored
        raise
    except Forbidden as error:
        return (f"{reference} cannot be read ({error}): next: {INSTALL_HINT}",)
    except NotFound, NotServed:
        pass
    problem = adapter.why_reconcile_may_end_early(template, cluster_uid)
    return (f"{reference} {problem}",) if problem else ()


class _UnreadableKind(Exception):
    """The objects of an infrastructure machine kind, such as MetalMachine, cannot be read. The message says why."""


def _not_served_message(kind: Kind, error: NotServed) -> str:
    advice = f"install the infrastructure provider of {kind}; {infrastructure_advice(kind)}"
    return f"{kind.resource} cannot be read ({error}): next: {advice}"


def _forbidden_message(kind: Kind, why: str) -> str:
    return f"{kind.resource} cannot be read ({why}): next: {infrastructure_advice(kind)}"
