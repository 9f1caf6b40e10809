"""A pool's Talos configuration as its next machine will get it, and the rules on it.

Start with `rendering`, which predicts the configuration, and `rules`, which lists the checks. A rendering is *exact* if
`merging` could follow every patch.

- The built-in checks are in `checks`, `patches`, `conflicts`, `installer`, `files` and `readers`.
- `validation` asks talosctl, and `placeholders` keeps it from rejecting values that are filled in later.
- `reporting` decides which object a finding blames.
- A new release of Talos or its bootstrap provider goes into `releases`.
"""
