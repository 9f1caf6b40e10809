"""Replay a random test scenario and print its log: python -m tests.rollouts.oracle "Scene(...)", or "Roll(...)"."""

import sys

from tests.rollouts.oracle.judge import Judge, unfinished
from tests.rollouts.oracle.scenes import Scene
from tests.rollouts.oracle.test_rolls import Roll

played, run = eval(sys.argv[1], {"Scene": Scene, "Roll": Roll}).play()  # as a failing test has printed it
simulation = played.simulation if isinstance(played, Judge) else played
print(run.log, *unfinished(simulation, "control-plane", "workers"), sep="\n")
if isinstance(played, Judge):
    print(*played.acts, *played.offences, sep="\n")
