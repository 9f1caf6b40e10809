"""The pools whose scale-downs need a permit."""

import pytest

from tests.support.site import only_line
from tests.workflows.site.test_canary import written
from workflows.site import load
from workflows.site.strict import held_pools


@pytest.mark.parametrize(
    ("phase", "is_held"), [("beforeMachine", True), ("afterMachine", True), ("afterRollout", False)]
)
def test_machine_hook_alone_holds_the_scale_down_of_every_pool(tmp_path, phase, is_held):
    hooks = f"hooks: {{{phase}: [{{name: notify, container: {{image: busybox, command: ['true']}}}}]}}"
    site = load(written(tmp_path, site=f"{only_line()}\n{hooks}"))
    assert ("any" in held_pools(site, site.enforced[0])) is is_held
