"""The hooks of the drill tests, as rollout.yaml lists them."""

from pathlib import Path

from tests.system.cluster.support.management import Object

FILE = Path(__file__).with_name("drill_hooks.py")


def hook(function: str, **more: object) -> Object:
    return {"name": function.replace("_", "-"), "python": f"{FILE}:{function}", "timeout": "90s", **more}


OPTED_IN = {"beforeMachine": [hook("announce", drill=True)], "afterMachine": [hook("confirm", drill=True)]}
