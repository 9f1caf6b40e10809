"""The notice that says when the certificates of a held control plane expire.

The kubeadm provider renews a machine's certificates by replacing the machine, which is called a rotation. The gate
holds a rotation like any other rollout, so the certificates can expire unless a run permits it in time.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.advice.reports.certificates import find_held_rotation, rotation_finding
from guards.core.rollout.tracking.attention import endangers_certificates
from guards.core.verdict import Finding, Level
from workflows.live.next_run import with_acknowledge_flag
from workflows.live.situation import Situation


def certificate_notices(situation: Situation) -> Iterator[Finding]:
    """Yield a notice if the gate holds a rotation. Its level rises as the expiry comes closer."""
    rotation = find_held_rotation(situation.poll_with_run_scope)
    if rotation is None:
        return

    poll = with_acknowledge_flag(situation, situation.poll_with_run_scope)
    run = situation.active_run
    is_not_progressing = run is None or run.is_suspended_in_argo or bool(run.queued_since)
    if rotation.is_late:
        level = Level.ERROR
    elif endangers_certificates(poll, rotation) or (rotation.is_due and is_not_progressing):
        level = Level.WARNING
    elif run and not rotation.is_due:
        return  # in an ordinary upgrade, the run replaces the machines months before that date
    else:
        level = Level.INFO

    impact = "" if level is Level.INFO else "With expired certificates, a machine's API server and etcd member fail."
    finding = rotation_finding(poll, rotation, active=bool(run))
    yield replace(finding, level=level, impact=impact)
