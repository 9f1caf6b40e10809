# The settings of Zensical, in the format of mkdocs.yml. Paths are those of the repository.
site_name: CAPI Rollout Orchestrator
docs_dir: pages
use_directory_urls: false  # docs/install.md becomes docs/install.html
extra_css: [manual.css]
extra_javascript: [manual.js]

theme:
  font: false  # system fonts: the site loads nothing from other hosts
  features: [navigation.sections, navigation.footer, content.code.copy, search.highlight]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default, toggle: {icon: lucide/moon, name: Dark mode}}
    - {media: "(prefers-color-scheme: dark)", scheme: slate, toggle: {icon: lucide/sun, name: Light mode}}

markdown_extensions:  # only what a forge renders too
  - attr_list  # for the anchors that dialect.py adds
  - tables
  - sane_lists
  - toc: {permalink: true, toc_depth: 3}
  - pymdownx.highlight
  - pymdownx.superfences

nav:
  - Start:
      - Overview: README.md
      - docs/how-it-works.md
      - docs/install.md
      - docs/your-first-upgrade.md
      - docs/limits.md
  - Special cases:
      - docs/installation-options.md
      - docs/a-pending-rollout.md
      - docs/hosts.md
      - Migrating: docs/migrating.md
      - docs/watch-mode.md
  - Set up:
      - docs/safeguards.md
      - docs/storage.md
      - docs/checks.md
      - docs/workloads.md
      - docs/scheduling.md
      - docs/unattended.md
      - docs/alerts.md
      - docs/gitops.md
      - docs/pull-requests.md
      - docs/renovate.md
      - docs/providers.md
  - Extend:
      - docs/hooks.md
      - docs/python.md
      - docs/testing.md
      - docs/examples.md
  - Operate:
      - docs/runbook.md
      - docs/other-changes.md
      - docs/with-kubectl-only.md
      - docs/upgrade-and-uninstall.md
  - Reference:
      - docs/cli.md
      - docs/configuration.md
      - docs/rules.md
      - docs/python-reference.md
      - docs/compatibility.md
  - Project:
      - CHANGELOG.md
      - SECURITY.md
      - CONTRIBUTING.md
      - Design: docs/design/README.md
