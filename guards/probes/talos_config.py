"""Probe: a pool's Talos configuration passes the rules of `guards.judge`, with talosctl at hand.

Most errors in a Talos patch show only when a new machine starts, after the old one is gone. This probe has talosctl
generate and validate the configuration beforehand.
"""

from collections.abc import Iterator
from contextlib import ExitStack
from functools import cache

from guards.core.model import Pool
from guards.core.outcomes import PreconditionOutcome, Status
from guards.judge.successor import Capabilities, Successor
from guards.judge.talos.rendering import declared_talos_version, is_generated, resolve_talos_version, talosctl_version
from guards.kube.capi.templates import parse_machine_template
from guards.probes.context import ProbeContext
from guards.probes.successor_reader import read_successor, with_members
from guards.probes.successors import CONFIGURATION_RULES, evaluate_rules
from guards.shared.messages.cli_hints import INSTALL_HINT
from guards.shared.messages.remedies import safe_remedy
from guards.talos.talosctl import Talosctl, TalosctlUnavailable, talosctl_session


def check_talos_config(context: ProbeContext, pool: Pool) -> Iterator[PreconditionOutcome]:
    """Yield each fault in the configuration of the pool's next machine, and what could not be checked."""
    with ExitStack() as stack:

        @cache
        def open_talosctl() -> Talosctl:
            """Start a talosctl session on first use."""
            program = context.tools.talosctl()
            if program is None:
                raise TalosctlUnavailable("talosctl is not available; install it")
            return stack.enter_context(talosctl_session(program))

        capabilities = Capabilities(get_talosctl=open_talosctl, has_live_objects=True, cache=context.process_cache)
        successor = read_successor(context, pool, capabilities)
        if successor.uses_talos and successor.talos_config is None:
            template_ref = parse_machine_template(context.pool_object(pool)).bootstrap_ref
            text = f"{template_ref.kind} {template_ref.name}: it does not exist"
            fix = safe_remedy(f"create {template_ref.kind} {template_ref.name}, or correct the reference in git")
            yield PreconditionOutcome(
                "talos-config", Status.UNKNOWN, pool.reference, template_ref.name, text, remedies=(fix,)
            )

        yield from evaluate_rules(pool, with_members(context, pool, successor), CONFIGURATION_RULES)
        yield from _require_recent_talosctl(pool, successor)


def _require_recent_talosctl(pool: Pool, successor: Successor) -> Iterator[PreconditionOutcome]:
    """Hold a pool whose `talosVersion` talosctl does not know. It would validate the configuration of an older one."""
    config = successor.talos_config
    if config is None or not (is_generated(config) and declared_talos_version(successor)):
        return
    target, available = resolve_talos_version(successor, config), talosctl_version(successor)
    if target and available and available < target:
        needed = target.tag
        text = f"talosctl {available.tag} is too old to validate a configuration for Talos {needed}"
        fix = safe_remedy(
            f"in rollout.yaml set `preconditions: {{talosctl: {{tag: {needed}.0}}}}`, then {INSTALL_HINT}; "
            f"for `plan`, install talosctl {needed}"
        )
        yield PreconditionOutcome("talos-config", Status.UNKNOWN, pool.reference, pool.name, text, remedies=(fix,))
