"""Benchmark simulated rollouts: their CPU time, and the API request rate while a machine is stuck."""

from collections.abc import Iterator

from tests.meta.bench.table import Row, Sizes, computed
from tests.support.simulator.storms import busiest, lists_in_a_storm
from workflows.rehearse.play import rehearse_scenario


def rehearsals(sizes: Sizes) -> Iterator[Row]:
    rehearse_scenario("converged")  # warm up the imports
    watching = {"enforce": "false"}  # the benchmarks of the gate are separate
    taken = computed(lambda: rehearse_scenario(sizes.roll, overrides=watching), sizes.times)
    yield Row("rehearsal of a rollout of 13 machines", f"{taken:.2f} s", "0.2 s")
    stuck = rehearse_scenario(sizes.stuck, overrides=watching)
    asked = stuck.requests / stuck.simulated_seconds * 60
    yield Row("requests while a machine is stuck for an hour", f"{asked:.1f} a minute", "15 a minute")
    _, lists = lists_in_a_storm(sizes.stuck)
    still = [at for at in lists if at > lists[-1] - 25 * 60]
    yield Row("  lists, while every object changes every second", f"{busiest(still) / 10:.1f} a minute", "15 a minute")
