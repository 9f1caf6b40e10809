"""Follow a changed ConfigMap, Secret, Flux source or Namespace to what depends on it.

Such an object defines no machine, but its consumers may: a ConfigMap can hold the Kubernetes version that Flux
substitutes into a control plane. Unknown kinds can have references in any field, so an object counts as a possible
consumer if one of its strings equals the changed object's name.

A consumer that `plan` has rendered becomes a new `ObjectDiff`, which the caller follows in turn. An Application or Flux
object whose output is unknown becomes a `Doubt`.

The caller has one tracer for each end of the git range. It asks each one whose tree has the changed object:

1. `trace_workloads`: is the object part of a program, such as a Job, that may act on machines?
2. `trace_dependents`: which appliers and objects take input from it, or are deleted with it?
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from workflows.gitops.accounting import steering
from workflows.gitops.accounting.appliers import TIMING_FIELDS, applies_machines, unrendered_reason
from workflows.gitops.accounting.dependencies import (
    MentionIndex,
    affects_consumer,
    changed_data_keys,
    find_entries_by_names,
    find_variable_users,
    is_rendered_with,
    is_workload,
    mentioned_names,
    name_and_aliases,
    refers_to_source,
    uses_variables,
)
from workflows.gitops.accounting.fields import is_path_under, significant_edits
from workflows.gitops.accounting.kinds import Role, classify_resource, may_affect_machines
from workflows.gitops.accounting.model import BlindSpot, Doubt, ObjectDiff, doubt_from_diff, namespace_of
from workflows.gitops.accounting.readers import has_chart, value_references
from workflows.gitops.appliers.model import Applier, Engine
from workflows.gitops.kustomize.generators import HASH_SUFFIX
from workflows.gitops.objects import Object, may_be_same_namespace
from workflows.gitops.tree import AppliedObject, Tree, name_of
from workflows.manifests.argocd import ARGO_CD_CONFIG_MAP

_ARGO_CD_LABEL = "argocd.argoproj.io/secret-type"
"""The label of the Secrets that define Argo CD's clusters and repositories, and that an ApplicationSet reads."""

Effects = Iterator[Doubt | ObjectDiff]


