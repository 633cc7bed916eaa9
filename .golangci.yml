# Each linter and each exception says why it is here. The import rules and the ban on clocks in pure packages are
# tests in integration/policy; depguard repeats a few of them so that editors show them.
version: "2"
run:
  timeout: 30m # with empty caches, the linters analyze every dependency
  build-tags: [bench, compose, pages, timing]
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
linters:
  default: none
  enable:
    - bodyclose     # an unclosed response leaks a connection
    - depguard      # see above
    - errcheck      # an ignored error is a decision, written as `_ =`
    - errorlint     # wrapped errors are compared with errors.Is and As
    - gosec         # common security mistakes
    - govet
    - ineffassign
    - lll           # lines fit a review window
    - misspell
    - noctx         # requests carry a context
    - nolintlint    # no exception outlives its cause
    - revive        # doc comments on exported names
    - sloglint      # constant messages, variables as attributes
    - staticcheck
    - unconvert
    - unused
    - usetesting    # t.Context, t.TempDir
  settings:
    depguard:
      rules:
        environment:
          files: ["!**/config.go", "!**/main.go", "!**/*_test.go", "!**/integration/**", "!**/deploy/**", "!**/shared/program/settings/**"]
          deny:
            - pkg: github.com/caarlos0/env
              desc: only shared/program/settings parses the environment
        testify:
          deny:
            - pkg: github.com/stretchr/testify
              desc: plain Go says what was expected
    errcheck:
      exclude-functions:
        - fmt.Fprintf # to a ResponseWriter or a terminal: the error cannot be reported
        - fmt.Fprintln
        - fmt.Fprint
        - (io.Closer).Close # closing what was only read from
        - (net.Conn).Close
        - (*os.File).Close
        - (net.Listener).Close
    gosec:
      excludes:
        - G104 # errcheck covers it
        - G115 # integer conversions: lengths and ports checked where they enter
        - G204 # bin/local and the tests start programs: that is what they are for
        - G304 # reading the files an operator names
        - G404 # jitter and sampling need no secrecy
        - G402 # insecure TLS is not used; rule misfires on h2c
        - G101 # subjects and header names are not credentials
        - G112 # ReadHeaderTimeout is set in shared/httpserver
        - G302 # log files are readable by their group
        - G301 # state directories likewise
        - G306 # and the files in them
        - G703 # paths come from the operator's own command line
        - G704 # forwarding to addresses of the function table is the product
        - G705 # plain text responses of test functions
        - G706 # slog escapes what it logs
    lll:
      line-length: 120
    nolintlint:
      allow-unused: false
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: exported
          arguments: [sayRepetitiveInsteadOfStutters]
        - name: context-as-argument
        - name: error-return
        - name: error-strings
        - name: receiver-naming
        - name: unexported-return
        - name: var-declaration
    sloglint:
      static-msg: true
      kv-only: false
      no-mixed-args: true
    staticcheck:
      checks: [all, -ST1000, -ST1003, -QF1001, -QF1008] # package comments once per package; HttpTimeout is the spelling of SlimFaas for .NET; explicit embedding is a matter of taste
  exclusions:
    generated: strict
    rules:
      - source: '`\w+:"' # a struct tag cannot be wrapped
        linters: [lll]
      - path: _test\.go|(^|/)integration/
        source: '["`]|: |# ' # nor can a fixture or a manifest in a string
        linters: [lll]
      - path: _test\.go
        linters: [gosec, noctx, errcheck, bodyclose] # tests need not be hardened
      - path: (^|/)integration/
        linters: [gosec, noctx, errcheck, bodyclose, revive]
      - path: demo-function/
        linters: [gosec] # the demo echoes its input
