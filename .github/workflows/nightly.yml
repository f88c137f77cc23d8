# Runs all checks every night, including those that are too slow for the gate. A step that cannot run fails here, so
# those that need root have jobs of their own. A test in internal/testing/lint checks that no step is left out.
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
          - bash .ci/run all versions format test suites samples seeds lint tidy proto generated breaking deploy mutations
          - bash .ci/run all released race lifecycle examples browser libraries contract etcd
          - bash .ci/run all vuln platforms processors tools package balancers stubs deployed fuzz slow
          - bash .ci/run all liar
          - bash .ci/run sweeps
          - bash .ci/run longrace
          - sudo --preserve-env env "PATH=$PATH" bash .ci/run all systemd image secrets growth
          - sudo --preserve-env env "PATH=$PATH" bash .ci/run faults
          - bash .ci/run compat
    steps:
      - uses: actions/checkout@v4
        with:
          # The checks against earlier releases need the whole history.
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
      # The examples run in namespaces of their own, which Ubuntu denies to ordinary users by default.
      - run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: ${{ matrix.command }}
