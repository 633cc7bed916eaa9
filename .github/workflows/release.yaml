# Publishes a release when a tag such as v0.1.0 is pushed: the images at ghcr.io, the files on GitHub, and the module
# tags that `go install` needs.
name: release
on:
  push: {tags: ["v*"]}
permissions: {contents: read}
jobs:
  ci:
    uses: ./.github/workflows/ci.yaml
  full:
    uses: ./.github/workflows/full.yaml
  release:
    needs: [ci, full]
    runs-on: ubuntu-latest
    timeout-minutes: 60
    permissions: {contents: write, packages: write, id-token: write, attestations: write}
    env:
      VERSION: ${{ github.ref_name }}
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with: {fetch-depth: 0} # the release notes list the commits since the last release
      - uses: actions/setup-go@d35c59abb061a4a6fb18e82ac0862c26744d6ab5 # v5.5.0
        with: {go-version-file: go.work}
      # Image names must be lowercase, whoever owns the repository.
      - run: echo "IMAGES=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}" >>"$GITHUB_ENV"
      - run: make release
      - uses: docker/login-action@74a5d142397b4f367a81961eba4e8cd7edddf772 # v3.4.0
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
      - run: make publish-modules publish-files
        env:
          GH_TOKEN: ${{ github.token }}
