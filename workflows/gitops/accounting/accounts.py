"""Follow each changed file to the objects that it changes, collect the doubts, and give each file its status.

A difference is an object that the range changes, and a doubt is a change whose effect on machines is unknown (see
`model`). One difference can lead to more: an edited ConfigMap may supply a variable to a MachineDeployment, which may
then differ too. A file is reported as unread if such a chain ends in a doubt.

A blind spot is a reason why an applier's objects may differ in more than their manifests show, such as an edited field
that `plan` does not evaluate.

`ChangeTracer` works in four stages:

1. `trace_changes` gives each file a default classification, and finds the objects that differ.
2. `_trace_difference` examines each such object according to its `Role`, and may find further differences. This tool's
   own objects (`Role.ORCHESTRATOR`) are skipped, because they can delay a replacement but not cause one.
3. `_record_doubt` keeps or dismisses each doubt as it arises.
4. `classify_files` settles each file's status: UNREAD if it leads to a doubt that was kept, UNRELATED if it concerns no
   machines, and UNDERSTOOD if its effect is known.
"""

from collections import deque
from collections.abc import Iterable, Iterator
from dataclasses import replace
from functools import cache, partial

from guards.core.wording.phrases import join_truncated
from guards.shared.located import SourceLocation
from workflows.gitops.accounting import appliers, topology
from workflows.gitops.accounting.appliers import find_manifest_doubts, unrendered_paths
from workflows.gitops.accounting.charts import ChartClassifier
from workflows.gitops.accounting.config_file import classify_config_files
from workflows.gitops.accounting.consumers import ConsumerTracer
from workflows.gitops.accounting.differences import find_differences
from workflows.gitops.accounting.kinds import Role, classify_resource, may_affect_machines
from workflows.gitops.accounting.loose import classify_loose_file
from workflows.gitops.accounting.machines import MachineChanges, find_controller_doubts
from workflows.gitops.accounting.model import (
    BlindSpot,
    Doubt,
    FileClassification,
    FileStatus,
    GitRange,
    ObjectDiff,
    TreeApplier,
    doubt_from_diff,
)
from workflows.gitops.accounting.programs import find_deploy_scripts
from workflows.gitops.accounting.readers import ApplierChange, find_applier_changes
from workflows.gitops.accounting.steering import IMAGE_AUTOMATION_GROUP
from workflows.gitops.findings import VerifyFinding
from workflows.gitops.objects import Object
from workflows.manifests.argocd import ARGO_CD_CONFIG_MAP

AccountingEntry = FileClassification | ObjectDiff | Doubt | VerifyFinding


