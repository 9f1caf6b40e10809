"""The rules of verify: pure functions that take the parsed tree and yield findings.

Most rules loop over `tree.checked_objects`, which pairs each object with its applier: the Argo CD Application, Flux
object or folder that applies it. A rule about a change also takes the earlier tree (`before`) and its commit's name
(`since`).
"""
