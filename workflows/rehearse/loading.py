"""Load the user's cluster for the `rehearse` command, save its snapshot, and prepare its simulated upgrades."""

from pathlib import Path

from guards.exits import Exit
from guards.simulator.state import SIMULATED_PROVIDERS
from workflows.rehearse import snapshots
from workflows.rehearse.blueprint import Blueprint
from workflows.rehearse.own import Settings, commit_play
from workflows.rehearse.play import PreparedRun
from workflows.rehearse.source import ClusterSource
from workflows.terminal.console import print_message
from workflows.terminal.problem import CommandError

MANY_MACHINES = 100
"""Above this size a rehearsal is slow, because each poll of each replacement reads every machine."""


def prepare_upgrades(
    source: ClusterSource,
    settings_per_mode: list[Settings],
    *,
    faults: list[str],
    only: str | None,
    save: Path | None,
) -> list[PreparedRun]:
    """Load the user's cluster, save it if asked to, and set up its upgrade in each mode."""
    blueprint = _load_blueprint(source)
    if save is not None:
        _save_snapshot(blueprint, save)
    flags = source.command_line_flags
    return [commit_play(blueprint, faults, only, settings, flags) for settings in settings_per_mode]


def _load_blueprint(source: ClusterSource) -> Blueprint:
    """Return the description of the cluster. Refuse an unsupported provider, and warn of a large cluster."""
    blueprint = source.load_blueprint()
    provider = blueprint.control_plane_provider
    if provider not in (None, *SIMULATED_PROVIDERS):
        raise CommandError(
            Exit.REFUSED,
            f"{blueprint.cluster} has controlPlaneProvider {provider}; only {', '.join(SIMULATED_PROVIDERS)} can be "
            f"simulated. Next: capi-rollout plan --cluster {blueprint.namespace}/{blueprint.cluster}",
        )

    machines = sum(pool.replicas for pool in blueprint.pools)
    if machines > MANY_MACHINES:
        print_message(
            f"With {machines} machines, each simulated replacement takes seconds. For a quick answer, pass --only POOL "
            "with a small pool, or lower the replicas in a snapshot from --save FILE."
        )

    return blueprint


def _save_snapshot(blueprint: Blueprint, path: Path) -> None:
    try:
        snapshots.save(blueprint, path)
    except snapshots.BadSnapshot as error:
        raise CommandError(Exit.REFUSED, f"{error}. Next: pass another file to --save") from error
    except OSError as error:
        raise CommandError(Exit.REFUSED, f"{path}: cannot be written ({error.strerror})") from error
    next_command = f"capi-rollout rehearse --snapshot {path}"
    print_message(f"saved {blueprint.cluster} to {path}, without secrets. Next: {next_command}")
