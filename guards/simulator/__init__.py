"""An in-memory management cluster for rehearsals and tests, with simulated controllers and simulated time.

`Simulation` implements the interfaces in `guards.kube.ports`, and `SimulatedTalos` the one in `guards.talos.ports`.
The simulator serves API objects as JSON and shares no field paths with the parsers, so that it exposes a wrong path.

It has three layers. `ClusterState` holds the objects as *records*, `World` adds the controllers that change them, and
`Simulation` adds the API. The `wire` modules render records as JSON. A controller calls `touch` to publish a change of
a record, and `schedule_reconcile` to wake a pool's controller.
"""

from guards.simulator.simulation import Simulation
from guards.simulator.talos import SimulatedTalos
from guards.simulator.timing import LAB, METAL, MachineTimings, Timings

__all__ = ["LAB", "METAL", "MachineTimings", "SimulatedTalos", "Simulation", "Timings"]
