"""`Site`, the validated model of the config file `rollout.yaml`, and loading it. Its keys are in `keys.py`.

`load` reads the YAML, expands its shorthands, and validates it as a `SiteFile`, which is a Site with the extra key
`defaults`. It then attaches what only a file can tell, such as where each patch was written. A Python program can also
build or change a Site, so `as_site` accepts either a Site or a path.

Many keys can be set at three *levels*: at the top, for a cluster, or for a pool. Three methods return a cluster's run
parameters: `asked_parameters` has what the user wrote under `parameters`, `own_parameters` has the values derived for
this cluster, and `parameters_of` lays those over the top-level defaults.
"""

import json
import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import cache
from pathlib import Path
from typing import Protocol

from pydantic import Field, PrivateAttr, ValidationError, model_validator

from guards.shared.argo.hooks import Phase
from guards.shared.canary import parse_canary
from guards.shared.messages.text import short_repr
from workflows.site.added_hooks import as_hook, fields_with_added_hooks
from workflows.site.check_levels import collect_cluster_checks, require_valid_checks
from workflows.site.cluster_parameters import (
    cluster_canary_json,
    derive_cluster_parameters,
    derive_site_parameters,
    explicit_parameters,
)
from workflows.site.config_file import SiteError, format_errors, located_error, read_document
from workflows.site.hook_levels import hooks_parameter, merge_phase_hooks, require_valid_hooks
from workflows.site.keys import SiteKeys
from workflows.site.migrations import describe_migrations
from workflows.site.patches import PatchSource, PatchSources
from workflows.site.sections.check_mistakes import find_lost_negations
from workflows.site.sections.checks import EXPORT_CONTEXT
from workflows.site.sections.clusters import Cluster
from workflows.site.sections.forms import PATTERN_DESCRIPTIONS, require_unique
from workflows.site.sections.hooks import Hook, Hooks
from workflows.site.sections.pools import Defaults, Pool
from workflows.site.sections.run_values import CONFIGURABLE_PARAMETERS
from workflows.site.shorthand import expand_shorthands
from workflows.site.storage_levels import require_disjoint_storage, require_valid_volumes, storage_hooks
from workflows.site.unusable_keys import (
    require_supported_image_factory,
    validate_enforce_only_keys,
    validate_provider_keys,
)
from workflows.yamls.input_files import ReadFile, read_text
from workflows.yamls.mistakes import Mistake, format_validation_errors


class HeraTemplate(Protocol):
    """Any kind of Hera template. This module does not import Hera, which takes a second to load."""

    @property
    def name(self) -> str | None: ...

    @property
    def retry_strategy(self) -> object: ...


@dataclass(frozen=True)
class HookFiles:
    """The folder of the `python` hook files, and whether building the template may import them."""

    folder: Path = field(default=Path(), compare=False)
    importable: bool = True


@dataclass(frozen=True)
class _LoadedValues:
    """The values that a Site had when it was loaded, which show whether a program has changed it since.

    They are wrapped in this class so that comparing two Sites ignores them.
    """

    by_field: dict[str, object] | None = field(default=None, compare=False)
    path: Path | None = field(default=None, compare=False)


