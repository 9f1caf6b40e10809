"""The conditions that refuse, fail or suspend a run."""
