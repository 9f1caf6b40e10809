"""The result of building one kustomization, folder or chart: its objects and its problems."""

from dataclasses import dataclass, field, replace

from guards.shared.located import SourceLocation, YamlNode
from workflows.gitops.findings import Severity, VerifyFinding, build_and_verify_command, make_error
from workflows.gitops.kustomize.merge import KustomizeError, MissingTarget
from workflows.gitops.kustomize.transforms import NamespaceOverride
from workflows.gitops.objects import Object, ObjectKey
from workflows.terminal import shell

Overlay = dict[str, YamlNode]
"""Fields that an Application or Flux Kustomization writes into the kustomization before the build, by key."""


@dataclass
class Build:
    folder: str
    objects: list[Object] = field(default_factory=list)
    ksops_generators: list[Object] = field(default_factory=list)
    """The ksops (SOPS-encrypted Secret) generators of this kustomization and of its bases."""
    namespace_overrides: list[NamespaceOverride] = field(default_factory=list)
    """The objects whose explicit namespace a kustomization has overridden."""
    findings: list[VerifyFinding] = field(default_factory=list)
    """Findings for errors that would fail kustomize, and for features that verify cannot evaluate."""
    kustomize_folders: set[str] = field(default_factory=set)  # the folders of all kustomizations in this build
    file_paths: set[str] = field(default_factory=set)  # all files that the build reads
    is_partial: bool = False  # may lack objects, because some come from sources that `verify` does not read
    has_remote_source: bool = False  # whether one of those sources is a URL or another repository
    is_from_kustomize_binary: bool = False  # whether the real kustomize, which follows every feature, made the objects
    is_chart: bool = False  # whether the folder is a Helm chart, which may read any of its files
    external_input_description: str = ""
    """What can make the chart render differently when it is deployed, such as "the cluster". Empty if nothing can."""
    is_rendered_by_plugin: bool = False
    """Whether an Argo CD plugin makes the objects, in which case `objects` are only what the folder contains."""
    values_files: set[str] = field(default_factory=set)  # the values files that a chart is given
    unsubstituted_objects: list[Object] = field(default_factory=list)
    """The objects before Flux substitutes its variables, in the order of `objects`. Empty if there are no variables."""
    unresolved_object_keys: set[ObjectKey] = field(default_factory=set)  # objects with a variable left for Flux
    value_sources: list[tuple[YamlNode, Object | None]] = field(default_factory=list)
    """Each `substituteFrom` or `valuesFrom` entry, with the object that was taken for it, if any."""
    build_command: str = ""
    """The shell command that reproduces this build's output. Empty if that is plain `kustomize build` of the folder."""
    _merged_ids: set[int] = field(default_factory=set, compare=False)
    """The `id()` of each generator, namespace override and finding that `merge_details` has taken over."""

    @property
    def has_checked_objects(self) -> bool:
        return any(resource.is_checked_kind for resource in self.objects)

    def merge_details(self, other: Build) -> None:
        """Merge another build's problems, files and other details, but not its objects, into this build.

        Duplicates are skipped, because a base may be included several times.
        """
        self.ksops_generators += self._not_yet_merged(other.ksops_generators)
        self.namespace_overrides += self._not_yet_merged(other.namespace_overrides)
        self.findings += self._not_yet_merged(other.findings)
        self._merged_ids.update(map(id, (*other.ksops_generators, *other.namespace_overrides, *other.findings)))
        self.kustomize_folders |= other.kustomize_folders
        self.file_paths |= other.file_paths
        self.is_partial |= other.is_partial
        self.has_remote_source |= other.has_remote_source

    def _not_yet_merged[T](self, details: list[T]) -> list[T]:
        return [detail for detail in details if id(detail) not in self._merged_ids]

    @property
    def _kustomize_command(self) -> str:
        return f"kustomize build {shell.quote_path(self.folder)}"

    def add_error(self, place: SourceLocation, text: str) -> None:
        """Record an error at which kustomize would stop. This build goes on, in order to find further problems."""
        command = ""  # the default opens the file in an editor
        if place.path in self.file_paths and not self.build_command:
            command = self._kustomize_command
        self.findings.append(make_error("build", place.path, place, text, next=command))

    def add_kustomize_error(self, place: SourceLocation, error: KustomizeError, prefix: str = "") -> None:
        """Record `error` as a build error, unless it may be a false alarm.

        An error about a missing object is ignored if the build has sources that `verify` does not read, because the
        object may be defined there.
        """
        may_be_false_alarm = isinstance(error, MissingTarget) and self.is_partial
        if not may_be_false_alarm:
            self.add_error(place, f"{prefix}{error}")

    def add_unsupported_feature(self, place: SourceLocation, text: str, level: Severity = Severity.ERROR) -> None:
        """Record a feature or source that `verify` cannot evaluate. A warning also marks the build as partial."""
        if level is Severity.WARNING:
            self.is_partial = True
        build_command = self.build_command or self._kustomize_command
        finding = make_error("unread", place.path, place, text, next=build_and_verify_command(build_command))
        self.findings.append(replace(finding, severity=level))
