"""Follow each changed file to the objects that it changes, collect the doubts, and give each file its status.

A difference is an object that the range changes, and a doubt is a change whose effect on machines is unknown (see
`model`). One difference can lead to more: an edited ConfigMap may supply a variable to a MachineDeployment, which may
then differ too. A file is reported as unread if such a chain ends in a doubt.

A file's account is its status with the reason, as `plan --files` prints it. A blind spot is a changed field of an
applier that `plan` does not evaluate, so that any of the applier's objects may differ.

`Accounting` works in four stages:

1. `trace_changes` gives each file a default account, and finds the objects that differ between the two commits.
2. `_trace_difference` examines each such object according to its `Role`, and may find further differences. This tool's
   own objects (`Role.ORCHESTRATOR`) are skipped, because they can delay a replacement but not cause one.
3. `_record_doubt` keeps or dismisses each doubt as it arises.
4. `file_accounts` settles each file's status: UNREAD if it leads to a doubt that was kept, UNRELATED if it concerns no
   machines, and UNDERSTOOD if its effect is known.
"""

from collections import deque
from collections.abc import Iterable, Iterator
from dataclasses import replace
from functools import cache, partial
from typing import NamedTuple

from guards.core.wording import join_truncated
from workflows.plan.accounting import appliers, topology
from workflows.plan.accounting.charts import ChartClassifier
from workflows.plan.accounting.config_file import account_for_config_files
from workflows.plan.accounting.consumers import ConsumerTracer
from workflows.plan.accounting.controllers import find_controller_doubts
from workflows.plan.accounting.differences import find_differences
from workflows.plan.accounting.kinds import Role, mentions_machines, role_of
from workflows.plan.accounting.loose import account_for_loose_file
from workflows.plan.accounting.machines import MachineChanges
from workflows.plan.accounting.model import (
    BlindSpot,
    Difference,
    Doubt,
    FileAccount,
    FileStatus,
    GitRange,
    TreeApplier,
    doubt_about,
)
from workflows.plan.accounting.programs import find_deploy_programs
from workflows.plan.accounting.readers import ApplierChange, find_applier_changes
from workflows.plan.accounting.steering import IMAGE_AUTOMATION_GROUP
from workflows.verify.appliers.argo_cds import ARGO_CD_CONFIG_MAP
from workflows.verify.findings import VerifyFinding
from workflows.verify.objects import Object
from workflows.yamls.located import SourceLocation

AccountingEntry = FileAccount | Difference | Doubt | VerifyFinding


class _DifferenceKey(NamedTuple):
    applier_id: int
    object_id: int
    blind_spot: BlindSpot | None


