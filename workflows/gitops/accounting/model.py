"""The data types with which `plan` accounts for each file that a git range changes.

`plan` renders every applier at both ends of the `GitRange`, and each object that is not the same is an `ObjectDiff`.
Rendering is not always complete: a variable may come from a Secret, for example. An object can then change in the
cluster although its rendered manifest stays the same, and a `BlindSpot` says why.

A change that may reach a machine in a way that `plan` cannot predict becomes a `Doubt`. In the end, each changed file
gets a `FileClassification`, which says that it is understood, unrelated to machines, or unread because of a doubt.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple

from guards.shared.located import SourceLocation
from workflows.gitops.appliers.model import Applier
from workflows.gitops.changes.model import ANY_CLUSTER
from workflows.gitops.clusters.pairs import ClusterKey
from workflows.gitops.findings import VerifyFinding
from workflows.gitops.objects import Object
from workflows.gitops.tree import AppliedObject, Tree

Paths = frozenset[str]
TreeApplier = tuple[Tree, Applier]  # an applier in the tree of one commit


@dataclass(frozen=True)
class GitRange:
    """The two ends of a git range, and the files in which they differ."""

    after: Tree
    before: Tree
    changed_files: Mapping[str, str]
    """The changed files. Each key is a path as the trees know it, and its value is relative to the repository root."""
    symlink_targets: Mapping[str, str] = field(default_factory=dict)
    """Maps each path that reaches a changed file through a symlink to the path of that file."""
    is_listed_as_unrelated: Callable[[str], bool] = lambda path: False
    """Whether the user has named a path as one that never concerns machines."""
    list_base_files: Callable[[], Mapping[str, str]] = dict
    """A function that lists every file of the earlier commit, in the same form as `changed_files`."""

    def filter_changed_paths(self, paths: Iterable[str]) -> Paths:
        """Return those of the paths that have changed, with symlinks resolved."""
        changed_paths = set()
        for path in paths:
            if path in self.symlink_targets:
                changed_paths.add(self.symlink_targets[path])
            elif path in self.changed_files:
                changed_paths.add(path)
        return frozenset(changed_paths)

    @property
    def trees(self) -> tuple[Tree, Tree]:
        return self.after, self.before


class BlindSpot(NamedTuple):
    """A reason why objects may differ in more than their manifests show."""

    subject_name: str  # the applier or file to report as unread
    location: SourceLocation
    message: str
    changed_files: Paths  # the changed files that are the cause
    may_delete_objects: bool = False
    """True if the objects may also be deleted, for example because they move to another Application."""


@dataclass(frozen=True)
class ObjectDiff:
    """An object that is added, removed or edited, or that may be."""

    after: AppliedObject | None  # in the later commit; None if the object is removed
    before: AppliedObject | None  # in the earlier commit; None if the object is new
    changed_files: Paths  # the changed files that may be the cause
    blind_spot: BlindSpot | None = None
    """Why the object may differ in more than its manifests show. None if they show the whole change."""

    @property
    def applied_versions(self) -> list[AppliedObject]:
        """Return the object and its applier at each end of the range that has it, the later one first."""
        return [applied for applied in (self.after, self.before) if applied]

    @property
    def latest_applied_object(self) -> AppliedObject:
        return self.applied_versions[0]

    @property
    def applier(self) -> Applier:
        applier, _ = self.latest_applied_object
        return applier

    @property
    def latest_object(self) -> Object:
        _, resource = self.latest_applied_object
        return resource

    @property
    def object_versions(self) -> list[Object]:
        """The new and the old object for an edit. Otherwise only the added or removed one."""
        return [resource for _, resource in self.applied_versions]

    @property
    def is_edit(self) -> bool:
        return self.after is not None and self.before is not None

    @property
    def change_description(self) -> str:
        if self.is_edit:
            return "has changed"
        return "is new" if self.after else "is removed"


@dataclass(frozen=True)
class Doubt:
    """A change that may reach a machine or a host, and whose effect is unknown."""

    subject_name: str  # the object, applier or file that the plan lists as unread
    location: SourceLocation
    message: str
    changed_files: Paths  # the changed files that may be the cause; they get the status `UNREAD`
    affected_object: Object | None = None
    """For a doubt from a blind spot, the object that may differ. The subject is then an applier or a file."""
    cluster_key: ClusterKey = ANY_CLUSTER
    is_always_reported: bool = False
    """True if it is about an applied Cluster API object or host, so that no setting silences it."""
    finding: VerifyFinding | None = None  # what to print for this doubt; if None, a generic warning is printed
    unrendered_appliers: Sequence[TreeApplier] = ()
    """The appliers that may apply objects which were not rendered. Empty for other kinds of doubt."""

    @property
    def needs_helm(self) -> bool:
        """Return whether it is about a chart that `--helm` would render."""
        for tree, applier in self.unrendered_appliers:
            if tree.charts.can_render:
                continue
            if any(build.is_chart and not build.is_rendered_by_plugin for build in applier.builds):
                return True
        return False


def namespace_of(applied: AppliedObject) -> str:
    """Return the object's namespace, or its applier's default if it names none."""
    applier, resource = applied
    return resource.namespace or applier.default_namespace


def doubt_from_diff(difference: ObjectDiff, text: str, at: SourceLocation | None = None) -> Doubt:
    """Return the doubt about an object. If the difference has a blind spot, the doubt describes that instead."""
    resource = difference.latest_object
    if blind_spot := difference.blind_spot:
        return Doubt(
            subject_name=blind_spot.subject_name,
            location=blind_spot.location,
            message=blind_spot.message,
            changed_files=blind_spot.changed_files,
            affected_object=resource,
        )
    location = at or resource.place()
    return Doubt(subject_name=str(resource), location=location, message=text, changed_files=difference.changed_files)


class FileStatus(StrEnum):
    """Whether a changed file has a known effect, cannot affect machines, or has an unknown effect."""

    UNDERSTOOD = "understood"
    UNRELATED = "unrelated"
    UNREAD = "unread"


class FileClassification(NamedTuple):
    """The status of one changed file and the reason for it, as `plan --files` lists them."""

    path: str
    status: FileStatus
    reason: str
