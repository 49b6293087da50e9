# SPDX-License-Identifier: Apache-2.0
# Every linter here has a reason; what is not listed is left to go vet and to internal/testing/tidy.
version: "2"
linters:
  default: none
  enable:
    - errcheck      # an error is logged or returned, never dropped by accident
    - errorlint     # sentinels are wrapped: compare with errors.Is and errors.As
    - govet         # copied locks, unkeyed struct fields, printf verbs
    - ineffassign   # a value nobody reads is a mistake
    - staticcheck   # deprecated calls, impossible conditions, simplifications
    - unused        # no dead code
    - misspell      # operators read these words
    - unconvert     # conversions that do nothing hide the ones that do
    - wastedassign  # as ineffassign, across branches
    - nolintlint    # an exception names its linter and its reason
    - depguard      # replacements that this project has decided on
    - nilerr        # returning nil after checking an error hides a failure
    - unparam       # a parameter or result that never varies is dead code
    - testifylint   # assertions that cannot fail, or that hide the values when they do
    - usetesting    # t.TempDir, t.Setenv and t.Chdir clean up after themselves
    - modernize     # the analyzers of go fix, without a second pass over the code
  settings:
    modernize:
      disable:
        - stringsbuilder  # += is clearer for a few short parts
    depguard:
      rules:
        replacements:
          deny:
            - pkg: encoding/json$
              desc: "use compat/fastjson for what clients or Java read or write, and encoding/json/v2 for a new format that only rocketd reads"
            - pkg: log
              desc: "use the injected zerolog.Logger"
            - pkg: io/ioutil
              desc: "use io and os"
            - pkg: math/rand$
              desc: "use math/rand/v2 through an injected *rand.Rand"
    errcheck:
      exclude-functions:
        - (*bufio.Writer).Write         # a bufio.Writer keeps its first error for Flush
        - (*bufio.Writer).WriteByte
        - (*bufio.Writer).WriteString
        - fmt.Fprintf                   # reports for a person's eyes
        - fmt.Fprintln
        - (rocketd/remoting.Peer).Close # there is nobody left to tell
        - (*rocketd/remoting.Client).Close
    testifylint:
      disable:
        - require-error  # a test may go on after an error on purpose
        - encoded-compare  # JSON that Java reads is compared byte for byte on purpose
        - float-compare  # counters and JSON numbers are exact
        - go-require     # tests wait for their goroutines, and a failure there still fails the test
    nolintlint:
      require-explanation: true
      require-specific: true
  exclusions:
    rules:
      - path: _test\.go
        linters: [depguard]   # tests may decode plain JSON with the standard library, as a second opinion
      - path: ^compat/fastjson/
        linters: [depguard]   # the dialect itself
      - path: ^(conformance|cmd/mqtools|internal/testing/testkit|internal/testing/sim)/
        linters: [depguard]   # what only tests and measurements read is plain JSON
      - path: ^internal/base/vfs/mem.go
        linters: [depguard]   # the generator is injected, and seeds of earlier reports must give the same run again
      - path: ^(cmd/mqtools|protocol/message)/
        text: ST1005          # sentences for the user, printed as they are; upstream's words
      - path: ^conformance/bench/(floor|dropcache)/
        linters: [depguard, errcheck, errorlint]   # stand-alone measuring programs, kept as they were measured with
      - path: _test\.go
        linters: [errcheck, unparam]   # a test checks what it is about; a constant argument often documents the case
      # Files that are older than these linters, and were not changed for their sake. Do not add to these lists.
      - {linters: [nilerr], path: '^(broker/internal/delay/timer_enqueue|broker/internal/ha/master|broker/internal/pop/ordered)\.go'}
      - {linters: [nilerr], path: '^(broker/internal/longpoll/longpoll|broker/internal/pop/ordersfree|broker/internal/transaction/check)\.go'}
      - {linters: [nilerr], path: '^(conformance/target/installation|store/(dispatch|queuelist|retention|unsupported))\.go'}
      - {linters: [testifylint], path: '^(broker/(admin_config_trust_test|replication_chunks_test|send_test|sendprops_test|trimprops_test))\.go'}
      - {linters: [testifylint], path: '^(broker/internal/stats/stats_test|broker/internal/transaction/check_test|cmd/mqtools/bench/(bench_test|grpc_test))\.go'}
      - {linters: [testifylint], path: '^(conformance/console/(changes_test|pages_test)|conformance/grpc/dedup_test)\.go'}
      - {linters: [testifylint], path: '^conformance/image/compose_test\.go'}
      - {linters: [testifylint], path: '^(conformance/javaclient/(admin_offset_test|send_test|transaction_test))\.go'}
      - {linters: [testifylint], path: '^(conformance/metrics/alerts_test|conformance/newcomer/user|conformance/route/scripts_test)\.go'}
      - {linters: [testifylint], path: '^(conformance/security/input_linux_test)\.go'}
      - {linters: [testifylint], path: '^(conformance/startup/(disk_test|mounted_linux_test|startup_test))\.go'}
      - {linters: [testifylint], path: '^(tools/console/(console_test|plan_test)|internal/base/logs/logs_test|internal/base/settings/settings_test)\.go'}
      - {linters: [testifylint], path: '^(internal/testing/tidy/configuration_test|namesrv/clientaddr_test|proxy/(clients_test|oversized_test))\.go'}
      - {linters: [testifylint], path: '^(tools/replicator/resent_test|store/(marker_test|put_each_test|recover_test|store_test))\.go'}
      - {linters: [unparam], path: '^(broker/internal/ha/master|broker/(pull|recall)|cmd/mqtools/bench/grpc|conformance/route/internal/switchover/remoting)\.go'}
      - {linters: [unparam], path: '^(store/checkqueues)\.go'}
      - {linters: [usetesting], path: '^(conformance/databases/servers)_test\.go'}
formatters:
  enable: [gofmt]
