"""The rules of verify: pure functions that take the parsed tree and yield findings."""
