"""Probe: a pool's Talos configuration passes the rules of `guards.judge`, with talosctl at hand.

Most errors in a Talos patch show only when a new machine starts, after the old one is gone. This probe has talosctl
generate and validate the configuration beforehand.
"""

from collections.abc import Iterator
from contextlib import ExitStack
from functools import cache

from guards.core.model import Pool
from guards.core.outcomes import Outcome, Status
from guards.judge.successor import Means
from guards.kube.capi.templates import machine_template
from guards.probes.context import Context
from guards.probes.successors import OF_THE_CONFIGURATION, outcomes, successor_of
from guards.shared.remedies import safe
from guards.talos.talosctl import Talosctl, Unavailable, session


def talos_config(context: Context, pool: Pool) -> Iterator[Outcome]:
    """Yield each fault in the configuration of the pool's next machine, and what could not be checked."""
    with ExitStack() as stack:

        @cache
        def open_talosctl() -> Talosctl:
            """Start a talosctl session on first use."""
            program = context.tools.talosctl()
            if program is None:
                raise Unavailable("talosctl is not available; install it")
            return stack.enter_context(session(program))

        successor = successor_of(context, pool, Means(talosctl=open_talosctl, live=True, kept=context.kept))
        if successor.uses_talos and successor.talos is None:
            template_ref = machine_template(context.object_of(pool)).bootstrap
            text = f"{template_ref.kind} {template_ref.name}: it does not exist"
            fix = safe(f"create {template_ref.kind} {template_ref.name}, or correct the reference in git")
            yield Outcome(
                rule="talos-config",
                status=Status.UNKNOWN,
                pool=pool.reference,
                name=template_ref.name,
                text=text,
                remedies=(fix,),
            )

        yield from outcomes(pool, successor, OF_THE_CONFIGURATION)