class Accounting:
    """Collects the differences and doubts of a git range.

    Call `trace_changes` first, and then `file_accounts` for the result.
    """

    def __init__(self, commits: GitRange, machines: MachineChanges) -> None:
        self.commits = commits
        self.machine_changes = machines

        self.differences: list[Difference] = []
        self.doubts: list[Doubt] = []
        self.findings: list[VerifyFinding] = []
        """Warnings that do not make a file unread."""
        self.changed_appliers: set[str] = set()
        """The labels of the appliers whose files or manifests have changed."""
        self.application_charts: dict[str, set[str]] = {}
        """The unrendered charts that are assumed to be applications, each with the changed files that reach it."""

        self._unrelated_doubts: list[Doubt] = []
        self._default_accounts: dict[str, FileAccount] = {}
        """The account of each file that has been followed, unless a difference or a doubt says more."""
        self._visited_differences: set[_DifferenceKey] = set()

        self._consumer_tracers = [ConsumerTracer(tree) for tree in commits.trees]
        self._chart_classifiers = {id(tree): ChartClassifier(tree) for tree in commits.trees}
        self._appliers_by_manifest = _index_appliers_by_manifest(commits)

    def trace_changes(self) -> None:
        """Trace every changed file, and add the doubts that come from comparing pools and ClusterClasses."""
        self._record_entries(self._trace_appliers())
        self._record_entries(account_for_config_files(self.commits))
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
        files = doubt.files
        for difference in self.differences:
            if any(id(version) in object_ids for version in difference.versions):
                files |= difference.files
        self._record_doubt(replace(doubt, files=files))

    def _trace_appliers(self) -> Iterator[AccountingEntry]:
        """Yield the default accounts, the doubts and the differences of the appliers that have changed."""
        applier_changes = find_applier_changes(self.commits)
        blind_appliers: dict[ApplierChange, BlindSpot] = {}
        for change in applier_changes:
            if not (change.changed_files or change.is_edited):
                continue
            self.changed_appliers.add(change.applier.label)
            for path in change.changed_files:
                yield FileAccount(path, FileStatus.UNDERSTOOD, f"changes no object of {change.applier.label}")
            uncertainty = appliers.assess_applier(self.commits, change)
            if isinstance(uncertainty, BlindSpot):
                blind_appliers[change] = uncertainty
            elif uncertainty:
                yield uncertainty

        yield from find_differences(self.commits, applier_changes, blind_appliers)

    def _trace_remaining_files(self) -> Iterator[AccountingEntry]:
        """Yield the entries of the files that have no status yet, and a doubt for any other that does not parse."""
        commits = self.commits
        programs = cache(partial(find_deploy_programs, commits))  # it reads every script, and most ranges change none
        for path in commits.changed_files:
            problems = commits.after.sources.problems.get(path) or commits.before.sources.problems.get(path)
            if path not in self._default_accounts:
                yield from account_for_loose_file(commits, path, programs)
            elif problems:
                yield Doubt(name=path, location=problems[0].place, text="cannot be parsed", files=frozenset([path]))

    def _record_entries(self, entries: Iterable[AccountingEntry]) -> None:
        """Store each entry by its type, together with the entries that follow from each new difference."""
        for initial_entry in entries:
            queue = deque([initial_entry])
            while queue:
                entry = queue.popleft()
                if isinstance(entry, FileAccount):
                    self._default_accounts.setdefault(entry.path, entry)
                elif isinstance(entry, VerifyFinding):
                    self.findings.append(entry)
                elif isinstance(entry, Doubt):
                    self._record_doubt(entry)
                else:
                    queue.extend(self._record_difference(entry))

    def _record_difference(self, difference: Difference) -> list[Doubt | Difference]:
        """Store a difference unless it is known already, and return what follows from it."""
        key = _DifferenceKey(id(difference.applier), id(difference.item), difference.blind_spot)
        if key in self._visited_differences:  # objects can depend on each other in a cycle
            return []
        self._visited_differences.add(key)
        self.differences.append(difference)
        return list(self._trace_difference(difference))

    def _trace_difference(self, difference: Difference) -> Iterator[Doubt | Difference]:
        """Yield the doubts and the further differences that follow from one changed object."""
        role = role_of(difference.item)
        charts = self._chart_classifiers[id(self.commits.after)]
        if all(map(charts.is_harmless_add_on, difference.versions)):
            self.application_charts.setdefault(str(difference.item), set()).update(difference.files)
        elif role is Role.MACHINE:
            yield from self.machine_changes.find_doubts(difference)
        elif role is Role.APPLIER:
            rendered_appliers: list[TreeApplier] = []
            for version in difference.versions:
                rendered_appliers += self._appliers_by_manifest.get(version.root.place, ())
            yield from appliers.find_manifest_doubts(self.commits, difference, rendered_appliers)
        elif role is Role.UNKNOWN:
            yield doubt_about(difference, f"{difference.verb}, and plan does not know this kind")
        elif role is not Role.ORCHESTRATOR:
            yield from self._indirect_effects(difference)

    def _indirect_effects(self, difference: Difference) -> Iterator[Doubt | Difference]:
        """Follow an object that is no machine itself: a source, data, or a part of an application."""
        versions = zip(self._consumer_tracers, (difference.after, difference.before), strict=True)
        existing_versions = [(tracer, version) for tracer, version in versions if version]
        if role_of(difference.item) is not Role.SOURCE:  # a source acts only through what uses it
            # Argo CD's settings name Cluster API in their health checks, so `ConsumerTracer` judges them by key.
            is_argo_cd_config = difference.item.name == ARGO_CD_CONFIG_MAP
            if not is_argo_cd_config and any(map(mentions_machines, difference.versions)):
                yield doubt_about(difference, f"{difference.verb}, and names Cluster API, a provider or a host")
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
        elif all(map(self.commits.is_listed_as_unrelated, self._affected_paths(doubt))):
            self._unrelated_doubts.append(doubt)
        elif self._concerns_only_applications(doubt):
            for _, applier in doubt.appliers:
                chart = str(applier.manifest or applier.label)
                self.application_charts.setdefault(chart, set()).update(doubt.files)
        else:
            self.doubts.append(doubt)

    def _concerns_only_applications(self, doubt: Doubt) -> bool:
        if not doubt.appliers:
            return False
        for tree, applier in doubt.appliers:
            classifier = self._chart_classifiers[id(tree)]
            if not classifier.is_application(applier, doubt.files):
                return False
        return True

    def _affected_paths(self, doubt: Doubt) -> set[str]:
        """Return the files that define the objects which the doubt affects.

        If a changed ConfigMap supplies values to a HelmRelease, for example, these are the files of the HelmRelease.
        """
        paths: set[str] = set()
        queue = list(doubt.appliers)
        visited = set()
        for tree, applier in queue:  # grows by the appliers that these apply, which can form a cycle
            if applier not in visited:
                visited.add(applier)
                paths.update(appliers.unrendered_paths(tree, applier, doubt.files))
                for manifest in applier.objects:
                    paths.add(manifest.path)
                    queue += self._appliers_by_manifest.get(manifest.root.place, ())

        if paths:
            return paths
        if doubt.affected_object:
            return {doubt.affected_object.path}
        return {doubt.location.path}

    def file_accounts(self) -> list[FileAccount]:
        """Return the status of each changed file. A doubt overrides every other status of its files."""
        by_path = dict(self._default_accounts)
        for account in (
            *_accounts_from_differences(self.differences),
            *self._accounts_from_dismissed_doubts(),
            *_accounts_from_doubts(self.doubts, self.commits),
        ):
            by_path[account.path] = account

        # The result names each file as git does, relative to the repository's root.
        changed_files = sorted(self.commits.changed_files.items())
        return [by_path[path]._replace(path=git_name) for path, git_name in changed_files]

    def _accounts_from_dismissed_doubts(self) -> Iterator[FileAccount]:
        """Mark the files of dismissed doubts as unrelated."""
        # A file that also changes an applied Cluster API object is not unrelated.
        machine_files: set[str] = set()
        for difference in self.differences:
            manifest = difference.item
            is_machine = role_of(manifest) is Role.MACHINE and str(manifest) not in self.application_charts
            if is_machine and difference.applier.is_deployed:
                machine_files |= difference.files

        for doubt in self._unrelated_doubts:
            for path in doubt.files - machine_files:
                yield FileAccount(path, FileStatus.UNRELATED, "all that it may change is listed as unrelated")
        for chart, paths in self.application_charts.items():
            for path in paths - machine_files:
                reason = f"{chart} is not rendered, and is assumed to be an application"
                yield FileAccount(path, FileStatus.UNRELATED, reason)


