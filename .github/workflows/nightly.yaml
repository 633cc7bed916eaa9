# Runs the gate, the slow suite and the larger suites, each on its own runner: every night, and on request.
name: nightly
on:
  schedule: [{cron: "43 2 * * *"}]
  workflow_dispatch:
permissions: {contents: read}
jobs:
  suite:
    strategy:
      fail-fast: false
      matrix:
        suite: ["", slow, transparency-full, e2e-web, limits, chaos-reduced, e2e-full, timing, fuzz, e2e-install, apps,
          e2e-kube-long, e2e-kube-limits, e2e-kube-helm, e2e-kube-edges, e2e-kube-nodes, e2e-compose, e2e-release, chart, cross]
    name: ${{ matrix.suite || 'gate' }}
    runs-on: ubuntu-latest
    timeout-minutes: 180
    # The tests install Debian's packages, and create namespaces, mounts and a container engine.
    container:
      image: debian:bookworm
      options: --privileged --init
      volumes: [/tmp, /var/lib/docker, "/lib/modules:/lib/modules:ro"]
    steps:
      # .ci/run installs everything else that a suite needs, from Debian and from conda-forge.
      - run: apt-get update && apt-get install -y ca-certificates git kmod
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
        with: {fetch-depth: 0, persist-credentials: false} # the upgrade starts from the last release
      - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
        with: {go-version-file: go.work, cache: false}
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with: {init-shell: none, generate-run-shell: false}
      - run: git config --global --add safe.directory "$PWD"
      - run: .ci/prepare-container
        if: startsWith(matrix.suite, 'e2e-kube-') || contains(fromJSON('["slow", "e2e-compose", "e2e-release", "e2e-install"]'), matrix.suite)
      - run: .ci/run ${{ matrix.suite }}