class Site(SiteKeys):
    """The validated configuration of one installation. Read it from rollout.yaml with `Site.load`, or build it from
    [sections](#sections-of-a-site).
    """

    _patch_sources: PatchSources = PrivateAttr(default_factory=PatchSources)
    _hook_files: HookFiles = PrivateAttr(default_factory=HookFiles)
    _export_error: str = PrivateAttr(default="")
    _migration_notes: tuple[str, ...] = PrivateAttr(default=())
    _as_loaded: _LoadedValues = PrivateAttr(default_factory=_LoadedValues)

    @model_validator(mode="after")
    def _check_consistency(self) -> Site:
        if not self.clusters:
            raise ValueError("clusters: empty, expected at least one")
        require_unique("clusters", [f"{cluster.namespace}/{cluster.name}" for cluster in self.clusters])
        require_unique("overlays", [cluster.overlay for cluster in self.clusters if cluster.overlay])
        require_unique("secrets", self.secrets)
        validate_enforce_only_keys(self)
        require_disjoint_storage(self)
        require_valid_checks(self)
        require_valid_volumes(self)
        require_valid_hooks(self)
        return self

    @model_validator(mode="after")
    def _require_backstop_for_ping(self) -> Site:
        if self.backstop_ping and not self.backstop_mode:
            raise ValueError("backstopPing: backstop is false, so nothing would ping; set backstop, or remove this key")
        return self

    @model_validator(mode="after")
    def _check_providers(self) -> Site:
        validate_provider_keys(self)
        require_supported_image_factory(self)
        return self

    @classmethod
    def load(cls, path: str | os.PathLike[str]) -> Site:
        """Read and validate a config file, usually `rollout.yaml`.

        Raises:
            SiteError: The file cannot be read, is not YAML, or is invalid. The message lists every mistake.
        """
        return load(path)

    def with_hooks(  # noqa: PLR0913 - one for each phase
        self,
        *,
        before_rollout: Sequence[Hook | Callable[..., object] | HeraTemplate] = (),
        before_machine: Sequence[Hook | Callable[..., object] | HeraTemplate] = (),
        after_machine: Sequence[Hook | Callable[..., object] | HeraTemplate] = (),
        after_rollout: Sequence[Hook | Callable[..., object] | HeraTemplate] = (),
        cluster: str | None = None,
        pool: str | None = None,
    ) -> Site:
        """Return a copy of the config with hooks added.

        Pass the copy to `export`, `hera_workflow_template` or `workflow_template`. Each hook is a `Hook`, a `@script`
        function or a Hera template; the last two give the hook their own name. Added hooks run after those already set
        at the same level (top level, cluster or pool).

        CLI commands read only `rollout.yaml`. After your program has exported these hooks, `capi-rollout export`
        refuses to remove them.

        Args:
            cluster: `NAME` or `NAMESPACE/NAME`. Default: all enforced clusters.
            pool: `control-plane`, or the name of a pool that the cluster lists. Default: all pools.

        Raises:
            SiteError: The cluster or pool is unknown or not enforced, or a name is invalid or already defined.
        """
        by_phase = {
            Phase.BEFORE_ROLLOUT: before_rollout,
            Phase.BEFORE_MACHINE: before_machine,
            Phase.AFTER_MACHINE: after_machine,
            Phase.AFTER_ROLLOUT: after_rollout,
        }
        try:
            for entries in by_phase.values():
                if not isinstance(entries, list | tuple):
                    raise ValueError(f"seen {short_repr(entries)}, expected a list of hooks")
            if not isinstance(pool, str | None):
                raise ValueError(f"pool is {short_repr(pool)}, expected a name")

            hook_lists = {phase.value: tuple(map(as_hook, entries)) for phase, entries in by_phase.items()}
            hooks = Hooks.model_validate(hook_lists)
            site = self.model_copy(update=fields_with_added_hooks(self, hooks, cluster, pool))
            validate_enforce_only_keys(site)
            require_valid_hooks(site)
        except ValidationError as error:
            raise SiteError(f"with_hooks: {_format_validation_error(error)}") from error
        except ValueError as error:
            raise SiteError(f"with_hooks: {error}") from error
        return site

    def hooks_in(self, phase: Phase) -> tuple[Hook, ...]:
        """Return the hooks of all levels for one phase, each once, in the order in which they run.

        The storage steps follow every hook without `afterStorage`: they record the latest state, and discard nothing
        that such a hook may bring back.
        """
        hooks = (*merge_phase_hooks(self, phase), *storage_hooks(self, phase))
        # The sort is stable, so it only moves the `afterStorage` hooks to the end.
        return tuple(sorted(hooks, key=lambda hook: hook.after_storage))

    @property
    def hook_accounts(self) -> tuple[str, ...]:
        """The distinct ServiceAccount names that hooks set in `serviceAccountName`."""
        accounts = []
        for phase in Phase:
            for hook in self.hooks_in(phase):
                if hook.service_account_name:
                    accounts.append(hook.service_account_name)
        return tuple(dict.fromkeys(accounts))

    @property
    def has_hooks(self) -> bool:
        return any(hooks_parameter(self, cluster) for cluster in self.enforced)

    @property
    def migration_notes(self) -> tuple[str, ...]:
        """Notes on the keys of the config file that no longer have an effect."""
        return self._migration_notes

    @property
    def hook_files(self) -> HookFiles:
        return self._hook_files

    def without_imports(self) -> Site:
        """Return a copy of this config that does not import the code of `python` hooks or of `customize`.

        A WorkflowTemplate built from the copy has placeholders for those hooks. It is only for comparison, so it is
        built even if the config file cannot be exported.
        """
        site = self.model_copy()
        site._export_error = ""
        site._hook_files = replace(self._hook_files, importable=False)
        return site

    def patch_sources(self, cluster: Cluster, pool: Pool) -> list[PatchSource]:
        """Return a pool's patches as written in the config file. Empty for a Site that was built in Python."""
        return self._patch_sources.by_pool.get((cluster.namespace, cluster.name, pool.name), [])

    def asked_parameters(self, cluster: Cluster) -> dict[str, str]:
        """Return the `parameters` that the config file sets for this cluster.

        If remediation is enabled at the top level but the cluster's provider does not support it, `maxRemediations` is
        set to 0.
        """
        return explicit_parameters(self, cluster)

    def own_parameters(self, cluster: Cluster) -> dict[str, str]:
        """Return the run parameters that are specific to this cluster.

        `enforce` is set per cluster even if the config file sets it at the top level. As a global default it would also
        apply to clusters that are not in the config file, which have no gate.
        """
        return derive_cluster_parameters(self, cluster)

    @property
    def has_checks(self) -> bool:
        """Whether a health check applies to any enforced cluster."""
        return any(collect_cluster_checks(self, cluster) for cluster in self.enforced)

    @property
    def soaks(self) -> bool:
        """Whether a soak time applies to any enforced cluster."""
        for cluster in self.enforced:
            settings_by_pool = parse_canary(cluster_canary_json(self, cluster))
            if any(settings.soak for settings in settings_by_pool.values()):
                return True
        return False

    @property
    def suspends(self) -> bool:
        """Whether this config can ever cause a run's Workflow to be suspended.

        A run is suspended while it waits for an approval or a maintenance window. With `maxConcurrentClusters`, it is
        also suspended during other long waits, so that another cluster can roll out meanwhile.
        """
        for cluster in self.enforced:
            windows = self.windows if cluster.windows is None else cluster.windows
            if windows or self.max_concurrent_clusters:
                return True
            settings_by_pool = parse_canary(cluster_canary_json(self, cluster))
            for settings in settings_by_pool.values():
                if settings.after_first_machine or settings.before_workers:
                    return True
        return False

    def parameters_of(self, namespace: str, name: str) -> dict[str, str]:
        """Return the run parameters that the export gives a cluster. An unlisted cluster gets the top-level ones."""
        defaults = derive_site_parameters(self)
        for cluster in self.clusters_in(namespace):
            if cluster.name == name:
                return defaults | self.own_parameters(cluster)
        return defaults

    @property
    def windows_of_runs(self) -> dict[str, str]:
        """The `windows` run parameter of the config file's top-level maintenance windows. Empty if it has none."""
        return {name: value for name, value in derive_site_parameters(self).items() if name == "windows"}


