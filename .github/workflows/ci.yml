name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  run:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include: # the default steps of .ci/run and those of rest, as its step workflow checks
          - { name: source, steps: tidy platforms vet lint workflow api vet-peers }
          - { name: race detector, steps: race }
          - { name: library, steps: format golden test sync-delay newest-go 32bit windows fuzz bench }
          - { name: real processes, steps: verify examples data upgrade }
          - { name: adapters, steps: adapters nats kafka behaviour-sample installs }
          - { name: models, steps: model }
          - { name: govulncheck, steps: vulnerabilities }
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the releases are commits of the history
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - run: .ci/run ${{ matrix.steps }}

  test:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: oldest Go, go: "1.25", os: ubuntu-latest } # the examples need 1.26
          - { name: newest Go, go: stable, os: ubuntu-latest }
          - { name: Windows, go: "1.26", os: windows-latest }
          - { name: macOS, go: "1.26", os: macos-latest }
    runs-on: ${{ matrix.os }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version: ${{ matrix.go }}
          check-latest: true
      - run: go test ./...

  search:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    strategy:
      fail-fast: false
      matrix:
        step: [behaviour, platforms-all, mutants, seeds, long, ageing, peers]
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the comparison needs the last release
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
      - run: .ci/run ${{ matrix.step }}
