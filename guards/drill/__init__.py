"""Find out before the first machine goes: the steps of a drill, and the verdict on the trials of a drill or a run."""
