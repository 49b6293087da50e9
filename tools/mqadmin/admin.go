// SPDX-License-Identifier: Apache-2.0

// Package mqadmin implements mqadmin, with the command names, options and output of Apache RocketMQ's tool.
//
// admin.go: selects and runs a command and reports its failure. Java: MQAdminStartup. The exit code is 1 for an invalid
// command line and otherwise 0, as in Java. Deviation: with --strict anywhere on the command line, the exit code is 1
// if the command is unknown or unsupported or if it fails, even partly.
package mqadmin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"slices"
	"strings"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"

	"rocketd/internal/base/certs"
	"rocketd/internal/base/settings"
	"rocketd/remoting"
	"rocketd/tools/adminclient"
)

// command is an mqadmin subcommand.
type command struct {
	name        string
	text        string // description in the command list
	class       string // the Java class, which appears in error messages
	failureText string // text after the class in error messages; empty means " command failed"
	options     []option
	operand     string                                  // name of the positional argument in the usage line, if there is one
	run         func(s *session, o parsedOptions) error // nil if the command is not supported
	runtime     bool                                    // errors print as RuntimeException instead of SubCommandException
	bare        bool                                    // errors print without the "command failed" line
	strict      bool                                    // a failure exits with 1 even without --strict
}

// allOptions returns the common options, except those that the command redefines, followed by the command's own.
func (c *command) allOptions() []option {
	common := slices.DeleteFunc(commonOptions(), func(o option) bool {
		return slices.ContainsFunc(c.options, func(own option) bool { return own.short == o.short })
	})
	return append(common, c.options...)
}

func (c *command) help() string {
	options := slices.DeleteFunc(c.allOptions(), func(o option) bool { return o.extension })
	if c.operand != "" {
		return help("mqadmin "+c.name+" ["+c.operand+"]", options)
	}
	return help("mqadmin "+c.name, options)
}

// extensionHelp describes the options that rocketd adds to this command.
func (c *command) extensionHelp() (text string) {
	for _, o := range c.options {
		if o.extension {
			text += fmt.Sprintf("    %-20s %s (rocketd only)\n", synopsis(o), o.text)
		}
	}
	return text
}

// Setup holds a command's dependencies: output streams, environment, clock and network.
type Setup struct {
	Out, Err io.Writer
	Env      func(string) string
	Clock    clockwork.Clock
	// opens connections to servers; nil means plain TCP dialing
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	TLS  *certs.Client // nil means no TLS
	// Bodies is the directory where query commands save message bodies. It is not used with --output json.
	Bodies string
}

// tool is one invocation of mqadmin.
type tool struct {
	Setup
	strict bool
}

// maxUnpackedBytes limits the size of a decompressed message body.
const maxUnpackedBytes = 256 << 20

// bodyFolder is where Java's mqadmin saves message bodies.
const bodyFolder = "/tmp/rocketmq/msgbodys"

// Main runs the command line args, without the program's name, and returns the exit code.
func Main(args []string, stdout, stderr io.Writer, env func(string) string) int {
	return Run(context.Background(), Usual(stdout, stderr, env), args)
}

// Usual returns the default Setup: the real clock and network, and Java's directory for message bodies.
func Usual(stdout, stderr io.Writer, env func(string) string) Setup {
	return Setup{Out: stdout, Err: stderr, Env: env, Clock: clockwork.NewRealClock(), Bodies: bodyFolder}
}

// Run is like Main, for embedding mqadmin in another program. With --output json, message bodies are part of the output
// and are not written to files.
func Run(ctx context.Context, s Setup, args []string) int { return (&tool{Setup: s}).main(ctx, args) }

func (t *tool) main(ctx context.Context, args []string) int {
	if i := slices.Index(args, "--strict"); i >= 0 {
		args = slices.Delete(slices.Clone(args), i, i+1)
		t.strict = true
	}
	switch {
	case len(args) == 0:
		t.list()
		_, _ = fmt.Fprint(t.Err, extensionsHelp) // standard output stays identical to Java's
		return 0
	case args[0] == "-h", args[0] == "--help", len(args) == 1 && args[0] == "help":
		t.list()
		t.printf("%s", extensionsHelp)
		return 0
	case len(args) == 2 && args[0] == "help":
		c := find(args[1])
		if c == nil {
			return t.unknown(args[1])
		}
		if c.run == nil {
			return t.unsupported(c)
		}
		t.printf("%s", c.help())
		if c.class == "" { // a rocketd-only command; the help of Java's commands must stay identical
			t.printf("%s", globalOptionsHelp)
		}
		return 0
	}
	c := find(args[0])
	switch {
	case c == nil:
		return t.unknown(args[0])
	case c.run == nil:
		return t.unsupported(c)
	}
	return t.run(ctx, c, args[1:])
}

func (t *tool) run(ctx context.Context, c *command, args []string) int {
	t.strict = t.strict || c.strict
	o, err := parseOptions(c.allOptions(), args)
	json, formatErr := o.wantsJSON()
	maxTime, maxTimeErr := o.maxTime()
	if err = errors.Join(err, formatErr, maxTimeErr); err != nil {
		t.printError(err.Error())
		if json {
			_ = (&outcome{json: t.Out}).end(err) // a write error cannot be reported anywhere
		} else {
			t.printf("%s", c.help())
		}
		return 1
	}
	if o.has("h") {
		t.printf("%s%s%s", c.help(), c.extensionHelp(), globalOptionsHelp)
		return 0
	}
	s := t.session(ctx, o)
	s.started, s.maxTime = t.Clock.Now(), maxTime
	if json {
		s.out, s.json = io.Discard, t.Out
	}
	if err = c.run(s, o); errors.Is(err, errAborted) {
		err = nil
	}
	err = errors.Join(err, s.client.Close())
	if writeErr := s.end(err); err == nil {
		err = writeErr
	}
	switch {
	case err != nil && c.bare:
		t.printError(err.Error())
	case err != nil:
		class := "org.apache.rocketmq.tools.command.SubCommandException"
		if c.runtime {
			class = "java.lang.RuntimeException"
		}
		t.printError(fmt.Sprintf("%s: %s%s\nCaused by: %v", class, c.class, cmp.Or(c.failureText, " command failed"), err))
	}
	s.suggestRemedy(err)
	if err != nil || s.failed {
		return t.failureExitCode()
	}
	return 0
}

