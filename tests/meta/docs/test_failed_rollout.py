"""docs/a-failed-rollout.md shows what the product prints.

Update the page: UPDATE_GOLDEN=1 scripts/test --thorough tests/meta/docs/test_failed_rollout.py. Then check that its
prose still fits.
"""

import os
import re
from pathlib import Path

import pytest

from tests.meta.docs.failed_rollout import POOL, Homelab

PAGE = Path(__file__).parents[3] / "docs/a-failed-rollout.md"
OUTPUT = re.compile(r"```text\n(.*?)```", re.DOTALL)
MINUTE = 60


@pytest.mark.thorough
def test_page_shows_every_notification_and_the_output_of_each_command() -> None:
    page, homelab = PAGE.read_text(encoding="utf-8"), Homelab()
    first, second = re.findall(r"```sh\n(.*)\n```", page)

    homelab.git.commit(POOL, bad=(POOL, "never-ready"))
    homelab.cluster.advance(5)
    for command in ("status", "explain"):
        homelab.cluster.after(45 * MINUTE, homelab.type, f"capi-rollout {command} --cluster homelab")
    assert homelab.submit(first).exit == 4
    assert [name for each in homelab.history.departures for name in each.machines] == ["workers-1"]

    homelab.cluster.advance(5 * MINUTE)
    homelab.git.commit(POOL)
    homelab.cluster.advance(MINUTE)
    homelab.type("capi-rollout explain --cluster homelab")
    assert second in homelab.shown[-1]
    assert homelab.submit(second).exit == 0
    homelab.type("capi-rollout report --cluster homelab", paragraphs=2)

    printed = [f"{each}\n" for each in homelab.shown]
    if os.environ.get("UPDATE_GOLDEN") == "1":
        blocks = iter(printed)
        page = OUTPUT.sub(lambda _: f"```text\n{next(blocks)}```", page)
        PAGE.write_text(page, encoding="utf-8")
    assert OUTPUT.findall(page) == printed
