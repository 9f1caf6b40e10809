"""Replay a random test scenario and print its full log: python -m tests.oracle "Scene(...)", or "Roll(...)"."""

import sys

from tests.oracle.judge import Judge, unfinished
from tests.oracle.scenes import Scene
from tests.oracle.test_rolls import Roll

played, run = eval(sys.argv[1], {"Scene": Scene, "Roll": Roll}).play()  # as a failing test has printed it
simulation = played.simulation if isinstance(played, Judge) else played
print(run.log, *unfinished(simulation, "control-plane", "workers"), sep="\n")
if isinstance(played, Judge):
    print(*played.acts, *played.offences, sep="\n")
