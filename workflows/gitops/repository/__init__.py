"""Read the files of an untrusted repository, from the working tree (`files`) or from a commit (`commits`, `git`).

`documents` parses and caches them. `settings` reads `.capi-rollout-verify.yaml`, and `config_files` `rollout.yaml`.
"""
