"""Operator overrides of the admission gate: `gate open`, `gate close` and `gate skip`."""
