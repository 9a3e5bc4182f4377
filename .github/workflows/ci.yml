name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    name: Tests on Node.js ${{ matrix.node }}
    runs-on: ubuntu-latest
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        # The first entry is the minimum version in package.json.
        node: ["20.19.0", "22", "24", "26"]
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with:
          node-version: ${{ matrix.node }}
          cache: npm
      - run: npm ci
      - run: npm test
      - run: npm run test:integration

  platforms:
    name: First steps on ${{ matrix.os }}
    runs-on: ${{ matrix.os }}
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest, ubuntu-24.04-arm]
    defaults:
      run:
        working-directory: 我的 项目/raftmq
    steps:
      - uses: actions/checkout@v6
        with:
          path: 我的 项目/raftmq
      - uses: actions/setup-node@v6
        with:
          node-version: "22"
      - run: npm test
      - run: node scripts/test.mjs --project=first-steps

  pipeline:
    name: ${{ matrix.steps }}
    runs-on: ubuntu-latest
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        # test/scripts.test.ts checks that each step of `.ci/run --list` is here once.
        steps:
          - check test first-steps workflows docs
          - integration timing
          - console
          - interop deploy
          - chaos failover
          - fuzz fuzz-cost abuse
          - sim-core sim-scopes sim-node sim-cluster sim-mirror sim-deletion mutants
    steps:
      - uses: actions/checkout@v6
      - uses: ./.github/actions/setup
      - run: .ci/run ${{ matrix.steps }}

  docs:
    name: Documentation site
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with:
          node-version: "24"
          cache: npm
      - run: npm run docs
      - uses: actions/upload-artifact@v6
        with:
          name: docs
          path: docs/.vitepress/dist/
          include-hidden-files: true

  coverage:
    name: Coverage
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with:
          node-version: "24"
          cache: npm
      - run: npm ci
      - run: npm run test:coverage
      - uses: actions/upload-artifact@v6
        if: ${{ !cancelled() }}
        with:
          name: coverage
          path: coverage/
