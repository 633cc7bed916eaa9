# Checks our dependencies for known vulnerabilities every week, because new ones appear without any commit of ours.
name: vulnerabilities
on:
  schedule: [{cron: "17 5 * * 1"}]
  workflow_dispatch:
permissions: {contents: read}
jobs:
  govulncheck:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
      - uses: actions/setup-go@d35c59abb061a4a6fb18e82ac0862c26744d6ab5 # v5.5.0
        with: {go-version-file: go.work}
      # make vuln passes when the database is unreachable, which must be a failure here.
      - run: curl -fsS -o /dev/null https://vuln.go.dev/index/db.json
      - run: make vuln
