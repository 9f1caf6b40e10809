"""Probes: read-only evaluation of the preconditions that need data beyond a poll."""
