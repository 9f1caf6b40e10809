"""Decide what to announce, and when. The causes and remedies are the findings of the rules.

- What a notification is: `message`.
- Which ones a poll of a run gives rise to: `active_run`, and `stop_pages` for a stop.
- What is announced between runs: `backstop/`.
"""
