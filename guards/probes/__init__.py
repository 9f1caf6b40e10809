"""Probes: read-only precondition checks that need more than the Cluster API objects, such as hosts or images.

A probe is a function that takes a `ProbeContext` and one pool, and yields an outcome for each precondition that does
not pass. FAILED and UNKNOWN withhold permits, and SKIPPED is only reported. An *evaluation* is one call of every
enabled probe for its pools. Start with `prober`, which decides when to evaluate.
"""
