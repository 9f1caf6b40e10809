"""Read a cluster's live state, and describe it for `status`, `plan`, `doctor` and the other commands."""
