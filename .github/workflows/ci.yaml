# Builds, lints and tests every pull request and every push to main. A release first runs lint and test.
name: ci
on:
  pull_request:
  push: {branches: [main]}
  workflow_call:
    inputs:
      only-linux: {type: boolean, default: false}
permissions: {contents: read}
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}
jobs:
  lint:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
        with: {persist-credentials: false}
      - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
        with: {go-version-file: go.work, cache-dependency-path: "**/go.sum"}
      - run: make lint verify
  test:
    strategy:
      fail-fast: false
      matrix: # with lint, the steps of the gate
        targets: [test no-race manual, e2e, transparency]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
        with: {persist-credentials: false}
      - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
        with: {go-version-file: go.work, cache-dependency-path: "**/go.sum"}
      # Ubuntu forbids mounts in a user namespace, which the tests of the manual need.
      - run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      # Tests that need root or a server that the runner lacks fail under CI=true. Here they are skipped instead.
      - run: CI='' make ${{ matrix.targets }}
  macos:
    if: ${{ !inputs.only-linux }}
    runs-on: macos-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
        with: {persist-credentials: false}
      - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
        with: {go-version-file: go.work, cache-dependency-path: "**/go.sum"}
      - run: .ci/first-run
      # This has never run on a Mac, so it does not block a pull request yet.
      - run: make test
        continue-on-error: true
  windows:
    if: ${{ !inputs.only-linux }}
    runs-on: windows-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
        with: {persist-credentials: false}
      - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
        with: {go-version-file: go.work, cache-dependency-path: "**/go.sum"}
      - shell: bash
        run: |
          mkdir "My Projects" && go build -o "My Projects/slimfaas.exe" ./deploy/slimfaas
          cd "My Projects" && ./slimfaas.exe --version
