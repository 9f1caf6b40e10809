"""Evaluate health checks by querying clusters and Prometheus.

`guards.core.gate.replacements.checks` decides whether the results block a machine's removal.
"""
