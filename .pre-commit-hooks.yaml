- id: capi-rollout-verify
  name: verify Cluster API machines
  description: Would a rollout without a spare machine work as it is written here? The branch counts as one change.
  # -P: a folder `workflows` of the repository that is verified is not this program.
  entry: python -P -m workflows verify .
  # No language_version: pre-commit takes only one, and fails where that Python is missing.
  language: python
  # All files of the tree belong together: a file that is gone breaks one that was not touched.
  pass_filenames: false
  # No pattern of names sees a file that is gone, nor all that a secretGenerator reads.
  always_run: true
  require_serial: true
  # Otherwise pre-commit prints only "Passed", and hides the warnings and what was not checked.
  verbose: true
