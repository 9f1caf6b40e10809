"""Constants for the Argo semaphore that limits how many clusters roll out at once (`maxConcurrentClusters`).

The WorkflowTemplate and the step pods both use them.
"""

QUEUE_TEMPLATE = "queue"
"""The name of the Argo template that acquires the `maxConcurrentClusters` semaphore, and of the step that calls it."""
QUEUE_TEMPLATES = (QUEUE_TEMPLATE, f"{QUEUE_TEMPLATE}-control-plane", f"{QUEUE_TEMPLATE}-workers")
"""The names of the Argo templates that acquire the `maxConcurrentClusters` semaphore.

There is one for the control plane and one for the workers. A third, for the whole run, was used only by earlier
releases.
"""
ENFORCED_OUTPUT = "enforced"
"""Name of the preflight output that is 1 in enforce mode and 0 in watch mode."""
SEMAPHORE_CONFIG_MAP = "capi-rollout-semaphore"
"""The name of the semaphore's ConfigMap in the runs' namespace."""
SEMAPHORE_KEY = "maxConcurrentClusters"
"""The key of that ConfigMap that holds the limit."""