class ConsumerTracer:
    """Finds what depends on a changed object in the tree of one commit."""

    def __init__(self, tree: Tree) -> None:
        self._tree = tree
        self._index = MentionIndex(tree)

    def trace_dependents(self, difference: ObjectDiff, changed: AppliedObject) -> Effects:
        """Yield a doubt for each unrendered consumer, and a difference for each object that may change as a result.

        `changed` is the version of the changed object in this commit, as a pair of its applier and the object.
        """
        _, changed_object = changed
        if changed_object.kind == "Namespace":
            yield from _find_namespace_doubts(self._tree, difference)
        elif changed_object.group == steering.IMAGE_AUTOMATION_GROUP:
            for target in steering.find_image_targets(self._tree, changed_object):
                yield _possible_difference(difference, target)
        elif classify_resource(changed_object) is Role.SOURCE:
            yield from self._trace_source(difference, changed_object)
        else:
            yield from self._trace_data(difference, changed)

    def trace_workloads(self, difference: ObjectDiff, changed: AppliedObject) -> Effects:
        """Yield the effects of changing a workload, or a ConfigMap or Secret that a workload uses.

        A workload such as the cluster autoscaler can rewrite pools. A Job can also act on machines with a script
        from one ConfigMap and parameters from another, so a change of any of its parts counts.
        """
        _, changed_object = changed
        for workload in self._find_affected_workloads(changed):
            for target in steering.find_workload_targets(self._tree, workload):
                yield _possible_difference(difference, target)
            if workload is changed and may_affect_machines(changed_object):
                continue  # the caller has already reported this workload
            part = self._find_part_mentioning_machines(workload)
            if part:
                message = f"{difference.change_description}, and is used with {part}, which names Cluster API or a host"
                _, manifest = workload
                doubt = doubt_from_diff(difference, _without_hash_suffix(message))
                yield replace(doubt, affected_object=manifest)

    def _find_affected_workloads(self, changed: AppliedObject) -> list[AppliedObject]:
        _, changed_object = changed
        if classify_resource(changed_object) is Role.DATA:
            candidates = find_entries_by_names(self._index.workloads_by_mention, name_and_aliases(changed_object))
            return _filter_same_namespace(changed, candidates)
        return [changed] if is_workload(changed_object) else []

    def _find_part_mentioning_machines(self, workload: AppliedObject) -> Object | None:
        """Return the workload, or one of its ConfigMaps or Secrets, if it mentions Cluster API or a host."""
        _, manifest = workload
        candidates = find_entries_by_names(self._index.config_objects_by_name, mentioned_names(manifest))
        data_objects = _filter_same_namespace(workload, candidates)
        for _, part in (workload, *data_objects):
            # This tool and Argo CD's health checks name Cluster API, but replace no machine for a commit.
            if classify_resource(part) is Role.ORCHESTRATOR or part.name == ARGO_CD_CONFIG_MAP:
                continue
            if may_affect_machines(part):
                return part
        return None

    def _trace_source(self, difference: ObjectDiff, source: Object) -> Effects:
        """Yield the effects of a changed Flux source, such as a GitRepository that now points to another tag."""
        # A blind spot means that the source may differ in more than its manifests show.
        is_visible_edit = difference.is_edit and not difference.blind_spot
        if is_visible_edit and _edits_only_harmless_fields(difference):
            return

        is_used = False
        for applier in self._index.appliers_by_mention.get(source.name, ()):
            if refers_to_source(applier, source):
                is_used = True
                doubt = self._applier_doubt(difference, applier, "plan does not fetch it")
                yield replace(doubt, is_always_reported=applies_machines(applier))

        forwarding_roles = (Role.SOURCE, Role.UNKNOWN)  # a HelmChart, for example, passes the change on
        for owner, consumer in self._index.objects_by_mention.get(source.name, ()):
            if classify_resource(consumer) in forwarding_roles:
                is_used = True
                if consumer.key != source.key:
                    yield _possible_difference(difference, (owner, consumer))

        if is_visible_edit and not is_used:
            yield doubt_from_diff(difference, "has changed, and nothing in this tree shows what uses it")

    def _trace_data(self, difference: ObjectDiff, changed: AppliedObject) -> Effects:
        """Yield the effects of a changed ConfigMap or Secret on Argo CD, on appliers and on other objects."""
        _, changed_object = changed
        changed_keys = changed_data_keys(difference)
        if _configures_argo_cd(changed_object, changed_keys):
            yield self._argo_cd_doubt(difference)

        if changed_keys == set():  # no value differs, whereas None means that any may
            return
        yield from self._trace_mentions(difference, changed, changed_keys)
        if changed_keys is not None:
            yield from self._trace_variables(difference, changed_keys)
        names = name_and_aliases(changed_object)
        if self._index.has_unrendered_manifests and names.isdisjoint(self._index.all_mentioned_names):
            message = f"{difference.change_description}, and manifests that are not rendered may use it"
            yield doubt_from_diff(difference, message)

    def _trace_mentions(self, difference: ObjectDiff, changed: AppliedObject, changed_keys: set[str] | None) -> Effects:
        """Yield the effects on the appliers and objects that name the changed ConfigMap or Secret."""
        _, changed_object = changed
        names = name_and_aliases(changed_object)
        unique_appliers = dict.fromkeys(find_entries_by_names(self._index.appliers_by_mention, names))
        for applier in unique_appliers:
            yield from self._trace_into_applier(difference, changed, applier, changed_keys)
        for consumer in find_entries_by_names(self._index.objects_by_mention, names):
            _, consumer_object = consumer
            if consumer_object is not changed_object and affects_consumer(difference, changed, consumer):
                yield _possible_difference(difference, consumer)

    def _trace_variables(self, difference: ObjectDiff, changed_keys: set[str]) -> Effects:
        """Yield the objects that use a changed key as a variable, which a Kustomization outside this tree may fill."""
        for consumer, manifest_text in self._index.objects_with_variables:
            if uses_variables(manifest_text, changed_keys):
                yield _possible_difference(difference, consumer)

    def _trace_into_applier(
        self, difference: ObjectDiff, changed: AppliedObject, applier: Applier, changed_keys: set[str] | None
    ) -> Effects:
        """Yield the effects on an applier that takes Flux variables or Helm values from the changed object.

        `changed_keys` are the object's changed keys, or None if any key may have changed.

        Suppose that a HelmRelease takes its values from a changed ConfigMap. If `plan` has rendered the chart with that
        ConfigMap, the rendered objects already show the change, and nothing is yielded. If it has not, any object of
        the chart may change, which is a doubt. Flux variables are easier to trace, so for an applier without a chart,
        only the objects that use them are yielded.
        """
        owner, changed_object = changed
        if self._is_shadowed_in_applier_namespace(applier, changed):
            return
        if reason := unrendered_reason(self._tree, applier):
            yield self._applier_doubt(difference, applier, reason)
            return

        # Each root folder stands for one management cluster.
        are_roots_known = bool(owner.root_folder and applier.root_folder)
        is_in_other_cluster = are_roots_known and owner.root_folder != applier.root_folder
        for reference, source in value_references(applier):
            if reference.text("name") not in name_and_aliases(changed_object):
                continue
            if source and is_in_other_cluster:  # the applier's management cluster has its own object of that name
                continue
            is_rendered = not difference.blind_spot and is_rendered_with(source, changed_object)
            if not has_chart(applier):
                for consumer in find_variable_users(applier, changed_keys, is_substituted=is_rendered):
                    yield _possible_difference(difference, (applier, consumer))
            elif not is_rendered:
                yield self._applier_doubt(difference, applier, "the chart was not rendered with it")

    def _argo_cd_doubt(self, difference: ObjectDiff) -> Doubt:
        """Return the doubt about a change of Argo CD's own settings, which concerns every Application."""
        applications = []
        for applier in self._tree.appliers:
            if applier.gitops_engine is Engine.ARGO_CD:
                applications.append((self._tree, applier))
        doubt = doubt_from_diff(difference, f"{difference.change_description}, and may change what Argo CD applies")
        return replace(doubt, unrendered_appliers=applications)

    def _applier_doubt(self, difference: ObjectDiff, applier: Applier, reason: str) -> Doubt:
        """Return a doubt such as "its ConfigMap versions has changed, and <reason>"."""
        assert applier.manifest
        verb = "may have changed" if difference.blind_spot else difference.change_description
        cause = _without_hash_suffix(f"{difference.latest_object} {verb}")
        return Doubt(
            subject_name=applier.display_name,
            location=applier.manifest.place(),
            message=f"its {cause}, and {reason}",
            changed_files=difference.changed_files,
            unrendered_appliers=[(self._tree, applier)],
        )

    def _is_shadowed_in_applier_namespace(self, applier: Applier, changed: AppliedObject) -> bool:
        """Return whether the changed object is in another namespace, and the applier's has one of the same name.

        If the applier's namespace has none, a controller may copy the changed object there.
        """
        assert applier.manifest
        _, changed_object = changed
        if may_be_same_namespace(namespace_of(changed), applier.manifest.namespace):
            return False
        objects_by_name = self._tree.index_visible_objects(applier, name_of)
        for owner, namesake in objects_by_name.get(changed_object.name, ()):
            if namesake.kind == changed_object.kind and namespace_of((owner, namesake)) == applier.manifest.namespace:
                return True
        return False


