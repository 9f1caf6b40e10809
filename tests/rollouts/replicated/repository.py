"""The cluster's git repository, and what a bad machine configuration does to a machine."""

from random import Random

from guards.simulator import faults
from guards.simulator.records import MachineRecord, Template
from guards.simulator.timing import NEVER
from tests.rollouts.replicated.cluster import SlowCluster
from tests.rollouts.replicated.scenario import BAD_SPECS, LONG_SOAK, NO_STORAGE
from tests.support.simulator import extra_faults


def flaw_of(template: Template) -> str:
    """Return the template's flaw. Empty if it is good."""
    return next((flaw for flaw in (*BAD_SPECS, NO_STORAGE) if template.config.endswith(flaw)), "")


class Repository:
    def __init__(self, cluster: SlowCluster) -> None:
        self._cluster = cluster
        self._commits: list[dict[str, str]] = []
        """For each commit that is not reverted, the configurations that it replaced, by pool."""

    def commit(self, *pools: str, bad: tuple[str, str] | None = None) -> None:
        """Commit a new configuration to the pools. `bad` names one of them and its flaw."""
        cluster = self._cluster
        self._commits.append({name: cluster.pool(name).template.config for name in pools})
        for name in pools:
            flaw = f"-{bad[1]}" if bad and bad[0] == name else ""
            cluster.change_pool_spec(name, config=f"{name}-{cluster.pool(name).generation + 1}{flaw}")

    def revert(self, pool: str) -> list[str]:
        """Revert the last commit to this pool's configuration, and return the pools that this changes.

        A pool that a later commit has changed again keeps its configuration.
        """
        index = next((i for i in reversed(range(len(self._commits))) if pool in self._commits[i]), None)
        if index is None:
            return []
        commit, reverted = self._commits.pop(index), []
        for name, config in commit.items():
            if later := next((each for each in self._commits[index:] if name in each), None):
                later[name] = config
            else:
                self._cluster.change_pool_spec(name, config=config)
                reverted.append(name)
        return reverted

    def restore(self, pool: str, template: Template) -> None:
        """Commit an earlier template of the pool again."""
        self._commits.append({pool: self._cluster.pool(pool).template.config})
        self._cluster.change_pool_spec(pool, config=template.config, version=template.version)


def stores(machine: MachineRecord) -> bool:
    return flaw_of(machine.template) != NO_STORAGE


def apply_spec(cluster: SlowCluster, machine: MachineRecord, changed) -> None:
    """Make a machine that was just created, or is being updated in place, behave as its spec demands.

    `changed` is called after a failure that alters no API object.
    """
    flaw, template, name = flaw_of(machine.template), machine.template, machine.name
    boots = machine.reboot_count + (machine.node is not None)
    usual = cluster.default_machine_timings(name)
    hangs = flaw == "never-ready" or (flaw == "no-node" and machine.node is not None)
    cluster.plan(name, boot=NEVER if flaw == "no-node" else usual.boot, ready=NEVER if hangs else usual.ready)
    cluster.broken_machine_names.add(name) if hangs else cluster.broken_machine_names.discard(name)

    def fail() -> None:
        if machine.deleted is None and machine.template == template:
            (extra_faults.pressure if flaw == "degraded" else faults.cut_power)(cluster, name)
            changed()

    if flaw in ("degraded", "dies-late"):
        delay = 1 if flaw == "degraded" else Random(f"{cluster.seed} {name}").uniform(60, LONG_SOAK - 70)
        cluster.schedule_when(
            lambda: machine.deleted or (machine.reboot_count >= boots and machine.is_serving),
            lambda: cluster.after(delay, fail),
        )
