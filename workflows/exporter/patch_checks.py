"""The validation of the pools and their Talos patches that `export` does before writing.

It is not part of `Site.load`, because `status`, `brake` and the other commands must work even with invalid patches.

`check_patches` first checks how the patches are written: their size, unquoted values and byte order marks. It then
describes each pool's next machine (`build_successor`), and lets the rules of `guards.judge` check its configuration.
All checks add to one collection of findings, so that the user sees the errors together.

A pool is *exported* if its cluster has an `overlay`. The argument `only` limits the checks to the pool of that name.
"""

import json
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from typing import NamedTuple

from guards.judge.findings import RuleFinding, RuleLevel, format_for_offline, summarize_unchecked_briefly
from guards.judge.rules import judge
from guards.judge.successor import Capabilities
from guards.judge.talos.rules import rejected_by_talosctl
from guards.shared.files import MIB
from guards.shared.located import SourceLocation
from guards.shared.yaml_reading import InvalidYaml
from guards.talos import talosctl
from workflows.exporter.successors import build_successor
from workflows.site import Cluster, Pool, Site, SiteError
from workflows.site.patches import KEEP_BOM_KEY, PatchSource, find_altered_scalars
from workflows.yamls.input_files import BOM, InputLimitExceeded, parse

_MAX_NAMED_POOLS = 3

_MAX_POOL_BYTES = MIB  # the limit of the Secret that stores a machine's configuration
_MAX_ANNOTATION_BYTES = 256 * 1024  # client-side apply copies the whole object into an annotation

ExportedPatchReader = Callable[[Cluster, Pool], Sequence[str] | None]
"""A function that returns a pool's patches from the existing overlay, or None if the pool is not there."""


@dataclass(slots=True)
class _PatchFindings:
    """Errors and warnings. Each message maps to the names of the affected pools, because pools can share a patch."""

    errors: dict[str, list[str]] = field(default_factory=dict)
    warnings: dict[str, list[str]] = field(default_factory=dict)
    not_checked: list[RuleFinding] = field(default_factory=list)

    def add(self, pool: Pool, place: SourceLocation, text: str, *, error: bool = True) -> None:
        message = f"{place.path}:{place.line}: {text}" if place.path else text
        messages = self.errors if error else self.warnings
        messages.setdefault(message, []).append(pool.name)


@dataclass(frozen=True, slots=True)
class _PoolPatches:
    """An exported pool, and its Talos patches with the file and line of each."""

    cluster: Cluster
    pool: Pool
    sources: list[PatchSource]


class BadPatches(SiteError):
    """A pool's versions or Talos patches would break a machine, or replace one unintentionally. Nothing was written."""

    def __init__(self, problems: Sequence[str]) -> None:
        self.problems = problems
        noun = "error" if len(problems) == 1 else "errors"
        heading = f"Exported pools: {len(problems)} {noun}. Nothing was written."
        super().__init__("\n  ".join([heading, *problems]) + "\nNext: edit them, then capi-rollout export --diff")


class PatchReport(NamedTuple):
    """What `export` tells the user about patches that have no error."""

    warnings: list[str]
    validation_message: str  # whether talosctl has validated the patches; empty if there are none
    skipped_check_messages: list[str]


def check_patches(site: Site, read_exported: ExportedPatchReader, only: str | None = None) -> PatchReport:
    """Validate the Talos patches of the exported pools, and raise BadPatches if any has an error."""
    pools = list(_exported_pools(site, only))
    findings = _check_writing(pools, read_exported)
    validation_message = _apply_rules(site, pools, findings)

    if findings.errors:
        raise BadPatches(_format_messages(findings.errors))
    return PatchReport(
        warnings=[f"warning: {line}" for line in _format_messages(findings.warnings)],
        validation_message=validation_message if any(patches.sources for patches in pools) else "",
        skipped_check_messages=summarize_unchecked_briefly(findings.not_checked),
    )


def require_well_written_patches(site: Site, read_exported: ExportedPatchReader) -> None:
    """Raise BadPatches for the errors that do not show in an exported pool, such as an unquoted value."""
    findings = _check_writing(list(_exported_pools(site, only=None)), read_exported)
    if findings.errors:
        raise BadPatches(_format_messages(findings.errors))


def _check_writing(pools: Sequence[_PoolPatches], read_exported: ExportedPatchReader) -> _PatchFindings:
    findings = _PatchFindings()
    for patches in pools:
        if patches.sources:
            _check_size(patches, findings)
            _check_unquoted_values(patches, findings)
            _check_boms(patches, read_exported, findings)
    return findings


def _format_messages(messages: dict[str, list[str]]) -> list[str]:
    """Return each message followed by the first names of its pools, as in `MESSAGE [a, b, c and 2 more]`."""
    lines = []
    for message, pools in messages.items():
        names = ", ".join(pools[:_MAX_NAMED_POOLS])
        if len(pools) > _MAX_NAMED_POOLS:
            names += f" and {len(pools) - _MAX_NAMED_POOLS} more"
        lines.append(f"{message} [{names}]")
    return lines


def _exported_pools(site: Site, only: str | None) -> Iterator[_PoolPatches]:
    for cluster in site.clusters:
        if not cluster.overlay:
            continue
        for pool in (cluster.control_plane, *cluster.workers):
            if pool and (only is None or only == pool.name):
                yield _PoolPatches(cluster, pool, list(_locate_patches(site, cluster, pool)))


