"""The part of the public Python API that submits, simulates and drills runs, and builds Hera objects."""
