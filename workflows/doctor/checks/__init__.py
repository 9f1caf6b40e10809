"""The `doctor` checks, which turn collected facts into result rows. They are independent and make no requests."""
