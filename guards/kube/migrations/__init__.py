"""Convert stored data of earlier formats to today's: Leases, RolloutPermits and finished Workflows.

Each migration is a function from stored data to the data that this program would have stored. It runs before
validation, so that no model or rule knows an earlier format. `tests/compat/stored` has a recording of each format.

The keys and patterns here describe what is stored. Do not adapt them when a field is renamed or a message is reworded.
"""
