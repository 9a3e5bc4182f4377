name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  campaigns:
    name: ${{ matrix.campaign }}
    runs-on: ubuntu-latest
    # GitHub stops a job after six hours, so each campaign has its own job.
    timeout-minutes: 355
    strategy:
      fail-fast: false
      matrix:
        campaign:
          [
            long-tests,
            long-simulation,
            long-chaos,
            chaos-modes,
            long-threads,
            endurance,
            upgrade,
            long-abuse,
            verdicts,
            wine,
          ]
    steps:
      - uses: actions/checkout@v7
        with:
          # The upgrade builds the previous release from the history.
          fetch-depth: 0
      - uses: ./.github/actions/setup
      - run: sudo --preserve-env env "PATH=$PATH" .ci/run ${{ matrix.campaign }}
      - uses: actions/upload-artifact@v7
        if: ${{ !cancelled() }}
        with:
          name: nightly-${{ matrix.campaign }}
          path: |
            chaos/report.*
            coverage/
            sim/seeds.txt
