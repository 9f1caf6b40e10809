"""Explain what the gate has decided, and find the ways out. Nothing here can cause a permit.

- `reports/`: what the gate is doing, and warnings that hold nothing.
- `remedies/`: what an operator can do about a rollout that does not move, and which run would help.
- `diagnoses/`: why one machine, permit or host is stuck.
"""
