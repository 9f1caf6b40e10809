"""A pool's Talos configuration as its next machine will get it (rendering.py), and the rules on it (rules.py)."""
