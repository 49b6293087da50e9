// SPDX-License-Identifier: Apache-2.0

// options.go: the command-line options of Apache RocketMQ's servers, and loading the configuration file.

package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"rocketd/conf"
	"rocketd/internal/base/certs"
	"rocketd/internal/base/settings"
)

// options holds a server's command-line options.
type options struct {
	file           string
	fileFound      bool // file is the default conf/broker.conf, not one passed with -c
	namesrvAddr    string
	printAll       bool
	printImportant bool
	proxy          string // --enable-proxy: "", "true" or proxyIfPortFree
	proxyFile      string
	proxyMode      string
	ephemeral      bool
	standalone     *standaloneKeys // nil for the other commands
	sources        sources
	chosen         []string     // the keys that the file or the environment sets
	proxyConfig    *proxyConfig // the contents of rmq-proxy.json; nil until loaded
}

func (o *options) hasProxy() bool { return o.proxy != "" && !strings.EqualFold(o.proxy, "false") }

// bind declares the options that all servers share, with Apache RocketMQ's names and help texts.
func (o *options) bind(cmd *cobra.Command, launcher, fileHelp, printHelp string) {
	cmd.Flags().StringVarP(&o.file, "configFile", "c", "", fileHelp)
	cmd.Flags().StringVarP(&o.namesrvAddr, "namesrvAddr", "n", "", "Name server address list, eg: '192.168.0.1:9876;192.168.0.2:9876'")
	cmd.Flags().BoolVarP(&o.printAll, "printConfigItem", "p", false, printHelp)
	cmd.Flags().BoolP("help", "h", false, "Print help")
	// The launchers pass the Java main class in this flag, so that scripts that search the process list find the
	// server.
	cmd.Flags().String("instead-of", "", "")
	_ = cmd.Flags().MarkHidden("instead-of")
	cmd.SetHelpFunc(func(cmd *cobra.Command, _ []string) { cmd.Print(help(launcher, cmd.Flags())) })
	cmd.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return optionError(err) })
}

// help formats the options like Apache Commons CLI, which Apache RocketMQ uses.
func help(launcher string, flags *pflag.FlagSet) string {
	usage, lines, width := "usage: "+launcher, [][2]string{}, 0
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		argument := ""
		if f.Value.Type() != "bool" {
			argument = " <arg>"
		}
		lines = append(lines, [2]string{"-" + f.Shorthand + ",--" + f.Name + argument, f.Usage})
		width = max(width, len(lines[len(lines)-1][0]))
	})
	slices.SortFunc(lines, func(a, b [2]string) int { return strings.Compare(a[0], b[0]) })
	var text strings.Builder
	for _, line := range lines {
		short, argument := line[0][:2], ""
		if strings.HasSuffix(line[0], " <arg>") {
			argument = " <arg>"
		}
		usage += " [" + short + argument + "]"
		fmt.Fprintf(&text, " %-*s   %s\n", width, line[0], line[1])
	}
	return usage + "\n" + text.String()
}

// optionError converts a command-line error to Apache RocketMQ's wording.
func optionError(err error) error {
	var unknown *pflag.NotExistError
	var missingValue *pflag.ValueRequiredError
	switch {
	case errors.As(err, &unknown) && len(unknown.GetSpecifiedName()) == 1:
		return fmt.Errorf("Unrecognized option: -%s", unknown.GetSpecifiedName()) //nolint:staticcheck // Apache RocketMQ's text
	case errors.As(err, &unknown):
		return fmt.Errorf("Unrecognized option: --%s", unknown.GetSpecifiedName()) //nolint:staticcheck // Apache RocketMQ's text
	case errors.As(err, &missingValue):
		return fmt.Errorf("Missing argument for option: %s", missingValue.GetSpecifiedName()) //nolint:staticcheck // Apache RocketMQ's text
	}
	return err
}

// load reads the configuration file, and then the environment, into cfg and more.
func (o *options) load(cfg any, p *process, more ...any) error {
	targets := append([]any{cfg}, more...)
	o.sources.mark(javaSource, targets...)
	fileErr := o.loadFile(p, targets)
	o.sources.mark(o.file, targets...)
	variables, err := loadEnvironment(p.warn, targets...)
	o.sources.markVariables(variables, targets...)
	settings.RecordVariables(variables)
	o.chosen = slices.AppendSeq(o.chosen, maps.Keys(variables))
	return errors.Join(fileErr, err, checkEnvironment(p.warn, targets...))
}