class ChangeTracer:
    """Collects the differences and doubts of a git range. Call `trace_changes`, and then `classify_files`."""

    def __init__(self, git_range: GitRange, machine_changes: MachineChanges) -> None:
        self.git_range = git_range
        self.machine_changes = machine_changes

        self.differences: list[ObjectDiff] = []
        self.doubts: list[Doubt] = []
        self.findings: list[VerifyFinding] = []  # warnings that do not make a file unread
        self.changed_applier_labels: set[str] = set()  # those whose files or manifests have changed
        self.files_by_application_chart: dict[str, set[str]] = {}
        """The unrendered charts that are assumed to be applications, each with the changed files that reach it."""

        self._unrelated_doubts: list[Doubt] = []
        self._default_classifications: dict[str, FileClassification] = {}
        """The classification of each file that has been followed, unless a difference or a doubt says more."""
        self._visited_differences: set[tuple[int, int, BlindSpot | None]] = set()

        self._consumer_tracers = [ConsumerTracer(tree) for tree in git_range.trees]
        self._chart_classifiers = {id(tree): ChartClassifier(tree) for tree in git_range.trees}
        self._appliers_by_manifest = _index_appliers_by_manifest(git_range)

    def trace_changes(self) -> None:
        """Trace every changed file, and add the doubts that come from comparing pools and ClusterClasses."""
        self._record_entries(self._trace_appliers())
        self._record_entries(classify_config_files(self.git_range))
        self._record_entries(self._trace_remaining_files())

        after = self.machine_changes.after
        before = self.machine_changes.before
        controller_doubts = find_controller_doubts(after, before)
        class_doubts = topology.find_class_doubts(after, before)
        for doubt, objects in (*controller_doubts, *class_doubts):
            self.add_doubt(doubt, objects)

    def add_doubt(self, doubt: Doubt, objects: Iterable[Object]) -> None:
        """Record a rule's doubt for the files that have changed these objects."""
        object_ids = {id(manifest) for manifest in objects}
        files = doubt.changed_files
        for difference in self.differences:
            if any(id(version) in object_ids for version in difference.object_versions):
                files |= difference.changed_files
        self._record_doubt(replace(doubt, changed_files=files))

    def _trace_appliers(self) -> Iterator[AccountingEntry]:
        """Yield the default classifications, the doubts and the differences of the appliers that have changed."""
        applier_changes = find_applier_changes(self.git_range)
        blind_spots_by_change: dict[ApplierChange, BlindSpot] = {}
        for change in applier_changes:
            if not (change.changed_files or change.has_own_manifest_changed):
                continue
            self.changed_applier_labels.add(change.applier.display_name)
            for path in change.changed_files:
                yield FileClassification(
                    path, FileStatus.UNDERSTOOD, f"changes no object of {change.applier.display_name}"
                )
            uncertainty = appliers.assess_applier(self.git_range, change)
            if isinstance(uncertainty, BlindSpot):
                blind_spots_by_change[change] = uncertainty
            elif uncertainty:
                yield uncertainty

        yield from find_differences(self.git_range, applier_changes, blind_spots_by_change)

    def _trace_remaining_files(self) -> Iterator[AccountingEntry]:
        """Yield the entries of the files that have no status yet, and a doubt for any other that does not parse."""
        git_range = self.git_range
        # The search is deferred because it reads every script, and most ranges change none.
        get_deploy_scripts = cache(partial(find_deploy_scripts, git_range))
        new_parse_errors = git_range.after.document_cache.findings_by_path
        old_parse_errors = git_range.before.document_cache.findings_by_path
        explained_places = {doubt.location for doubt in self.doubts if doubt.finding}
        for path in git_range.changed_files:
            parse_errors = new_parse_errors.get(path) or old_parse_errors.get(path)
            if path not in self._default_classifications:
                yield from classify_loose_file(git_range, path, get_deploy_scripts)
            elif parse_errors and parse_errors[0].place not in explained_places:
                yield Doubt(
                    subject_name=path,
                    location=parse_errors[0].place,
                    message="cannot be parsed",
                    changed_files=frozenset([path]),
                )

    def _record_entries(self, entries: Iterable[AccountingEntry]) -> None:
        """Store each entry by its type, together with the entries that follow from each new difference."""
        for initial_entry in entries:
            queue = deque([initial_entry])
            while queue:
                entry = queue.popleft()
                if isinstance(entry, FileClassification):
                    self._default_classifications.setdefault(entry.path, entry)
                elif isinstance(entry, VerifyFinding):
                    self.findings.append(entry)
                elif isinstance(entry, Doubt):
                    self._record_doubt(entry)
                else:
                    queue.extend(self._record_difference(entry))

    def _record_difference(self, difference: ObjectDiff) -> list[Doubt | ObjectDiff]:
        """Store a difference unless it is known already, and return what follows from it."""
        # Several appliers can build objects of the same kind and name, so both are identified by `id()`.
        key = id(difference.applier), id(difference.latest_object), difference.blind_spot
        if key in self._visited_differences:  # objects can depend on each other in a cycle
            return []
        self._visited_differences.add(key)
        self.differences.append(difference)
        return list(self._trace_difference(difference))

    def _trace_difference(self, difference: ObjectDiff) -> Iterator[Doubt | ObjectDiff]:
        """Yield the doubts and the further differences that follow from one changed object."""
        role = classify_resource(difference.latest_object)
        chart_classifier = self._chart_classifiers[id(self.git_range.after)]
        if all(chart_classifier.is_harmless_add_on(version) for version in difference.object_versions):
            chart_files = self.files_by_application_chart.setdefault(str(difference.latest_object), set())
            chart_files.update(difference.changed_files)
        elif role is Role.MACHINE:
            yield from self.machine_changes.find_doubts(difference)
        elif role is Role.APPLIER:
            rendered_appliers: list[TreeApplier] = []
            for version in difference.object_versions:
                rendered_appliers += self._appliers_by_manifest.get(version.root.place, ())
            yield from find_manifest_doubts(self.git_range, difference, rendered_appliers)
        elif role is Role.UNKNOWN:
            yield doubt_from_diff(difference, f"{difference.change_description}, and plan does not know this kind")
        elif role is not Role.ORCHESTRATOR:
            yield from self._trace_indirect_effects(difference)

    def _trace_indirect_effects(self, difference: ObjectDiff) -> Iterator[Doubt | ObjectDiff]:
        """Follow an object that is no machine itself: a source, data, or a part of an application."""
        versions = zip(self._consumer_tracers, (difference.after, difference.before), strict=True)
        existing_versions = [(tracer, version) for tracer, version in versions if version]
        if classify_resource(difference.latest_object) is not Role.SOURCE:  # a source acts only through what uses it
            # Argo CD's settings name Cluster API in their health checks, so `ConsumerTracer` judges them by key.
            is_argo_cd_config = difference.latest_object.name == ARGO_CD_CONFIG_MAP
            if not is_argo_cd_config and any(map(may_affect_machines, difference.object_versions)):
                message = f"{difference.change_description}, and names Cluster API, a provider or a host"
                yield doubt_from_diff(difference, message)
            for tracer, version in existing_versions:
                yield from tracer.trace_workloads(difference, version)

        if _has_dependents(difference):
            for tracer, version in existing_versions:
                yield from tracer.trace_dependents(difference, version)

    def _record_doubt(self, doubt: Doubt) -> None:
        """Store a doubt for reporting, or dismiss it.

        A doubt is dismissed if the user has listed every affected path as `unrelated`, or if it concerns only charts
        of ordinary applications. A doubt about a deployed Cluster API object or host is never dismissed.
        """
        if doubt.is_always_reported:
            self.doubts.append(doubt)
        elif all(map(self.git_range.is_listed_as_unrelated, self._affected_paths(doubt))):
            self._unrelated_doubts.append(doubt)
        elif self._concerns_only_applications(doubt):
            for _, applier in doubt.unrendered_appliers:
                chart = str(applier.manifest or applier.display_name)
                self.files_by_application_chart.setdefault(chart, set()).update(doubt.changed_files)
        else:
            self.doubts.append(doubt)

    def _concerns_only_applications(self, doubt: Doubt) -> bool:
        if not doubt.unrendered_appliers:
            return False
        for tree, applier in doubt.unrendered_appliers:
            classifier = self._chart_classifiers[id(tree)]
            if not classifier.has_only_application_charts(applier, doubt.changed_files):
                return False
        return True

    def _affected_paths(self, doubt: Doubt) -> set[str]:
        """Return the files that define the objects which the doubt affects.

        If a changed ConfigMap supplies values to a HelmRelease, for example, these are the files of the HelmRelease.
        """
        paths: set[str] = set()
        queue = deque(doubt.unrendered_appliers)
        visited = set()
        while queue:
            tree, applier = queue.popleft()
            if applier not in visited:  # appliers can apply each other in a cycle
                visited.add(applier)
                paths.update(unrendered_paths(tree, applier, doubt.changed_files))
                for manifest in applier.objects:
                    paths.add(manifest.file_path)
                    queue += self._appliers_by_manifest.get(manifest.root.place, ())

        if paths:
            return paths
        if doubt.affected_object:
            return {doubt.affected_object.file_path}
        return {doubt.location.path}

    def classify_files(self) -> list[FileClassification]:
        """Return the status of each changed file. A doubt overrides every other status of its files."""
        by_path = dict(self._default_classifications)
        for classification in (
            *_classify_by_differences(self.differences),
            *self._classify_by_dismissed_doubts(),
            *_classify_by_doubts(self.doubts, self.git_range),
        ):
            by_path[classification.path] = classification

        # The result names each file as git does, relative to the repository's root.
        changed_files = sorted(self.git_range.changed_files.items())
        return [by_path[path]._replace(path=git_name) for path, git_name in changed_files]

    def _classify_by_dismissed_doubts(self) -> Iterator[FileClassification]:
        """Mark the files of dismissed doubts as unrelated."""
        # A file that also changes an applied Cluster API object is not unrelated.
        machine_files: set[str] = set()
        for difference in self.differences:
            manifest = difference.latest_object
            is_machine = classify_resource(manifest) is Role.MACHINE
            is_application = str(manifest) in self.files_by_application_chart
            if is_machine and not is_application and difference.applier.is_deployed:
                machine_files |= difference.changed_files

        for doubt in self._unrelated_doubts:
            for path in doubt.changed_files - machine_files:
                yield FileClassification(path, FileStatus.UNRELATED, "all that it may change is listed as unrelated")
        for chart, paths in self.files_by_application_chart.items():
            for path in paths - machine_files:
                reason = f"{chart} is not rendered, and is assumed to be an application"
                yield FileClassification(path, FileStatus.UNRELATED, reason)


