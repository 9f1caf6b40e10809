"""The input of the rules: what a command knows about the machine that a pool would create next.

Commands know different amounts: `verify` has the files in git, while a run has the live objects that it may read. Each
describes the machine as a `Successor`. It has a `ConfigObject` for each object that the command could read (that is
*at hand*), and the command's `Capabilities`, such as running talosctl.

A `YamlNode` here is a YAML value with its file and line, not a Kubernetes Node.
"""

import re
from collections.abc import Callable, Hashable, Mapping
from dataclasses import dataclass, field
from datetime import timedelta
from typing import TYPE_CHECKING, Any

from guards.core.gate.preconditions.images import Image, ImageProblem
from guards.core.model import Pool, Strategy
from guards.parameters import Scope
from guards.shared import yaml_reading
from guards.shared.located import SourceLocation, YamlNode
from guards.shared.versions import Version

if TYPE_CHECKING:
    from guards.talos.talosctl import Talosctl


NO_LOCATION = SourceLocation("", 0)  # of a value that was not read from a file
SERVER_KEYS = ("configPatches", "strategicPatches", "environmentRef")
"""The keys of a Sidero Server's spec that shape its machine. Others can hold the BMC password."""

VARIABLE_PATTERN = re.compile(r"\$\{\w[^}\n]*\}|\{\{")
"""Text that Flux or a template engine replaces, if one of them handles the object. Shell scripts have it too."""
_PLACEHOLDER = re.compile(rf"{VARIABLE_PATTERN.pattern}|ENC\[|<path:")
_SECRET_PLACEHOLDER = re.compile(r"ENC\[|<path:")
"""A value that SOPS or Argo CD's Vault plugin replaces.

Such a value always counts as a placeholder, because Argo CD can run a plugin that the Application does not name.
"""

BLANK_POOL = Pool(
    kind="",
    name="",
    uid="",
    scope=Scope.WORKERS,
    generation=0,
    replicas=1,
    strategy=Strategy("", None, None),
    paused_object_names=(),
    deleting=False,
    unfinished_reasons=(),
    unknown_state_reasons=(),
    min_ready_duration=timedelta(0),
    has_readiness_requirements=False,
)
"""A Pool with dummy values. To reuse a rule that takes a live Pool, copy the fields that it reads into this one."""


@dataclass(frozen=True, slots=True, repr=False)
class ConfigObject:
    """An object that shapes a new machine. Its spec can contain secrets."""

    kind: str
    name: str
    spec: YamlNode
    """What applies to one machine: a template's `spec.template.spec`, a control plane's bootstrap configuration, or the
    `spec` of any other object.
    """
    is_certain: bool = True
    """Whether the new machine is sure to get this object as it is written.

    False for a Server that the pool may not be given, and for a template that a ClusterClass may patch.
    """
    is_substituted: bool = True  # False if it is known to be applied with its variables as they are written
    is_init_config: bool = False  # `controlPlaneConfig.init`, which only the first machine of a new cluster gets

    def __str__(self) -> str:
        return f"{self.kind} {self.name}"

    @property
    def placeholder_pattern(self) -> re.Pattern[str]:
        """The pattern of the text in a file that something may replace before the object is applied."""
        return _PLACEHOLDER if self.is_substituted else _SECRET_PLACEHOLDER

    def has_unresolved_variable(self, text: str) -> bool:
        """Return whether the text has a variable that nothing will replace."""
        return not self.is_substituted and bool(VARIABLE_PATTERN.search(text))


@dataclass(frozen=True, slots=True, repr=False)
class Member:
    """A running machine of a Talos control plane."""

    talos_version: str  # empty if its Node reports none
    config: ConfigObject | None  # the TalosConfig with which it was installed, if that still exists


class InvalidPatchYaml(ValueError):
    """A patch cannot be parsed. The message completes "the patch ..." and quotes nothing of it."""

    def __init__(self, text: str, place: SourceLocation) -> None:
        super().__init__(text)
        self.place = place


def parse_patch_text(text: YamlNode) -> list[YamlNode]:
    """Return the YAML documents in a string. Raises InvalidPatchYaml."""
    try:
        return list(yaml_reading.parse_documents(text.value, text.place.path, text.place.line))
    except yaml_reading.InvalidYaml, yaml_reading.YamlLimitExceeded, RecursionError, ValueError:
        # The parser's error is dropped, because it can quote a secret in the patch.
        raise InvalidPatchYaml("is not YAML", text.place) from None


