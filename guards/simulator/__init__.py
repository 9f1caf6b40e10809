"""An in-memory management cluster for rehearsals and tests, with simulated controllers and simulated time.

`Simulation` implements the interfaces in `guards.kube.ports`, and `SimulatedTalos` the one in `guards.talos.ports`.
The simulator serves API objects as JSON and shares no field paths with the parsers, so that it exposes a wrong path.

Read its three layers in this order: `state` holds the objects as `records`, `world` adds the `controllers` that change
them, and `simulation` adds the API, for which `wire` renders the records as JSON. `faults` and `etcd_faults` break a
cluster at once, and `rehearsals` composes the named scenarios from them.

`admission` is a copy of the gate's policy. Change both, and add a row to `tests/support/admission/table.py`.
"""

from guards.simulator.simulation import Simulation
from guards.simulator.talos import SimulatedTalos
from guards.simulator.timing import LAB, METAL, MachineTimings, Timings

__all__ = ["LAB", "METAL", "MachineTimings", "SimulatedTalos", "Simulation", "Timings"]