// session creates the state for running one command. The caller closes its client.
func (t *tool) session(ctx context.Context, o parsedOptions) *session {
	servers := t.Env("NAMESRV_ADDR")
	if o.has("n") {
		servers = o["n"]
	}
	client := remoting.DefaultClientConfig()
	client.MaxFrameBytes = math.MaxInt32 // accept any response size; the servers have their own limit
	client.Signer = t.signer()
	client.TLS = t.TLS
	s := &session{
		out: t.Out, err: t.Err, setup: t.Setup, reportedMissing: map[string]bool{},
		client: remoting.NewClient(client, nil, zerolog.Nop(), t.Dial),
		rand:   rand.New(rand.NewPCG(uint64(t.Clock.Now().UnixNano()), 0)), // only for queue selection and message IDs
	}
	s.Admin = adminclient.Admin{
		Ctx: ctx, Client: s.client, Clock: t.Clock, Timeout: adminclient.CallTimeout, UnpackBytes: maxUnpackedBytes, Warn: s.warn, Fail: s.fail,
	}
	for addr := range strings.SplitSeq(servers, ";") {
		if addr = strings.TrimSpace(addr); addr != "" {
			s.Names = append(s.Names, addr)
		}
	}
	return s
}

// globalOptionsHelp describes the options that rocketd adds to every command.
const globalOptionsHelp = `
Options of every command (rocketd only):
    --output json|text   Print the result as JSON or as text
    --strict             Exit with 1 if the command fails; by default the exit code is 0, as in Apache RocketMQ
    --max-seconds <arg>  Time limit for commands that scan messages or repeat
`

// extensionsHelp lists the commands and options that rocketd adds. It is printed after Java's command list.
const extensionsHelp = `
Further commands in rocketd:
   doctor                              Diagnose the cluster, or one consumer group or topic.
   voters                              List, add, remove or replace election voters or controllers.
   drainBroker                         Empty a replica group before it is removed.
   releaseBroker                       Stop ordered messages from waiting for a replica group that is gone for good.
   scrub                               Check all files of Brokers for damage, and wait for the repairs.
   resources                           Export, compare or apply a file of topics, groups and users.
   updateNamespace                     Declare a namespace, which then has its own topics and groups.
   deleteNamespace                     Remove a namespace's declaration. Its topics and groups remain.
   namespaceList                       List the namespaces that are declared or in use.
   redrive                             Deliver a group's dead letters to that group again, or discard them.
   resolveTransaction                  List, commit or roll back undecided transactions.
   skipUnreadableMessage               Let an ordered group skip the unreadable message at which it waits.
   updateAclConfig                     Create or update an ACL 1.0 account.
   deleteAclConfig                     Delete an ACL 1.0 account.
   getAclConfig                        List the ACL 1.0 accounts.
   updateGlobalWhiteAddr               Set the ACL 1.0 global IP whitelist.
   clusterAclConfigVersion             List the versions of the ACL 1.0 files.
   migrateAclConfig                    Convert ACL 1.0 accounts to ACL 2.0 users.
` + globalOptionsHelp

func (t *tool) list() {
	t.printf("The most commonly used mqadmin commands are:\n")
	for _, c := range commands {
		t.printf("   %-35s %s\n", c.name, c.text)
	}
	t.printf("\nSee 'mqadmin help <command>' for more information on a specific command.\n")
}

// Names returns the names of all commands of Apache RocketMQ's mqadmin, in its order.
func Names() []string {
	names := make([]string, len(commands))
	for i, c := range commands {
		names[i] = c.name
	}
	return names
}

func allCommands() []*command {
	own := []*command{
		doctorCommand(), votersCommand(), drainBrokerCommand(), resourcesCommand(), forgetSlaveCommand(), scrubCommand(), skipUnreadableCommand(),
		releaseBrokerCommand(), redriveCommand(),
		resolveTransactionCommand(), updateNamespaceCommand(), deleteNamespaceCommand(), namespaceListCommand(),
	}
	return slices.Concat(commands, plainACLCommands(), own)
}

func find(name string) *command {
	for _, c := range allCommands() {
		if strings.EqualFold(c.name, name) {
			return c
		}
	}
	return nil
}

func (t *tool) unknown(name string) int {
	t.printf("The sub command %s not exist.\n", name)
	var names []string
	for _, c := range allCommands() {
		names = append(names, c.name)
	}
	hint := "mqadmin --help lists the commands."
	if nearest := settings.NearestName(names, name); nearest != "" {
		hint = "Did you mean " + nearest + "? " + hint
	}
	t.printError(hint)
	return t.failureExitCode()
}

func (t *tool) unsupported(c *command) int {
	t.printError("The sub command " + c.name + " is not served yet.")
	return t.failureExitCode()
}

func (t *tool) failureExitCode() int {
	if t.strict {
		return 1
	}
	return 0
}

func (t *tool) printf(format string, args ...any) {
	_, _ = fmt.Fprintf(t.Out, format, args...) // a write error cannot be reported anywhere
}

func (t *tool) printError(text string) {
	_, _ = fmt.Fprintln(t.Err, escapeLines(text)) // a write error cannot be reported anywhere
}