@dataclass(frozen=True, slots=True)
class Capabilities:
    """What a command can do beyond reading the objects. A rule that lacks a capability reports "not checked"."""

    parse_documents: Callable[[YamlNode], list[YamlNode]] = parse_patch_text
    """Parses a patch. Commands that read files supply one that keeps the lines."""
    get_talosctl: Callable[[], Talosctl] | None = None  # may raise TalosctlUnavailable
    look_up_image: Callable[[Image], ImageProblem | None] | None = None  # returns None if the image exists
    assumes_tested_provider: bool = True
    """Whether an unknown Talos bootstrap provider counts as the tested one. A run must not fail on that alone."""
    may_have_placeholders: bool = False  # or encrypted values, as files in git do
    has_live_objects: bool = False  # they have been applied, so that nothing replaces a placeholder any more
    cache: dict[Any, Any] = field(default_factory=dict)
    """A cache for slow results. It outlives a Successor, so a key must include all that the result depends on."""


@dataclass(frozen=True, repr=False)
class Successor:
    """A pool's next machine. None always means that the command does not have that input."""

    pool: ConfigObject
    is_control_plane: bool
    version: YamlNode  # of Kubernetes; its text is empty if the pool sets none
    bootstrap_kind: str = ""  # `TalosConfig`, `KubeadmConfig` or another kind; empty if it is unknown
    bootstrap: ConfigObject | None = None  # the bootstrap template, or for a control plane the object itself
    infrastructure_kind: str = ""  # known even if the machine template is not at hand
    infrastructure: ConfigObject | None = None  # the machine template, such as a MetalMachineTemplate
    server_class: ConfigObject | None = None  # from which Sidero takes the machine template's Servers
    candidate_servers: tuple[ConfigObject, ...] | None = None  # the Sidero Servers that the pool may be given
    assumed_server: ConfigObject | None = None  # the Server that it gets; `on_each_server` tries each candidate
    environments: Mapping[str, ConfigObject] = field(default_factory=dict)  # those of Sidero, by name
    cluster_network: YamlNode | None = None  # the Cluster's `spec.clusterNetwork`
    talos_provider_releases: frozenset[str] = frozenset()  # of the bootstrap provider, such as `0.6.12`; normally one
    provider_talos_version: Version | None = None  # the Talos that the bootstrap provider is built on
    kubeadm_provider_version: str = ""  # of the control-plane provider, such as `v1.12.3`; empty if it is unknown
    skipped_preflight_checks: tuple[str, ...] = ()  # those that Cluster API skips for a MachineDeployment
    is_rolling: bool = False  # whether the pool's machines are known to be replaced
    control_plane: Successor | None = None  # for a MachineDeployment, the next machine of its control plane
    before_change: Successor | None = None  # the same pool
    members: tuple[Member, ...] | None = None  # for a Talos control plane, the etcd members that it would join
    capabilities: Capabilities = field(default_factory=Capabilities)
    _results: dict[Hashable, Any] = field(default_factory=dict, init=False, compare=False)

    @property
    def uses_talos(self) -> bool:
        return self.bootstrap_kind == "TalosConfig"

    @property
    def talos_config(self) -> ConfigObject | None:
        """The TalosConfig, if the pool has one and it is at hand."""
        return self.bootstrap if self.uses_talos else None

    @property
    def earlier_talos_configs(self) -> list[ConfigObject]:
        """The configurations of the running control-plane machines, and the pool's own before a commit."""
        configs = [member.config for member in self.members or ()]
        if self.before_change:
            configs.append(self.before_change.talos_config)
        return [config for config in configs if config]

    @property
    def kubeadm_config(self) -> ConfigObject | None:
        """The KubeadmConfig, if the pool has one and it is at hand."""
        return self.bootstrap if self.bootstrap_kind == "KubeadmConfig" else None

    @property
    def environment_name(self) -> str:
        """The Sidero Environment that the machine boots first. Empty if that is unknown."""
        for source in (self.assumed_server, self.server_class):  # a Server overrides its ServerClass
            if source is None:
                continue
            if name := source.spec.text("environmentRef", "name"):
                return name
        if self.server_class or self.candidate_servers:
            return "default"  # Sidero's fallback if neither names an Environment
        return ""

    def cached[T](self, derive: Callable[[Successor], T]) -> T:
        """Return `derive(self)`, computed once for all rules."""
        if derive not in self._results:
            self._results[derive] = derive(self)
        result: T = self._results[derive]
        return result