def _locate_patches(site: Site, cluster: Cluster, pool: Pool) -> Iterator[PatchSource]:
    """Yield a pool's patches with their locations. A patch that a Python program has set is named by its index."""
    file_sources = site.patch_sources(cluster, pool)
    if tuple(source.text for source in file_sources) == pool.strategic_patches:
        yield from file_sources
        return

    # A Python program has built or changed the pool, so some patches may have no place in the config file.
    by_text = {source.text: source for source in file_sources}
    for number, text in enumerate(pool.strategic_patches):
        if text in by_text:
            yield by_text[text]
        else:
            yield _parse_program_patch(text, name=f"{pool.name}.strategicPatches[{number}]")


def _parse_program_patch(text: str, name: str) -> PatchSource:
    """Parse a patch that has no file. In messages, `name` takes the place of the path."""
    try:
        documents = tuple(parse(text, name))
    except (InvalidYaml, InputLimitExceeded) as error:
        raise BadPatches([f"{name}:{error.place.line}: the patch cannot be read: {error}"]) from error
    return PatchSource(text, SourceLocation(name, line=1), documents)


def _check_size(patches: _PoolPatches, findings: _PatchFindings) -> None:
    """Report patches that are too large together. The message points at the largest one."""
    pool = patches.pool
    largest = max(patches.sources, key=lambda source: len(source.text))
    size = sum(len(text.encode()) for text in pool.strategic_patches)
    if size > _MAX_POOL_BYTES:
        text = (
            f"the pool's patches are too large: {size:,} bytes, and a machine configuration must fit a Secret of 1 MiB."
            " Load large manifests with cluster.extraManifests"
        )
        findings.add(pool, largest.place, text)
    elif len(json.dumps(pool.strategic_patches)) > _MAX_ANNOTATION_BYTES:
        text = "the pool's patches exceed 256 KiB, too large for client-side apply: use server-side apply"
        findings.add(pool, largest.place, text, error=False)


def _check_unquoted_values(patches: _PoolPatches, findings: _PatchFindings) -> None:
    """Report unquoted values that would change when the patch is serialized, such as `off` to `false`."""
    for source in patches.sources:
        if not source.serialized:
            continue  # its text reaches Talos unchanged
        for value in find_altered_scalars(source.documents[0]):
            text = (
                f"{value.dotted_path}: unquoted {value.original_text} would reach Talos as {value.serialized_text}. "
                f"To keep a pool as earlier releases exported it, write {value.serialized_text}. "
                f'To pass the text, write "{value.original_text}"; that replaces the machines of an existing pool'
            )
            findings.add(patches.pool, value.place, text)


def _check_boms(patches: _PoolPatches, read_exported: ExportedPatchReader, findings: _PatchFindings) -> None:
    """Report Talos patch files that start with a byte order mark, which `export` strips.

    Earlier releases kept the mark, so stripping it can change a pool's spec and replace its machines.
    """
    keep_advice = f"add `{KEEP_BOM_KEY}: true` beside `file`"
    for source in patches.sources:
        if not source.dropped_bom:
            continue

        exported_patches = read_exported(patches.cluster, patches.pool)
        if exported_patches is None:
            text = (
                "the file's byte order mark is not exported. If an earlier release exported this file with it, "
                f"{keep_advice}, or the pool's machines are replaced"
            )
            findings.add(patches.pool, source.place, text, error=False)
        elif BOM + source.text in exported_patches:
            text = (
                "the file was exported with its byte order mark, and dropping it replaces the pool's machines. "
                f"To keep them, {keep_advice}. To replace them, save the file without the mark"
            )
            findings.add(patches.pool, source.place, text)


def _apply_rules(site: Site, pools: Sequence[_PoolPatches], findings: _PatchFindings) -> str:
    """Add what the rules of `guards.judge` find in each pool to `findings`.

    Return the message that says whether talosctl has validated the patches. It is empty if talosctl has a finding
    of its own, because the message would then contradict that finding.
    """
    with ExitStack() as stack:
        try:
            session = stack.enter_context(talosctl.talosctl_session())
            validation_message = f"Talos patches validated with talosctl {session.version}" if pools else ""
            capabilities = Capabilities(get_talosctl=lambda: session, may_have_placeholders=True)
        except talosctl.TalosctlUnavailable as reason:
            capabilities = Capabilities(may_have_placeholders=True)
            validation_message = (
                f"Talos patches are not validated: {reason}. The built-in checks miss unknown nested keys and "
                "invalid values (docs/configuration.md)"
            )

        for patches in pools:
            has_talosctl_finding = _judge_pool(site, patches, capabilities, findings)
            if has_talosctl_finding:
                validation_message = ""
    return validation_message


def _judge_pool(site: Site, patches: _PoolPatches, capabilities: Capabilities, findings: _PatchFindings) -> bool:
    """Add what the rules find in one pool to `findings`. Return whether talosctl itself has reported something."""
    waivers = site.waivers_of(patches.cluster)
    next_machine = build_successor(site, patches.cluster, patches.pool, patches.sources, capabilities)
    has_talosctl_finding = False
    for rule, finding in judge(next_machine):
        level, text = format_for_offline(rule, finding, waivers)
        if rule.name == rejected_by_talosctl.__name__:
            if capabilities.get_talosctl is None:
                continue  # a missing talosctl is reported once, and not for each pool
            has_talosctl_finding = True

        if level is RuleLevel.NOT_CHECKED:
            findings.not_checked.append(finding)
        else:
            findings.add(patches.pool, finding.yaml_node.place, text, error=level is RuleLevel.ERROR)
    return has_talosctl_finding
