// SPDX-License-Identifier: Apache-2.0

// Command mqtools contains Apache RocketMQ's example and benchmark programs under their Java class names. They use the
// official Go client, which the servers do not link. bin/tools.sh runs it.
package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/rlog"

	"rocketd/cmd/mqtools/bench"
	"rocketd/cmd/mqtools/benchmark"
	"rocketd/internal/base/settings"
	"rocketd/tools/adminclient"
)

// program is the equivalent of a Java example class. run returns nil or a one-sentence error.
type program struct {
	run         func(servers primitive.NamesrvAddr) error
	defaultAddr string // the NameServer address hard-coded in the Java class; NAMESRV_ADDR overrides it
}

const examples = "org.apache.rocketmq.example."

// programs maps class names, without the common package prefix, to their implementations.
var programs = map[string]program{
	"quickstart.Producer":               {run: quickstartProducer},
	"quickstart.Consumer":               {run: quickstartConsumer},
	"simple.Producer":                   {run: simpleProducer},
	"simple.AsyncProducer":              {run: asyncProducer},
	"simple.OnewayProducer":             {run: onewayProducer, defaultAddr: "localhost:9876"},
	"simple.PushConsumer":               {run: simplePushConsumer},
	"simple.PullConsumer":               {run: pullConsumer, defaultAddr: "127.0.0.1:9876"},
	"simple.LitePullConsumerSubscribe":  {run: litePullSubscribe},
	"simple.LitePullConsumerAssign":     {run: litePullAssign},
	"simple.AclClient":                  {run: aclClient, defaultAddr: "127.0.0.1:9876"},
	"ordermessage.Producer":             {run: orderProducer},
	"ordermessage.Consumer":             {run: orderConsumer},
	"batch.SimpleBatchProducer":         {run: simpleBatchProducer},
	"batch.SplitBatchProducer":          {run: splitBatchProducer},
	"broadcast.PushConsumer":            {run: broadcastConsumer},
	"filter.TagFilterProducer":          {run: tagFilterProducer},
	"filter.TagFilterConsumer":          {run: tagFilterConsumer},
	"filter.SqlFilterProducer":          {run: sqlFilterProducer},
	"filter.SqlFilterConsumer":          {run: sqlFilterConsumer},
	"schedule.ScheduledMessageProducer": {run: scheduledProducer},
	"schedule.ScheduledMessageConsumer": {run: scheduledConsumer},
	"schedule.TimerMessageProducer":     {run: timerProducer},
	"schedule.TimerMessageConsumer":     {run: timerConsumer},
	"tracemessage.TraceProducer":        {run: traceProducer},
	"tracemessage.TracePushConsumer":    {run: traceConsumer},
	"transaction.TransactionProducer":   {run: transactionProducer},
}

// credentials sign the requests of all programs, unless they are empty.
var credentials primitive.Credentials

func main() {
	rlog.SetLogger(nopLogger{})
	if err := run(os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

const usage = "Usage: tools.sh CLASS [-n host:port]"

func run(args []string, out io.Writer) error {
	if len(args) == 0 {
		return fmt.Errorf("%s. %s With TOOLS_RUNTIME=java the Java class of any name runs.", usage, known())
	}
	if isHelp(args[0]) {
		_, err := fmt.Fprintf(out, "%s\n       tools.sh bench --help\n\nRuns an Apache RocketMQ example or benchmark. The NameServer address comes from -n or NAMESRV_ADDR.\n"+
			"With TOOLS_RUNTIME=java it runs the Java class, of any name, instead of its Go equivalent.\n\nClasses:\n  %s\n", usage, strings.Join(classes(), "\n  "))
		return err
	}
	found, err := adminclient.ReadCredentials(os.Getenv)
	if err != nil {
		fmt.Fprintf(os.Stderr, "%v: requests are not signed.\n", err)
	}
	credentials = primitive.Credentials{AccessKey: found.AccessKey, SecretKey: found.SecretKey}
	if args[0] == "bench" {
		root := bench.Command()
		root.SetArgs(args[1:])
		return root.Execute()
	}
	if class, ok := strings.CutPrefix(args[0], examples+"benchmark."); ok && slices.Contains(benchmark.Names(), class) {
		ctx, stop := interruptContext()
		defer stop()
		return benchmark.Run(ctx, class, args[1:], benchmark.Env{Out: out, Keys: credentials, Servers: func(list string) (primitive.NamesrvAddr, error) {
			return nameServers([]string{"--namesrvAddr=" + list}, "127.0.0.1:9876")
		}})
	}
	p, ok := programs[strings.TrimPrefix(args[0], examples)]
	if !ok || !strings.HasPrefix(args[0], examples) {
		return fmt.Errorf("Unknown class %s: set TOOLS_RUNTIME=java to run the Java class of that name. %s", args[0], cmp.Or(suggestion(args[0]), known()))
	}
	if slices.ContainsFunc(args[1:], isHelp) {
		_, err := fmt.Fprintf(out, "Usage: tools.sh %s [-n host:port]\n", args[0])
		return err
	}
	servers, err := nameServers(args[1:], p.defaultAddr)
	if err != nil {
		return err
	}
	return p.run(servers)
}

func isHelp(arg string) bool { return arg == "-h" || arg == "--help" }

// classes returns the full names of all supported classes.
func classes() (names []string) {
	for name := range programs {
		names = append(names, examples+name)
	}
	for _, name := range benchmark.Names() {
		names = append(names, examples+"benchmark."+name)
	}
	slices.Sort(names)
	return names
}

// suggestion returns a sentence with the class that was probably meant, or "". It compares only the last two parts of
// the names, because the common prefix would make all of them look similar.
func suggestion(class string) string {
	if settings.NearestName([]string{"bench"}, class) != "" {
		return "Did you mean bench?"
	}
	names := classes()
	for i, name := range names {
		names[i] = strings.TrimPrefix(name, examples)
	}
	parts := strings.Split(class, ".")
	if nearest := settings.NearestName(names, strings.Join(parts[max(len(parts)-2, 0):], ".")); nearest != "" {
		return "Did you mean " + examples + nearest + "?"
	}
	return ""
}

func known() string {
	return "Supported classes in " + strings.TrimSuffix(examples, ".") + ": " + strings.Join(slices.Sorted(maps.Keys(programs)), ", ") + "."
}

// nopLogger silences the Go client. Errors that matter to the user are returned instead.
type nopLogger struct{}

func (nopLogger) Debug(string, map[string]any)   {}
func (nopLogger) Info(string, map[string]any)    {}
func (nopLogger) Warning(string, map[string]any) {}
func (nopLogger) Error(string, map[string]any)   {}
func (nopLogger) Fatal(string, map[string]any)   {}
func (nopLogger) Level(string)                   {}
func (nopLogger) OutputPath(string) error        { return nil }