def _filter_same_namespace(applied: AppliedObject, candidates: Iterable[AppliedObject]) -> list[AppliedObject]:
    namespace = namespace_of(applied)
    return [other for other in candidates if may_be_same_namespace(namespace, namespace_of(other))]


def _edits_only_harmless_fields(difference: ObjectDiff) -> bool:
    harmless_fields = (*TIMING_FIELDS, "apiVersion")
    return all(is_path_under(path, harmless_fields) for path in significant_edits(*difference.object_versions))


def _configures_argo_cd(changed_object: Object, changed_keys: set[str] | None) -> bool:
    if changed_object.label(_ARGO_CD_LABEL):
        return True
    if changed_object.name != ARGO_CD_CONFIG_MAP:
        return False
    return changed_keys is None or not all(key.startswith("resource.customizations.health.") for key in changed_keys)


def _find_namespace_doubts(tree: Tree, difference: ObjectDiff) -> Iterator[Doubt]:
    """Yield doubts about the hosts, unknown objects and appliers that a removed Namespace may delete.

    The rule `teardown` judges the Clusters and pools of a Namespace that is removed.
    """
    namespace = difference.latest_object.name
    doubt = doubt_from_diff(difference, "is removed, and may take its objects along")
    for applier, resource in tree.applied_objects:
        if namespace_of((applier, resource)) != namespace:
            continue
        if resource.is_host or classify_resource(resource) is Role.UNKNOWN:
            yield replace(doubt, affected_object=resource, is_always_reported=resource.is_host)

    for applier in tree.appliers:
        if applier.manifest is None:
            continue
        # An applier that is deleted may prune its objects in any namespace.
        loses_machines = applier.manifest.namespace == namespace and applies_machines(applier)
        is_inside = namespace in (applier.default_namespace, applier.manifest.namespace)
        if loses_machines or (is_inside and unrendered_reason(tree, applier)):
            yield replace(
                doubt,
                affected_object=applier.manifest,
                is_always_reported=loses_machines,
                unrendered_appliers=[(tree, applier)],
            )


def _possible_difference(difference: ObjectDiff, consumer: AppliedObject) -> ObjectDiff:
    """Return a difference that says that `consumer` may change although its manifest does not."""
    blind_spot = difference.blind_spot
    if blind_spot is None:
        blind_spot = BlindSpot(
            subject_name=_without_hash_suffix(str(difference.latest_object)),
            location=difference.latest_object.place(),
            message=f"{difference.change_description}, and plan does not evaluate what that does to its users",
            changed_files=difference.changed_files,
        )
    return ObjectDiff(after=consumer, before=consumer, changed_files=difference.changed_files, blind_spot=blind_spot)


def _without_hash_suffix(text: str) -> str:
    """Remove the placeholder for the hash that kustomize appends to a generated name."""
    return text.replace(HASH_SUFFIX, "")