def _index_appliers_by_manifest(git_range: GitRange) -> dict[SourceLocation, list[TreeApplier]]:
    """Return the appliers by the place of their manifest. An ApplicationSet has several."""
    by_place: dict[SourceLocation, list[TreeApplier]] = {}
    for tree in git_range.trees:
        for applier in tree.appliers:
            if applier.manifest:
                by_place.setdefault(applier.manifest.root.place, []).append((tree, applier))
    return by_place


def _has_dependents(difference: ObjectDiff) -> bool:
    """Return whether other objects may change as a result of this difference."""
    manifest = difference.latest_object
    if classify_resource(manifest) is not Role.APPLICATION or manifest.group == IMAGE_AUTOMATION_GROUP:
        return True
    if manifest.kind != "Namespace":
        return False

    # A Namespace affects its objects only by being deleted.
    if difference.after is None:
        return True
    return difference.blind_spot is not None and difference.blind_spot.may_delete_objects


def _classify_by_differences(differences: list[ObjectDiff]) -> Iterator[FileClassification]:
    """Yield a status for each file that changes objects. It is unrelated if they are only applications or data."""
    changed_objects: dict[str, list[Object]] = {}
    for difference in differences:
        for path in difference.changed_files:
            changed_objects.setdefault(path, []).append(difference.latest_object)

    for path, manifests in changed_objects.items():
        is_harmless = all(classify_resource(manifest) in (Role.APPLICATION, Role.DATA) for manifest in manifests)
        kinds = join_truncated(sorted({manifest.kind for manifest in manifests}))
        status = FileStatus.UNRELATED if is_harmless else FileStatus.UNDERSTOOD
        yield FileClassification(path, status, f"changes {kinds}")


def _classify_by_doubts(doubts: list[Doubt], git_range: GitRange) -> Iterator[FileClassification]:
    for doubt in reversed(doubts):  # so that a file keeps its first doubt
        needs_no_prefix = doubt.changed_files == {doubt.subject_name} or doubt.message.startswith(doubt.subject_name)
        reason = doubt.message if needs_no_prefix else f"{doubt.subject_name}: {doubt.message}"
        # A doubt has no files if its cause is, for example, a new folder from which an Application is generated.
        # All changed files are then marked as unread.
        for path in doubt.changed_files or git_range.changed_files:
            yield FileClassification(path, FileStatus.UNREAD, reason)
