"""Decisions between runs: whether anybody has asked for a run, and what the backstop starts or announces.

Read `guards.core.request_record` first, then `admission`, `continuation` and `notices`.
"""
