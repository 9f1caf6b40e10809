"""The Applier model: something that applies objects to a cluster, together with those objects."""

from dataclasses import dataclass, field
from enum import StrEnum
from functools import cached_property

from workflows.verify.findings import Finding
from workflows.verify.kustomize.build import Build
from workflows.verify.objects import Object
from workflows.yamls.located import Node


class Engine(StrEnum):
    """The GitOps tool whose ordering rules govern an applier."""

    ARGO_CD = "Argo CD"
    FLUX = "Flux"
    HELM = "Flux, with Helm"
    UNKNOWN = "nobody in this tree"
    """No known tool. It is treated as Argo CD, whose sync waves are annotations on the objects themselves."""


@dataclass(eq=False)
class Applier:
    """An Application (also a generated one), Flux Kustomization, HelmRelease or folder that applies objects."""

    label: str
    engine: Engine
    builds: list[Build]
    by: Object | None = None
    """The object that defines this applier. None for a folder or kustomization that no object refers to."""
    namespace: str = ""
    """The default namespace for objects that specify none."""
    realm: str = ""
    """An identifier of the destination cluster. Equal realms mean one cluster; different realms may mean two."""
    seat: str = ""
    """The realm (cluster) that holds the defining object, and in which its controller runs."""
    reached: bool = True
    """False if nothing applies this applier, while other appliers in the tree apply the machines."""
    sign: str = ""
    """A discriminator between the Applications that one ApplicationSet generates."""
    home: str = ""
    """The folder of the root applier from which this one descends. Each cluster has one."""
    guess: str = ""
    """A group key, set if an ApplicationSet leaves the folder or namespace unresolved.

    Only appliers with the same key are known to overlap.
    """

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
        """Return an identifier that is stable across content changes.

        All plain folders share one; file names separate them.
        """
        return "folder" if self.label.startswith("folder ") else f"{self.label} {self.sign} {self.home}"

    @property
    def by_flux(self) -> Object | None:
        """Return the defining Flux object, or None if this is not a Flux applier."""
        return self.by if self.engine in (Engine.FLUX, Engine.HELM) else None

    @property
    def by_unseen_flux(self) -> bool:
        """Whether only a Flux object outside the tree can apply this, so that its order and settings are unknown."""
        return self.engine is Engine.FLUX and self.by is None

    @property
    def suspended(self) -> bool:
        """Return whether the Flux object is suspended, as is usual when another one replaces it."""
        return self.by_flux is not None and self.by_flux.root.text("spec", "suspend") == "True"

    def key(self, item: Object) -> tuple[str, str, str, str]:
        """Return the object's (group, kind, namespace, name), with this applier's default namespace filled in."""
        group, kind, namespace, name = item.key
        return group, kind, namespace or self.namespace, name


def _is_local(item: Object) -> bool:
    """Return whether the object is marked local-config, which kustomize omits from its output."""
    mark = item.annotation("config.kubernetes.io/local-config")
    return mark is not None and str(mark.value).lower() != "false"


@dataclass
class Elsewhere:
    """Content that is applied from a source that verify does not read."""

    by: Object
    what: str
    at: Node
    next: str = field(default="")
