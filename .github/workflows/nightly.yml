# Looks for new faults with new seeds, and runs the checks that are too slow for the gate. A step that cannot run fails
# here, so those that need root have jobs of their own. A test in internal/testing/lint checks that no step is left out
# or run twice.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        command:
          - bash .ci/run explore
          - bash .ci/run all lifecycle browser libraries contract etcd
          - bash .ci/run all tidy vuln platforms processors tools package balancers stubs deployed
          # These two are the longest, and have the same cases every time, so they take turns.
          - |
            if (($(date +%s) / 86400 % 2)); then
              bash .ci/run sweeps
            else
              bash .ci/run longrace
            fi
          - sudo --preserve-env env "PATH=$PATH" bash .ci/run all systemd image secrets growth
          - sudo --preserve-env env "PATH=$PATH" bash .ci/run faults
          - bash .ci/run compat
    steps:
      - uses: actions/checkout@v4
        with:
          # The checks against the latest release need the whole history.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          # The check for vulnerabilities fails on a patch release that has known ones.
          go-version: "1.26"
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - if: endsWith(matrix.command, 'compat') || contains(matrix.command, 'balancers')
        uses: mamba-org/setup-micromamba@v2
      # Some tests run in namespaces of their own, which Ubuntu denies to ordinary users by default.
      - run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: ${{ matrix.command }}