def _format_validation_error(error: ValidationError) -> str:
    messages = []
    for detail in error.errors():
        path = ".".join(map(str, detail["loc"]))
        message = detail["msg"].replace("Value error, ", "")
        messages.append(f"{path}: {message}" if path else message)
    return "; ".join(messages)


class SiteFile(Site):
    """rollout.yaml: the config file of capi-rollout."""

    defaults: Defaults = Field(default=Defaults(), exclude=True)
    """Default values for every pool of every cluster."""


@cache
def schema() -> str:
    """Return the JSON schema of the config file."""
    draft = {"$schema": "https://json-schema.org/draft/2020-12/schema"}
    return json.dumps(draft | SiteFile.model_json_schema(), indent=2) + "\n"


def load(path: str | os.PathLike[str], *, for_export: bool = False, read_file: ReadFile = read_text) -> Site:
    """Read and validate a config file; see `Site.load`. `for_export` also rejects a check that can never pass."""
    path = Path(path)
    if "\n" in str(path):
        raise SiteError("seen text with line breaks, expected the path of a config file")

    errors: list[Mistake] = []
    patch_sources = PatchSources()
    root = expand_shorthands(read_document(path, read_file), path.parent, errors, patch_sources, read_file)
    context = EXPORT_CONTEXT if for_export else None
    config = root.to_python()
    try:
        site = SiteFile.model_validate(config, context=context)
    except ValidationError as error:
        parent_keys = dict.fromkeys(CONFIGURABLE_PARAMETERS, "parameters")
        errors += format_validation_errors(root, SiteFile, error, PATTERN_DESCRIPTIONS, parent_keys)

    negation_errors = list(find_lost_negations(root))
    if errors or (for_export and negation_errors):
        mistakes = negation_errors + errors
        raise located_error(format_errors(path, mistakes), *(mistake.place for mistake in mistakes))

    # YAML drops an unquoted leading `!`, which inverts a check. That blocks only the export, so that commands such as
    # `status` keep working.
    if negation_errors:
        site._export_error = format_errors(path, negation_errors)

    loaded_values = dict(site)
    loaded_values["parameters"] = dict(site.parameters)  # a copy, because a program can change this dict in place
    site._as_loaded = _LoadedValues(loaded_values, path.absolute())
    site._patch_sources = patch_sources
    site._migration_notes = tuple(describe_migrations(config))
    site._hook_files = HookFiles(path.absolute().parent)
    return site


def as_site(site: Site | str | os.PathLike[str]) -> Site:
    """Return the Site, loading it if it is given as a path. Raises SiteError."""
    if not isinstance(site, Site | str | os.PathLike):
        cause = f"site is {short_repr(site)}, expected a Site or the path of a config file"
        if type(site).__name__ == "WorkflowTemplate":  # by name, because Hera takes a second to import
            cause += ". Next: to export a changed template, name a function under `customize` in the config file"
        raise SiteError(cause)
    return site if isinstance(site, Site) else load(site)


def is_changed_by_program(site: Site) -> bool:
    """Return whether a program has built or changed the config, so that no config file describes it."""
    return dict(site) != site._as_loaded.by_field


def config_file_of(site: Site) -> Path | None:
    """Return the file that describes this config, or None if a program has built or changed it."""
    return None if is_changed_by_program(site) else site._as_loaded.path


def loaded_file_of(site: Site) -> Path | None:
    """Return the file from which this config was loaded, even if a program has changed it since."""
    return site._as_loaded.path


def as_exportable_site(site: Site | str | os.PathLike[str]) -> Site:
    """Return the Site like `as_site`, but raise SiteError if YAML has dropped the leading `!` of a check."""
    site = as_site(site)
    if site._export_error:
        raise SiteError(site._export_error)
    return site
