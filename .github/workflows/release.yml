# Release a tag vX.Y.Z: a signed multi-architecture image, a wheel on PyPI that knows it, SBOM, provenance, notes from
# CHANGELOG.md, and the manual. Linted, but never run on GitHub. CONTRIBUTING.md says which steps the tests rehearse.
name: release
on:
  push: {tags: ["v*"]}
permissions: {}
concurrency: {group: release, cancel-in-progress: false}
jobs:
  earlier: # "Re-run all jobs" must not build a published version again
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions: {contents: read}
    outputs: {wheel: "${{ steps.find.outputs.wheel }}"}
    steps:
      - name: find the wheel of an earlier attempt
        id: find
        run: |
          wheel=$(gh api --paginate "repos/$GITHUB_REPOSITORY/releases" \
            --jq '.[] | select(.tag_name == env.GITHUB_REF_NAME) | .assets[].name | select(endswith(".whl"))')
          echo "wheel=$wheel" >> "$GITHUB_OUTPUT"
        env: {GH_TOKEN: "${{ github.token }}"}
  release:
    needs: earlier
    if: needs.earlier.outputs.wheel == ''
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    outputs: {pypi: "${{ steps.pypi.outcome }}"}
    permissions:
      contents: write # the release
      packages: write # the image
      id-token: write # to sign, and to publish on PyPI, as this workflow
      attestations: write # provenance and SBOM
    env:
      IMAGE: ghcr.io/${{ github.repository_owner }}/guards
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: {persist-credentials: false}
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
        with: {python-version: "3.14"}
      - name: check the version and extract the release notes
        run: scripts/notes "${GITHUB_REF_NAME#v}" > "$RUNNER_TEMP/notes.md"
      - name: check that the manual builds
        run: scripts/site
      - uses: sigstore/cosign-installer@881c63bd87e38389154debd8331404ce7ca8a3ab # v4.1.4
      - name: install micromamba
        run: |
          "$CONDA/bin/conda" create --yes --quiet --prefix "$RUNNER_TEMP/mamba" --override-channels --channel conda-forge micromamba
          sudo install "$RUNNER_TEMP/mamba/bin/micromamba" /usr/local/bin
      - name: image, wheel and sdist
        id: image
        run: |
          sudo apt-get update -qq
          sudo apt-get install -y -qq skopeo debian-archive-keyring
          skopeo login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
          # cosign ignores skopeo's login wherever Docker has a config file, as it has on GitHub's runners.
          cosign login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
          pushed=$(scripts/release build "$GITHUB_REF_NAME" "${IMAGE,,}")
          echo "name=${IMAGE,,}" >> "$GITHUB_OUTPUT"
          echo "digest=${pushed##*@}" >> "$GITHUB_OUTPUT"
        env: {TOKEN: "${{ github.token }}"}
      - uses: anchore/sbom-action@dfcb83b97731532d72be422cbc51ee64adb6fd56 # v0.24.4
        with:
          image: ${{ steps.image.outputs.name }}@${{ steps.image.outputs.digest }}
          registry-username: ${{ github.actor }}
          registry-password: ${{ github.token }}
          format: spdx-json
          output-file: dist/image.spdx.json
          upload-artifact: false
          upload-release-assets: false
      - name: signature
        run: cosign sign --yes "$NAME@$DIGEST"
        env:
          NAME: ${{ steps.image.outputs.name }}
          DIGEST: ${{ steps.image.outputs.digest }}
      - name: provenance of wheel and sdist
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with: {subject-path: "dist/capi_rollout-*"}
      - name: provenance of the image
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-name: ${{ steps.image.outputs.name }}
          subject-digest: ${{ steps.image.outputs.digest }}
      - name: SBOM of the image
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-name: ${{ steps.image.outputs.name }}
          subject-digest: ${{ steps.image.outputs.digest }}
          sbom-path: dist/image.spdx.json
      - name: PyPI
        id: pypi
        run: scripts/release publish --trusted-publishing always --check-url https://pypi.org/simple/
      - name: release
        run: gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --title "$GITHUB_REF_NAME" --notes-file "$RUNNER_TEMP/notes.md"
        env: {GH_TOKEN: "${{ github.token }}"}
  manual: # builds its own artifact, because one from an earlier attempt expires after a day
    needs: [earlier, release]
    if: ${{ !cancelled() && (needs.earlier.outputs.wheel != '' || needs.release.outputs.pypi == 'success') }}
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    environment: github-pages
    permissions:
      contents: read # the pages
      pages: write # the site
      id-token: write # to prove that this workflow built it
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: {persist-credentials: false}
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
        with: {python-version: "3.14"}
      - run: scripts/site
        env:
          SITE_URL: https://${{ github.repository_owner }}.github.io/${{ github.event.repository.name }}/
      # The artifacts of earlier attempts remain, and deploy-pages refuses two of the same name.
      - uses: actions/upload-pages-artifact@184611a949513b20f61dfa428290541c8711cfdf # v5.0.1
        with: {path: build/site, name: "manual-${{ github.run_attempt }}"}
      - uses: actions/deploy-pages@368f82528645a54fb793d4d04e342629a3f51346 # v5.0.1
        with: {artifact_name: "manual-${{ github.run_attempt }}"}
