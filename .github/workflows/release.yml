# Pushing a tag such as v0.1.0 runs CI, builds the artifacts and the image, and attaches them to a draft GitHub release.
# Publishing is a manual step: see "Releasing" in CONTRIBUTING.md.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  package:
    needs: ci
    runs-on: ubuntu-latest
    timeout-minutes: 30
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: "26"
      - name: Check that the tag matches package.json
        run: test "$GITHUB_REF_NAME" = "v$(node -p 'require("./package.json").version')"
      - name: Write the notes of this version
        run: >-
          node scripts/release-notes.mjs "${GITHUB_REF_NAME#v}"
          "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME" >"$RUNNER_TEMP/notes.md"
      - run: npm ci
      - uses: actions/download-artifact@v8
        with:
          pattern: results-*
          path: .ci/results
          merge-multiple: true
      - run: npm run package -- --release
      - name: Install the tarballs into an empty project
        working-directory: ${{ runner.temp }}
        run: |
          npm init --yes
          npm install "$GITHUB_WORKSPACE"/release/raftmq-{,client-,nestjs-}"${GITHUB_REF_NAME#v}".tgz
          npx --no -- raftmq --help
          node --eval 'require("@raftmq/client"); require("@raftmq/nestjs")'
      - name: Build and save the image
        # Naming the shell turns on pipefail, without which a failed "docker save" would leave a truncated archive.
        shell: bash
        run: |
          version=${GITHUB_REF_NAME#v}
          docker build --file deploy/Dockerfile --tag "raftmq:$version" .
          docker run --rm "raftmq:$version" --version | grep --fixed-strings "$version"
          cd release
          docker save "raftmq:$version" | gzip >"raftmq-image-$version-amd64.tar.gz"
          sha256sum "raftmq-image-$version-amd64.tar.gz" >>SHA256SUMS
      - name: Create the draft release
        working-directory: release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          sha256sum --check SHA256SUMS
          helm lint raftmq-chart-*.tgz
          gh release create "$GITHUB_REF_NAME" raftmq-* SHA256SUMS --draft --verify-tag --notes-file "$RUNNER_TEMP/notes.md"
