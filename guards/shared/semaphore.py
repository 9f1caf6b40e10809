"""Names that the WorkflowTemplate and the steps share for the queue of `maxConcurrentClusters`."""

QUEUE = "queue"
"""The template that holds a slot of the semaphore, and the step that calls it."""
QUEUES = (QUEUE, f"{QUEUE}-control-plane", f"{QUEUE}-workers")
"""The templates that hold a slot: one for the whole run in earlier releases, now one for each scope."""
ENFORCED = "enforced"
"""Name of the preflight output that is 1 in enforce mode and 0 in watch mode."""
SEMAPHORE, LIMIT = "capi-rollout-semaphore", "maxConcurrentClusters"
"""Name of the semaphore's ConfigMap in the runs' namespace, and the key that holds the limit."""
