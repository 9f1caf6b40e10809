"""Try a run's checks and hooks before any machine is removed: the steps of a drill, and the verdict on the trials."""
