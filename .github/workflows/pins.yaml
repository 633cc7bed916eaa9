# Points the modules' requirements on each other at the merged commit, so that `go install …@main` builds it and
# contributors never have to run `make pins`.
name: pins
on:
  push: {branches: [main]}
permissions: {contents: read}
concurrency: {group: pins, cancel-in-progress: true}
jobs:
  pins:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    permissions: {contents: write}
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        # A protected branch needs the deploy key. Without that secret, the workflow's own token is used.
        with: {ref: main, fetch-depth: 0, ssh-key: "${{ secrets.PINS_DEPLOY_KEY }}"}
      - uses: actions/setup-go@d35c59abb061a4a6fb18e82ac0862c26744d6ab5 # v5.5.0
        with: {go-version-file: go.work, cache: false}
      # A push with the deploy key starts this workflow again, which then finds the pins current.
      - run: |
          if .tools/modules.sh check; then exit 0; fi
          make pins
          git -c user.name='github-actions[bot]' -c user.email='41898282+github-actions[bot]@users.noreply.github.com' \
            commit -am 'Pin the modules to the previous commit for go install'
          git push
