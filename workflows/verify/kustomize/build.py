"""The result of building one kustomization, folder or chart: its objects and its problems."""

from dataclasses import dataclass, field, replace

from workflows.verify import shell
from workflows.verify.findings import Finding, Level, finding, verify_what
from workflows.verify.kustomize.merge import Absent, NoFit
from workflows.verify.kustomize.transforms import Move
from workflows.verify.objects import Key, Object
from workflows.yamls.located import Node, Place

Overlay = dict[str, Node]
"""Fields that an Application or Flux Kustomization writes into the kustomization before the build, by key."""


@dataclass
class Build:
    """The objects and problems that result from building one kustomization, folder or chart."""

    folder: str
    objects: list[Object] = field(default_factory=list)
    generators: list[Object] = field(default_factory=list)
    """The ksops (SOPS-encrypted Secret) generators of this kustomization and of its bases."""
    moves: list[Move] = field(default_factory=list)
    """The objects whose explicit namespace a kustomization has overridden."""
    problems: list[Finding] = field(default_factory=list)
    """Findings for errors that would fail kustomize, and for features that verify cannot evaluate."""
    folders: set[str] = field(default_factory=set)
    """The folders of all kustomizations in this build."""
    files: set[str] = field(default_factory=set)
    """All files that the build reads."""
    partial: bool = False
    """Whether the build may lack objects, because some come from sources that `verify` does not read."""
    remote: bool = False
    """Whether one of those sources is a URL or another repository."""
    by_kustomize: bool = False
    """Whether the objects come from the real kustomize, which follows every feature."""
    is_chart: bool = False
    """Whether the folder is a Helm chart, which may read any of its files."""
    depends_on: str = ""
    """What can make the chart render differently when it is deployed, such as "the cluster". Empty if nothing can."""
    by_plugin: bool = False
    """Whether an Argo CD plugin makes the objects, in which case `objects` are only what the folder contains."""
    values: set[str] = field(default_factory=set)
    """The values files that a chart is given."""
    unfilled: list[Object] = field(default_factory=list)
    """The objects before Flux substitutes its variables, in the order of `objects`. Empty if there are no variables."""
    unresolved: set[Key] = field(default_factory=set)
    """The objects that still have a variable for Flux to substitute."""
    supplied: list[tuple[Node, Object | None]] = field(default_factory=list)
    """Each `substituteFrom` or `valuesFrom` entry, with the object that was taken for it, if any."""
    prints: str = ""
    """The shell command that reproduces this build's output. Empty if that is plain `kustomize build` of the folder."""
    _added: set[int] = field(default_factory=set, compare=False)

    def add(self, other: "Build") -> None:
        """Merge another build's problems, files and other details, but not its objects, into this build.

        Duplicates are skipped, because a base may be included several times.
        """
        self.generators += [generator for generator in other.generators if id(generator) not in self._added]
        self.moves += [move for move in other.moves if id(move) not in self._added]
        self.problems += [problem for problem in other.problems if id(problem) not in self._added]
        self._added.update(map(id, (*other.generators, *other.moves, *other.problems)))
        self.folders |= other.folders
        self.files |= other.files
        self.partial |= other.partial
        self.remote |= other.remote

    def stop(self, place: Place, text: str) -> None:
        """Record an error at which kustomize would stop. This build goes on, in order to find further problems."""
        command = ""  # the default opens the file in an editor
        if place.path in self.files and not self.prints:
            command = f"kustomize build {shell.path(self.folder)}"
        self.problems.append(finding("build", place.path, place, text, next=command))

    def misfit(self, place: Place, error: NoFit, prefix: str = "") -> None:
        """Record `error` as a build error, unless it may be a false alarm.

        An error about a missing object is ignored if the build has sources that `verify` does not read, because the
        object may be defined there.
        """
        if not (isinstance(error, Absent) and self.partial):
            self.stop(place, f"{prefix}{error}")

    def unread(self, place: Place, text: str, level: Level = Level.ERROR) -> None:
        """Record a feature or source that `verify` cannot evaluate. A warning also marks the build as partial."""
        self.partial |= level is Level.WARNING
        command = verify_what(self.prints or f"kustomize build {shell.path(self.folder)}")
        self.problems.append(replace(finding("unread", place.path, place, text, next=command), level=level))
