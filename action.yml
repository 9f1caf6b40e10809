name: Verify Cluster API machines
description: Would a rollout without a spare machine work as it is written in this GitOps repository?
branding: {icon: server, color: blue}
inputs:
  path:
    description: Folder to verify, best the root of the repository. Replacements need kustomize or kubectl on PATH.
    default: "."
  since:
    description: >-
      Commit that the change is compared with; it has to be fetched. By default the branch a pull request goes to, the commit
      before a push to the default branch, or else the merge base with the default branch.
    default: >-
      ${{ github.base_ref && format('origin/{0}', github.base_ref)
      || github.ref_name == github.event.repository.default_branch && !github.event.created && !github.event.forced && github.event.before
      || '' }}
  exclude:
    description: What to leave out, a pattern a line.
    default: ""
  helm:
    description: Whether to render the charts of the tree; needs helm on PATH.
    default: "false"
  format:
    description: github for annotations, sarif for code scanning, table or json.
    default: github
  output:
    description: File for the result, instead of the log; for SARIF.
    default: ""
runs:
  using: composite
  steps:
    - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
      id: python
      with: {python-version: "3.14", update-environment: false} # the caller's job keeps its Python
    - name: install
      shell: bash
      # On a self-hosted runner this Python finds libpython only through LD_LIBRARY_PATH.
      run: |
        export LD_LIBRARY_PATH="${PYTHON%/bin/*}/lib${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}"
        "$PYTHON" -P -m pip install --quiet --upgrade --target "$TARGET" "$ACTION_PATH"
      env:
        PYTHON: ${{ steps.python.outputs.python-path }}
        TARGET: ${{ runner.temp }}/capi-rollout
        ACTION_PATH: ${{ github.action_path }}
    - name: verify
      shell: bash
      # Values come in by the environment alone: none of them is part of a command. -P keeps the repository's own folders
      # out of Python's path: a pull request may hold a folder `workflows`.
      run: |
        set -- "$VERIFY_PATH" --output "$VERIFY_FORMAT"
        [ -z "$VERIFY_SINCE" ] || set -- "$@" "--since=$VERIFY_SINCE"
        [ "$VERIFY_HELM" != true ] || set -- "$@" --helm
        while IFS= read -r pattern; do
          [ -z "$pattern" ] || set -- "$@" "--exclude=$pattern"
        done <<< "$VERIFY_EXCLUDE"
        if [ -n "$VERIFY_OUTPUT" ]; then exec > "$VERIFY_OUTPUT"; fi
        export LD_LIBRARY_PATH="${PYTHON%/bin/*}/lib${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}"
        "$PYTHON" -P -m workflows verify "$@"
      env:
        PYTHON: ${{ steps.python.outputs.python-path }}
        PYTHONPATH: ${{ runner.temp }}/capi-rollout
        VERIFY_PATH: ${{ inputs.path }}
        VERIFY_SINCE: ${{ inputs.since }}
        VERIFY_EXCLUDE: ${{ inputs.exclude }}
        VERIFY_HELM: ${{ inputs.helm }}
        VERIFY_FORMAT: ${{ inputs.format }}
        VERIFY_OUTPUT: ${{ inputs.output }}
