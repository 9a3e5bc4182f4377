# Pushing a tag such as v0.1.0 runs CI, packs the package and attaches it to a draft GitHub release.
# Publishing to npm is a manual step: npm publish raftmq-VERSION.tgz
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
    timeout-minutes: 20
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: "24"
      - name: Check that the tag matches package.json
        run: test "$GITHUB_REF_NAME" = "v$(node -p 'require("./package.json").version')"
      - run: npm ci
      - run: npm pack
      - name: Install the tarball into an empty project
        working-directory: ${{ runner.temp }}
        run: |
          npm init --yes
          npm install "$GITHUB_WORKSPACE"/raftmq-*.tgz
          npx --no -- raftmq --help
      - name: Create the draft release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          sha256sum raftmq-*.tgz > SHA256SUMS
          gh release create "$GITHUB_REF_NAME" raftmq-*.tgz SHA256SUMS --draft --verify-tag --notes-file CHANGELOG.md
