# Runs the gate for every change. All checks are defined in .ci/run, so that they run the same way here
# and on a developer's machine. Steps that build the same things share a job, and a test in
# internal/testing/lint checks that no step is left out.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  check:
    name: ${{ matrix.name }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: tests
            command: bash .ci/run versions format test suites samples
          - name: lint
            command: bash .ci/run lint proto generated breaking deploy
          - name: race
            command: bash .ci/run race
          - name: simulator
            command: bash .ci/run mutations
          - name: clusters
            command: bash .ci/run lifecycle examples etcd
          - name: clients
            command: bash .ci/run browser libraries contract
    steps:
      - uses: actions/checkout@v4
        with:
          # The checks against the latest release need the whole history.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version: "1.26"
          check-latest: true
          cache-dependency-path: "**/go.sum"
      # The examples run in namespaces of their own, which Ubuntu denies to ordinary users by default.
      - run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: ${{ matrix.command }}
