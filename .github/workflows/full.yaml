# Runs every part of `.ci/run full`, each on its own runner: every night, and on request.
name: full
on:
  schedule: [{cron: "43 2 * * *"}]
  workflow_dispatch:
permissions: {contents: read}
jobs:
  part:
    strategy:
      fail-fast: false
      matrix:
        part: [test, no-race, manual, unit-race, integration-race, test-long, lint, transparency-full, e2e-web, limits, chaos-reduced, slow, timing, fuzz, e2e-install, apps, e2e-kube-long, e2e-kube-limits, e2e-kube-helm, e2e-kube-edges, e2e-kube-nodes, e2e-compose, e2e-release, verify, upgrade-all, chart, cross, next-go]
    runs-on: ubuntu-latest
    timeout-minutes: 180
    # The tests install Debian's packages, and create namespaces, mounts and a container engine.
    container:
      image: debian:bookworm
      options: --privileged --init
      volumes: [/tmp, /var/lib/docker, "/lib/modules:/lib/modules:ro"]
    steps:
      # .ci/run installs everything else that a part needs, from Debian and from conda-forge.
      - run: apt-get update && apt-get install -y ca-certificates git kmod
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
        with: {fetch-depth: 0, persist-credentials: false} # verify and upgrade need earlier releases
      - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
        with: {go-version-file: go.work, cache: false}
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with: {init-shell: none, generate-run-shell: false}
      - run: git config --global --add safe.directory "$PWD"
      - run: .ci/prepare-container
        if: startsWith(matrix.part, 'e2e-kube-') || contains(fromJSON('["e2e-compose", "e2e-release", "e2e-install"]'), matrix.part)
      - run: .ci/run ${{ matrix.part }}
