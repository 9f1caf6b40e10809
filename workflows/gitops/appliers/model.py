"""The Applier model: an Argo CD Application, Flux object or plain folder, with the objects that it applies."""

from dataclasses import dataclass
from enum import StrEnum
from functools import cached_property
from itertools import chain

from guards.judge.successor import VARIABLE_PATTERN
from guards.shared.located import YamlNode
from workflows.gitops.findings import VerifyFinding
from workflows.gitops.kustomize.build import Build
from workflows.gitops.objects import Object, ObjectKey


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

    display_name: str  # the name that messages use, such as "Application homelab" or "folder clusters"
    gitops_engine: Engine
    builds: list[Build]  # the rendered output of each of its sources
    manifest: Object | None = None
    """The Application, Kustomization or HelmRelease object itself. None for a folder that no such object refers to."""
    is_plain_folder: bool = False
    """True for files that nothing refers to and no kustomization lists. They are not known to be applied together."""
    default_namespace: str = ""  # for objects that specify none
    destination_cluster_id: str = ""
    """Equal values mean the same cluster, but different values do not prove different clusters."""
    controller_cluster_id: str = ""  # the cluster that contains this Argo CD or Flux object and runs its controller
    is_deployed: bool = True
    """Whether `verify` treats these manifests as deployed, rather than as unused files.

    If Argo CD or Flux deploys the machine pools, this is true only for what that tool applies and for the kustomization
    that bootstraps the tool. It is always false for clusterctl templates.
    """
    generated_app_id: str = ""
    """Tells apart the Applications of one ApplicationSet, usually by their names. Empty for any other applier."""
    root_folder: str = ""
    """The folder of the top-level Application or Kustomization from which this one is deployed, directly or indirectly.

    Each management cluster has its own top-level folder, so this value tells management clusters apart.
    """
    guessed_app_id: str = ""
    """An ID that marks an Application whose folder or namespace was guessed from a partly resolved ApplicationSet.
    Empty for all others.

    Two Applications with different IDs are never reported for applying the same object, because the guess may be wrong.
    """
    external_source_description: str = ""
    """The first of its sources or options that was not read, such as a remote chart. Empty if there is none."""

    @cached_property
    def objects(self) -> list[Object]:
        all_objects = chain.from_iterable(build.objects for build in self.builds)
        return [resource for resource in all_objects if not _is_local_config(resource)]

    @property
    def ksops_generators(self) -> list[Object]:
        """Return the configurations of KSOPS, the kustomize plugin that decrypts SOPS files."""
        return list(chain.from_iterable(build.ksops_generators for build in self.builds))

    @property
    def findings(self) -> list[VerifyFinding]:
        return list(chain.from_iterable(build.findings for build in self.builds))

    @cached_property
    def file_paths(self) -> set[str]:
        return set(chain.from_iterable(build.file_paths for build in self.builds))

    @property
    def kustomize_folders(self) -> set[str]:
        return set(chain.from_iterable(build.kustomize_folders for build in self.builds))

    @property
    def folder(self) -> str:
        return self.builds[0].folder if self.builds else "."

    @cached_property
    def identity(self) -> str:
        """Return an identifier of this Argo CD Application, Flux object or plain folder.

        It stays the same when the deployed objects change. All plain folders share one identifier, because file names
        already tell their objects apart.
        """
        if self.is_plain_folder:
            return "folder"
        return f"{self.display_name} {self.generated_app_id} {self.root_folder}"

    @property
    def flux_manifest(self) -> Object | None:
        return self.manifest if self.gitops_engine in (Engine.FLUX, Engine.HELM) else None

    @property
    def has_external_flux(self) -> bool:
        """Return whether Flux applies this folder through an object that is not defined in this repository.

        The order and the settings with which Flux applies it are then unknown.
        """
        return self.gitops_engine is Engine.FLUX and self.manifest is None

    @property
    def is_suspended(self) -> bool:
        """Return whether the Flux object has `spec.suspend` set, as is usual while it is being replaced."""
        return self.flux_manifest is not None and self.flux_manifest.root.text("spec", "suspend") == "True"

    def may_substitute_variables(self, resource: Object) -> bool:
        """Return whether a variable that is left in one of the objects may still be replaced before it is applied.

        A person, a parent applier or an Argo CD plugin may do that, and so may Flux with values that are not in git.
        """
        if self.manifest is None:  # nothing shows how it is applied
            return True
        if self._has_variables_in_inputs:
            return True
        return any(build.is_rendered_by_plugin or resource.key in build.unresolved_object_keys for build in self.builds)

    @cached_property
    def _has_variables_in_inputs(self) -> bool:
        """Whether this applier's own manifest or values contain a variable, which its parent may replace."""
        inputs = [self.manifest]
        for build in self.builds:
            inputs += [source for _, source in build.value_sources]
        return any(VARIABLE_PATTERN.search(str(resource.plain_data)) for resource in inputs if resource)

    def object_key(self, resource: Object) -> ObjectKey:
        """Return the object's key, with this applier's default in place of an empty namespace."""
        group, kind, namespace, name = resource.key
        return group, kind, namespace or self.default_namespace, name


def _is_local_config(resource: Object) -> bool:
    """Return whether the object is marked local-config, which kustomize omits from its output."""
    annotation = resource.annotation_node("config.kubernetes.io/local-config")
    return annotation is not None and str(annotation.value).lower() != "false"


@dataclass
class ExternalSource:
    """Manifests or values from a source that `verify` does not read, such as another repository."""

    referrer: Object  # the Argo CD or Flux object that refers to the source
    description: str  # the source as messages name it, such as "chart cilium"
    node: YamlNode
    next_command: str = ""  # a command with which the user can inspect the source
    is_chart: bool = False
    is_helm_values: bool = False  # whether the source holds Helm values instead of manifests
