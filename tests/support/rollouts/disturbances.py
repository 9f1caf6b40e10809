"""Seeded faults and commits during a simulated rollout."""

from dataclasses import asdict
from random import Random

from guards.shared.naming import DELETE_MACHINE
from guards.simulator import faults
from tests.support.rollouts.harness import Cluster
from tests.support.simulator import extra_faults


def disturb(cluster: Cluster, random: Random) -> None:
    """Apply one random spec change, annotation or temporary fault to the simulated cluster."""
    machine = random.choice([m for m in cluster.machines() if m.is_serving])
    pool, duration = machine.pool, random.uniform(5, 200)
    what = random.choice(("not-ready", "power", "commit", "revert", "scale", "annotate", "workload", "api", "pause"))
    print(f"{cluster.now():%T} disturbance: {what} {machine.name} for {duration:.0f}s")
    match what:
        case "not-ready" | "power":
            (faults.cut_power if what == "power" else faults.not_ready)(cluster, machine.name)
            cluster.after(duration, lambda: machine.deleted or extra_faults.recover(cluster, machine.name))
            cluster.after(duration, cluster.schedule_reconcile, pool)
        case "commit":
            cluster.commit(pool.name)
        case "revert":
            cluster.change_pool_spec(pool.name, **asdict(cluster.machines(pool)[0].template))
        case "scale":
            cluster.scale(pool.name, random.choice((3, 5) if pool.name == "cp" else (1, 2, 5)))
        case "annotate":
            faults.annotate_machine(cluster, machine.name, DELETE_MACHINE)
        case "workload":
            faults.cut_workload_api(cluster)
            cluster.after(duration, faults.restore_workload_api, cluster)
        case "api":
            faults.cut_management_api(cluster, duration)
        case "pause":
            faults.pause(cluster, pool.kind, pool.name)
            cluster.after(duration, faults.resume, cluster, pool.kind, pool.name)
