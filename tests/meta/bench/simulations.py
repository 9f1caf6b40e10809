"""Benchmark `simulate` as a user's test calls it."""

from collections.abc import Iterator
from pathlib import Path

from tests.meta.bench.table import Row, Sizes, computed
from workflows import Hook, Site, Storage, simulate


def simulations(sizes: Sizes) -> Iterator[Row]:
    plain = Site.load(Path(__file__).parents[3] / "tests/support/defaults/rollout.yaml")
    hooked = plain.with_hooks(after_machine=[Hook(name="smoke-test", container={"image": "smoke-test:1"})])
    with_rook = hooked.model_copy(update={"storage": (Storage(kind="rook", disks="wiped"),)})
    simulate(plain, changed=[])  # warm up the imports
    for label, site in (("simulate, six machines", plain), ("  with a hook and Rook", with_rook)):
        taken = computed(lambda site=site: simulate(site, pools={"homelab-workers": 3}), sizes.times)
        yield Row(label, f"{taken:.2f} s", "2 s")
