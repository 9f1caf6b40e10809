"""The rules for the Talos configuration."""

from collections.abc import Iterator
from itertools import takewhile

from guards.judge.findings import Finding, Level, Rule
from guards.judge.successor import Successor
from guards.judge.talos import checks, readers
from guards.judge.talos.machine_type import wrong_machine_type
from guards.judge.talos.rendering import Rendering
from guards.judge.talos.reporting import SIDERO_TEMPLATE, Check, for_each_server
from guards.judge.talos.validation import validated

_BUILT_IN: tuple[Check, ...] = (
    checks.unusable_spec,
    checks.malformed_patch,
    wrong_machine_type,
    checks.json6902_on_several_documents,
    checks.conflicting_documents,
    checks.hostname_beside_auto,
    checks.kernel_arguments,
    checks.unwritable_file,
    checks.retired_installer,
    readers.too_new_for_the_provider,
    readers.too_new_for_the_installer,
)


def rejected_by_talosctl(successor: Successor, rendering: Rendering) -> Iterator[Finding]:
    """talosctl accepts the configuration. It is not asked about the patches of an object that another rule refuses.

    An object's fault may be waived, so it must not hide one in the patches that are applied before its own.
    """
    found = [each for check in _BUILT_IN for each in check(successor, rendering) if each.level is Level.ERROR]
    if not found:
        yield from (found := list(validated(successor, rendering)))
    faulty = [each.of for each in found]
    if not any(each is successor.talos for each in faulty):
        earlier = tuple(takewhile(lambda step: all(step.patch.of is not each for each in faulty), rendering.steps))
        if len(earlier) < len(rendering.steps):
            yield from rejected_by_talosctl(successor, rendering.up_to(len(earlier)))


def unseen_sidero_patches(successor: Successor) -> Iterator[Finding]:
    """Say which of the objects whose patches Sidero applies at boot are not at hand."""
    config, template = successor.talos, successor.infrastructure
    if config is None or successor.infrastructure_kind != SIDERO_TEMPLATE:
        return
    is_pinned = bool(template and template.spec.at("serverRef"))
    if template and not (is_pinned or template.spec.at("serverClassRef")):
        return
    unseen = ["ServerClass"] * (successor.server_class is None and not is_pinned)
    unseen += ["Servers"] * (successor.servers is None)
    if unseen:
        text = f"the Talos patches of Sidero's {' and '.join(unseen)}; a run reads them if preconditions.hosts is on"
        yield Finding(Level.NOT_CHECKED, config, config.spec, text, topic="Sidero's patches")


RULES = tuple(
    Rule(each, "talos-config", "talos-patch")
    for each in (
        *map(for_each_server, (*_BUILT_IN, rejected_by_talosctl)),
        checks.no_install_disk,
        unseen_sidero_patches,
    )
)
