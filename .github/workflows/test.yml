# Static checks, the fast tests, the simulated rollouts and the image build; .ci/run runs the cluster tests.
# Linted with actionlint and zizmor, but never run.
name: test
on:
  push: {branches: [main]}
  pull_request:
permissions: {}
concurrency: {group: "test-${{ github.ref }}", cancel-in-progress: true}
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions: {contents: read}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: {persist-credentials: false}
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
        with: {python-version: "3.14"}
      - run: scripts/check --static
      - run: scripts/test
        env: {CI: "false"} # with true, tests fail instead of skipping when the test cluster's programs are missing
      - run: scripts/test tests/compat
  rollouts:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    permissions: {contents: read}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: {persist-credentials: false}
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
        with: {python-version: "3.14"}
      - run: scripts/test --thorough tests/rollouts
        env: {CI: "false"}
  image:
    runs-on: ubuntu-24.04 # as the release, whose glibc is not that of the image
    timeout-minutes: 15
    permissions: {contents: read}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: {persist-credentials: false}
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
        with: {python-version: "3.14"}
      - run: sudo apt-get update -qq && sudo apt-get install -y -qq debian-archive-keyring
      - name: install micromamba
        run: |
          "$CONDA/bin/conda" create --yes --quiet --prefix "$RUNNER_TEMP/mamba" --override-channels --channel conda-forge micromamba
          sudo install "$RUNNER_TEMP/mamba/bin/micromamba" /usr/local/bin
      - run: scripts/image
