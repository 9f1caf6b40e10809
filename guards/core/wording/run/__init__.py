"""Turn a poll into status messages, log lines, events and notifications.

`notifications` defines a notification, and `active_run` decides which ones a poll gives rise to. `forecast` warns about
a run's size or deadline. To log something that does not affect the run, add a function to `remarks`.
"""