// loadFile reports unknown, ignored and adjusted keys.
func (o *options) loadFile(p *process, targets []any) error {
	if o.file == "" {
		return nil
	}
	report, keys, err := conf.LoadWithKeys(o.file, targets...)
	if err != nil && p.dryRun == nil {
		return err
	}
	o.chosen = keys
	warnAboutConfig(o.file, report, p.warn)
	p.warnAll(exposedSecrets(o.file))
	if len(report.Ignored) > 0 {
		p.log.Info().Strs("keys", report.Ignored).Msg("ignored configuration keys that have no effect in rocketd")
	}
	p.announce("load config properties file OK, " + o.file)
	return err
}

// warnAboutConfig warns about unknown keys and suspicious values in a configuration file.
func warnAboutConfig(file string, report conf.Report, warn func(string)) {
	for _, u := range report.Unknown {
		text := fmt.Sprintf("%s:%d: unknown key %s", file, u.Line, u.Key)
		if _, known := settings.Get(&standaloneKeys{}, u.Key); known {
			text = fmt.Sprintf("%s:%d: only standalone and mqnamesrv read %s", file, u.Line, u.Key)
		} else if u.Nearest != "" {
			text += ", did you mean " + u.Nearest + "?"
		}
		warn(text)
	}
	for _, text := range report.Warnings {
		warn(text)
	}
}

// print prints the configuration for -p or -m and reports whether one of them was given.
func (o *options) print(cfg any) bool {
	switch {
	case o.printAll:
		fmt.Print(o.sources.format(cfg))
	case o.printImportant:
		for _, key := range importantKeys {
			if value, ok := settings.Get(cfg, key); ok {
				fmt.Println(settings.Show(key, value))
			}
		}
	default:
		return false
	}
	return true
}

// importantKeys are the keys that Apache RocketMQ 5.5.0 prints for -m, in the same order.
var importantKeys = []string{"namesrvAddr", "listenPort", "brokerIP1", "recoverConcurrently", "autoCreateTopicEnable",
	"autoCreateSubscriptionGroup", "msgTraceTopicName", "traceTopicEnable", "rejectTransactionMessage",
	"fetchNameSrvAddrByDnsLookup", "fetchNamesrvAddrByAddressServer", "transactionTimeOut", "transactionCheckMax",
	"transactionCheckInterval", "aclEnable"}

// warnIgnoredArgs warns about positional arguments. Apache RocketMQ ignores them silently, and users often put
// key=value settings there.
func warnIgnoredArgs(args []string) {
	for i, arg := range args {
		if key, _, assigns := strings.Cut(arg, "="); assigns && settings.Secret(key) {
			fmt.Fprintf(os.Stderr, "warning: %q is ignored: put settings into the file passed with -c\n", settings.Show(key, ""))
			if i+1 < len(args) { // do not print the following arguments: they may be the rest of the secret
				fmt.Fprintln(os.Stderr, "warning: the arguments after it are ignored, too")
			}
			return
		}
		arg = settings.Hide("", arg)
		if key, value, assigns := strings.Cut(arg, "="); assigns {
			arg = settings.Show(key, value)
		}
		fmt.Fprintf(os.Stderr, "warning: %q is ignored: put settings into the file passed with -c\n", arg)
	}
}

// checkMisplacedSecurity fails if an ignored argument or a Java property tries to enable a security feature that is not
// enabled in cfg, the fully loaded configuration.
func (p *process) checkMisplacedSecurity(cfg any, args []string) error {
	for _, arg := range args {
		key, value, assigns := strings.Cut(arg, "=")
		if intended := settings.MissedSecurityKey(cfg, key, value); assigns && intended != "" {
			return fmt.Errorf("%s has no effect on the command line: set %s in the configuration file", key, intended)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(p.java)) {
		switch intended := settings.MissedSecurityKey(cfg, name, p.java[name]); {
		case intended == "" || settings.Has(certs.TLSConfig{}, name):
		case settings.Has(certs.TLSConfig{}, intended):
			return fmt.Errorf("JAVA_OPT or JAVA_OPT_EXT: %w", settings.SecurityTypo(name, intended))
		default:
			return fmt.Errorf("-D%s has no effect in JAVA_OPT or JAVA_OPT_EXT: set %s in the configuration file", name, intended)
		}
	}
	return nil
}

// warnOverriddenSecurity warns about the security keys in the file of a Proxy or route that runs inside a Broker, and
// therefore uses the Broker's values.
func (p *process) warnOverriddenSecurity(file string, cfg, brokerConfig any) {
	for _, key := range settings.SecurityKeys() {
		value, _ := settings.Get(cfg, key)
		if used, shared := settings.Get(brokerConfig, key); shared && used != value && settings.Protects(key, value) {
			p.warn(key + " in " + file + " has no effect: set it in broker.conf")
		}
	}
}
