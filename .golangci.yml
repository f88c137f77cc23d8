# golangci-lint, by `make lint`. What Go's own tools find is not asked twice,
# and a rule that nobody would miss is not here.
version: "2"

run:
  timeout: 30m

linters:
  default: standard # errcheck, govet, ineffassign, staticcheck, unused
  enable:
    - depguard
    - dupl
    - errorlint
    - forbidigo
    - funlen
    - lll
    - misspell
    - nolintlint
    - revive
    - unconvert
    - unparam
  settings:
    depguard:
      rules:
        core:
          files:
            - "**/internal/consensus/*.go"
            - "**/protocol/message/*.go"
            - "**/protocol/replies/*.go"
            - "!**/protocol/replies/grievance.go" # It is told the time as a time.Duration.
            - "!$test"
          deny: # a package is denied with all below it
            - {pkg: context, desc: &pure "the same inputs must give the same effects: take what it gives as part of an input"}
            - {pkg: crypto/rand, desc: *pure}
            - {pkg: github.com/pbft-go/pbft/config, desc: *pure}
            - {pkg: github.com/pbft-go/pbft/gen, desc: *pure}
            - {pkg: github.com/pbft-go/pbft/internal/cluster/config, desc: *pure}
            - {pkg: github.com/pbft-go/pbft/internal/wire, desc: *pure}
            - {pkg: log, desc: *pure}
            - {pkg: math/rand, desc: *pure}
            - {pkg: net, desc: *pure}
            - {pkg: os, desc: *pure}
            - {pkg: sync, desc: *pure}
            - {pkg: time, desc: *pure}
    forbidigo:
      forbid:
        - {pattern: '^panic$', msg: "use the assertions of assert.go, which name the replica and the values"}
        - {pattern: '^cputime\.NewScheduler$', msg: "a scheduler uses the clock and a lock: use its Rota and Budget"}
    dupl:
      threshold: 150 # tokens: about 25 lines
    errcheck:
      exclude-functions: # nothing is left to do when one of these fails
        - (io.Closer).Close
        - (net.Conn).Close
        - (net.Listener).Close
        - (*google.golang.org/grpc.ClientConn).Close
        - (*github.com/pbft-go/pbft/client/pbftclient.Client).Close
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
    funlen: # A limit on lines would count blank ones.
      lines: -1
      statements: 70
    lll:
      line-length: 120
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: exported
        - name: file-length-limit
          arguments: [{max: 500, skipComments: true, skipBlankLines: true}]
        - name: package-comments
  exclusions:
    generated: strict
    rules:
      - path: _test\.go
        linters: [dupl, funlen, revive, unparam]
      - path: internal/protocol/rules/(v0/)?texts\.go|server/internal/sim/mutate/mutations.*\.go # frozen texts, and quotations of source lines
        linters: [lll]
      # Package private reaches these embedded fields through an unexported method.
      - text: '(options|client|session|expiry|meter|keys)Part is unused'
        linters: [unused]
      - path-except: server/internal/consensus/
        linters: [forbidigo]
      - path: server/internal/consensus/(assert|.*_test)\.go
        linters: [forbidigo]

issues: # all of them, not the first few of a kind
  max-issues-per-linter: 0
  max-same-issues: 0

formatters:
  enable:
    - gci
    - gofmt
  settings:
    gci:
      sections:
        - standard
        - default
        - prefix(github.com/pbft-go/pbft)
  exclusions:
    generated: strict
