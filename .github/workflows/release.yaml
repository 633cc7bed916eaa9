# Publishes a release when a tag such as v0.1.0 is pushed: the images at ghcr.io, the files on GitHub, and the module
# tags that `go install` needs.
name: release
on:
  push: {tags: ["v*"]}
permissions: {contents: read}
jobs:
  # The release notes, the help texts and `go install` all use the address in the module path.
  address:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
        with: {persist-credentials: false}
      - name: Check that the module path names this repository
        run: |
          address=${GITHUB_SERVER_URL#https://}/$GITHUB_REPOSITORY
          grep -qixF "module $address/deploy" deploy/go.mod || {
            echo "::error::The module path is not $address. Change it first: docs/development/releasing.md#change-the-module-path"
            exit 1
          }
  ci:
    needs: address
    uses: ./.github/workflows/ci.yaml
    with: {only-linux: true}
  release:
    needs: ci
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions: {contents: write, packages: write, id-token: write, attestations: write}
    env:
      VERSION: ${{ github.ref_name }}
    steps:
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
        with: {fetch-depth: 0} # the release notes list the commits since the last release
      - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
        with: {go-version-file: go.work}
      # Image names must be lowercase, whoever owns the repository.
      - run: echo "IMAGES=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}" >>"$GITHUB_ENV"
      - run: make release
      - uses: docker/login-action@4907a6ddec9925e35a0a9e82d7399ccc52663121 # v4.1.0
        with: {registry: ghcr.io, username: "${{ github.actor }}", password: "${{ github.token }}"}
      - run: make publish-images
      - name: Check that the images can be pulled without logging in
        if: ${{ !github.event.repository.private }}
        run: |
          anonymous=$(mktemp -d)
          for image in edge queue scaler slimfaas demo-function; do
            docker --config "$anonymous" manifest inspect "$IMAGES/$image:$VERSION" >/dev/null || {
              echo "::error::$IMAGES/$image is private. Make the package public in its settings, then rerun this job."
              exit 1
            }
          done
      # Attestations let users check a download with `gh attestation verify`. Private repositories lack them.
      - uses: actions/attest-build-provenance@977bb373ede98d70efdf65b84cb5f73e068dcc2a # v3.0.0
        if: ${{ !github.event.repository.private }}
        with: {subject-checksums: dist/checksums.txt}
      - uses: actions/attest-build-provenance@977bb373ede98d70efdf65b84cb5f73e068dcc2a # v3.0.0
        if: ${{ !github.event.repository.private }}
        with: {subject-checksums: dist/images.txt}
      - run: make publish-files
        env:
          GH_TOKEN: ${{ github.token }}
      # This is last, because GitHub refuses these tags if a workflow has changed on the default branch meanwhile.
      - run: make publish-modules
