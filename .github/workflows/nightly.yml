name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  nightly:
    name: ${{ matrix.suite }}
    runs-on: ubuntu-latest
    # GitHub stops a job after six hours, so each suite has its own job.
    timeout-minutes: 355
    strategy:
      fail-fast: false
      matrix:
        suite: [tests, deploy, wine, simulation, chaos, chaos-modes, endurance, upgrade, fuzz]
    steps:
      - uses: actions/checkout@v6
        with:
          # The deploy and upgrade suites build the previous release from the history.
          fetch-depth: 0
      - uses: ./.github/actions/setup
      - run: npm ci
      - if: matrix.suite == 'wine'
        run: sudo apt-get update && sudo apt-get install -y --no-install-recommends wine wine64 binutils-mingw-w64-x86-64
      # Network namespaces need root.
      - if: matrix.suite == 'deploy'
        run: sudo env "PATH=$PATH" NIGHTLY_SUITE=deploy npm run nightly
      - if: matrix.suite != 'deploy'
        run: npm run nightly
        env:
          NIGHTLY_SUITE: ${{ matrix.suite }}
      - uses: actions/upload-artifact@v6
        if: ${{ !cancelled() }}
        with:
          name: nightly-${{ matrix.suite }}
          path: |
            chaos/report.*
            chaos/tally.json
            coverage/
            sim/seeds.txt
            sim/tally.json
