"""The second check of each new permit, independent of the gate. Start at `check`."""
