"""An applier: one thing that puts objects into the cluster, and the objects it puts there."""

from dataclasses import dataclass, field
from enum import StrEnum
from functools import cached_property

from workflows.verify.findings import Finding
from workflows.verify.kustomize.build import Build
from workflows.verify.objects import Object
from workflows.yamls.located import Node


class Engine(StrEnum):
    """Whose habits order what is applied."""

    ARGO_CD = "Argo CD"
    FLUX = "Flux"
    HELM = "Flux, with Helm"
    UNKNOWN = "nobody in this tree"
    """Taken for Argo CD, whose waves are written into the objects themselves."""


@dataclass(eq=False)
class Applier:
    """One Application (one that an ApplicationSet makes, too), Flux Kustomization or HelmRelease, or a folder."""

    label: str
    engine: Engine
    builds: list[Build]
    by: Object | None = None
    """The object that says so; None for a folder or kustomization that no object of this tree names."""
    namespace: str = ""
    """Where objects go that name none."""
    realm: str = ""
    """Appliers of two realms may put things into two clusters; those of one realm do not."""
    seat: str = ""
    """The realm in which the object stands that says so: there its controller runs."""
    reached: bool = True
    """False: others of this tree apply the machines, and nobody applies this."""
    sign: str = ""
    """Tells apart what one ApplicationSet makes."""
    home: str = ""
    """The folder in which the applier of appliers stands that it all begins with: there is one for each cluster."""
    guess: str = ""
    """Where a set leaves its folder or namespace open: it is known to meet only appliers with the same guess."""

    @cached_property
    def objects(self) -> list[Object]:
        return [item for build in self.builds for item in build.objects if not _is_local(item)]

    @property
    def generators(self) -> list[Object]:
        return [item for build in self.builds for item in build.generators]

    @property
    def problems(self) -> list[Finding]:
        return [each for build in self.builds for each in build.problems]

    @cached_property
    def files(self) -> set[str]:
        return {path for build in self.builds for path in build.files}

    @property
    def folder(self) -> str:
        return self.builds[0].folder if self.builds else "."

    @property
    def identity(self) -> str:
        """The same before and after a change of its content. Plain files are told apart by their names alone."""
        return "folder" if self.label.startswith("folder ") else f"{self.label} {self.sign} {self.home}"

    @property
    def by_flux(self) -> Object | None:
        """The Flux object, where it is one."""
        return self.by if self.engine in (Engine.FLUX, Engine.HELM) else None

    @property
    def by_unseen_flux(self) -> bool:
        """Whether only a Flux object outside the tree can apply this, so that its order and settings are unknown."""
        return self.engine is Engine.FLUX and self.by is None

    @property
    def suspended(self) -> bool:
        """Whether somebody has turned it off, as one does to put another one in its place."""
        return self.by_flux is not None and self.by_flux.root.text("spec", "suspend") == "True"

    def key(self, item: Object) -> tuple[str, str, str, str]:
        """What the object is for the API server when this applier has put it there."""
        group, kind, namespace, name = item.key
        return group, kind, namespace or self.namespace, name


def _is_local(item: Object) -> bool:
    """kustomize keeps such an object to itself."""
    mark = item.annotation("config.kubernetes.io/local-config")
    return mark is not None and str(mark.value).lower() != "false"


@dataclass
class Elsewhere:
    """Something that is applied from where verify does not look."""

    by: Object
    what: str
    at: Node
    next: str = field(default="")
