"""Probes: read-only precondition checks that need more than the Cluster API objects, such as hosts or images."""