def _accounts_from_differences(differences: list[Difference]) -> Iterator[FileAccount]:
    """Yield a status for each file that changes objects. It is unrelated if they are only applications or data."""
    changed_objects: dict[str, list[Object]] = {}
    for difference in differences:
        for path in difference.files:
            changed_objects.setdefault(path, []).append(difference.item)

    for path, manifests in changed_objects.items():
        is_harmless = all(role_of(manifest) in (Role.APPLICATION, Role.DATA) for manifest in manifests)
        kinds = join_truncated(sorted({manifest.kind for manifest in manifests}))
        status = FileStatus.UNRELATED if is_harmless else FileStatus.UNDERSTOOD
        yield FileAccount(path, status, f"changes {kinds}")


def _accounts_from_doubts(doubts: list[Doubt], commits: GitRange) -> Iterator[FileAccount]:
    for doubt in reversed(doubts):  # so that a file keeps its first doubt
        needs_no_prefix = doubt.files == {doubt.name} or doubt.text.startswith(doubt.name)
        reason = doubt.text if needs_no_prefix else f"{doubt.name}: {doubt.text}"
        # A doubt has no files if its cause is, for example, a new folder from which an Application is generated.
        # All changed files are then marked as unread.
        for path in doubt.files or commits.changed_files:
            yield FileAccount(path, FileStatus.UNREAD, reason)


def _index_appliers_by_manifest(commits: GitRange) -> dict[SourceLocation, list[TreeApplier]]:
    """Return the appliers by the place of their manifest. An ApplicationSet has several."""
    by_place: dict[SourceLocation, list[TreeApplier]] = {}
    for tree in commits.trees:
        for applier in tree.appliers:
            if applier.manifest:
                by_place.setdefault(applier.manifest.root.place, []).append((tree, applier))
    return by_place


def _has_dependents(difference: Difference) -> bool:
    """Return whether other objects may change as a result of this difference."""
    manifest = difference.item
    if role_of(manifest) is not Role.APPLICATION or manifest.group == IMAGE_AUTOMATION_GROUP:
        return True
    if manifest.kind != "Namespace":
        return False

    # A Namespace affects its objects only by being deleted.
    if difference.after is None:
        return True
    return difference.blind_spot is not None and difference.blind_spot.may_delete
