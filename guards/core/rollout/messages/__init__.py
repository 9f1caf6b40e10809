"""Turn a poll into log lines, events and notifications."""
