"""The Applier model: an Argo CD Application, Flux object or plain folder, with the objects that it applies."""

from dataclasses import dataclass, field
from enum import StrEnum
from functools import cached_property

from workflows.verify.findings import Finding
from workflows.verify.kustomize.build import Build
from workflows.verify.objects import Object
from workflows.yamls.located import Node


class Engine(StrEnum):
    """The GitOps tool that applies a set of objects, which determines the order in which they are applied."""

    ARGO_CD = "Argo CD"
    FLUX = "Flux"
    HELM = "Flux, with Helm"
    UNKNOWN = "nobody in this tree"
    """No Argo CD or Flux object in the repository applies these objects.

    They are ordered as Argo CD would order them, by their own sync-wave annotations.
    """


@dataclass(eq=False)
class Applier:
    """An Application (also a generated one), Flux Kustomization, HelmRelease or folder that applies objects."""

    label: str
    engine: Engine
    builds: list[Build]
    by: Object | None = None
    """The Application, Kustomization or HelmRelease object itself. None for a folder that no such object refers to."""
    namespace: str = ""
    """The default namespace for objects that specify none."""
    realm: str = ""
    """An identifier of the destination cluster.

    Equal values mean the same cluster, but different values do not prove different clusters.
    """
    seat: str = ""
    """An identifier of the cluster in which the Argo CD or Flux object itself lives and its controller runs."""
    reached: bool = True
    """Whether these manifests count as deployed.

    In a repository whose machine pools are deployed by Argo CD or Flux, only what that tool deploys counts, plus the
    kustomization that bootstraps the tool. clusterctl templates never count.
    """
    sign: str = ""
    """A value that distinguishes the Applications that one ApplicationSet generates."""
    home: str = ""
    """The folder of the top-level Application or Kustomization from which this one is deployed, directly or indirectly.

    Each management cluster has its own top-level folder, so this value tells management clusters apart.
    """
    guess: str = ""
    """A grouping key that avoids false reports of two Applications applying the same object.

    Such a report needs equal keys. The key is set only if an ApplicationSet generates this Application and its folder
    or namespace could not be resolved.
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
        """Return an identifier of this Application, Flux object or folder that does not depend on the objects that it
        deploys.

        All plain folders share one identifier; their file names distinguish them.
        """
        return "folder" if self.label.startswith("folder ") else f"{self.label} {self.sign} {self.home}"

    @property
    def by_flux(self) -> Object | None:
        """Return the Flux Kustomization or HelmRelease that applies these objects, or None if Flux
        does not apply them.
        """
        return self.by if self.engine in (Engine.FLUX, Engine.HELM) else None

    @property
    def by_unseen_flux(self) -> bool:
        """Return whether Flux applies this folder through an object that is not defined in this repository.

        The order and the settings with which Flux applies it are then unknown.
        """
        return self.engine is Engine.FLUX and self.by is None

    @property
    def suspended(self) -> bool:
        """Return whether the Flux Kustomization or HelmRelease has `spec.suspend` set, as is usual when it is being
        replaced.
        """
        return self.by_flux is not None and self.by_flux.root.text("spec", "suspend") == "True"

    def key(self, item: Object) -> tuple[str, str, str, str]:
        """Return the object's (group, kind, namespace, name).

        An empty namespace becomes this Application's or Kustomization's default.
        """
        group, kind, namespace, name = item.key
        return group, kind, namespace or self.namespace, name


def _is_local(item: Object) -> bool:
    """Return whether the object is marked local-config, which kustomize omits from its output."""
    mark = item.annotation("config.kubernetes.io/local-config")
    return mark is not None and str(mark.value).lower() != "false"


@dataclass
class Elsewhere:
    """Manifests or values that Argo CD or Flux takes from a source that `verify` does not read, such as another
    repository.
    """

    by: Object
    what: str
    at: Node
    next: str = field(default="")
