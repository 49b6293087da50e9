// SPDX-License-Identifier: Apache-2.0

// console.go: mounts a Broker's web console, and implements `rocketd console`, which manages console logins and tests the webhook.

package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/spf13/cobra"
	"golang.org/x/term"

	"rocketd/broker"
	"rocketd/conf"
	"rocketd/internal/base/certs"
	"rocketd/internal/base/settings"
	"rocketd/internal/model/diagnostics"
	"rocketd/internal/monitoring/web"
	"rocketd/internal/monitoring/webhook"
	"rocketd/tools/console"
	"rocketd/tools/i18n"
)

// hasConsole reports whether the console is enabled. It shares the metrics port, so disabling that port disables it.
func hasConsole(cfg *broker.Config) bool {
	return cfg.ConsoleType != web.ConsoleOff && cfg.MetricsExporterType != web.Disable
}

// mountConsole adds the console to w and returns its background task, which also calls the webhook if the console is disabled.
func (p *process) mountConsole(w *web.Server, b brokerServer) func(context.Context) error {
	cfg := b.Config()
	if !hasConsole(cfg) && cfg.ConsoleWebhookURL == "" {
		return func(context.Context) error { return nil }
	}
	var restartKeys []string
	for _, key := range settings.Keys(cfg) {
		if !key.Hot {
			restartKeys = append(restartKeys, key.Name)
		}
	}
	keys := cfg.ConsoleConfig
	keys.ConsoleURL = alertLink(cfg)
	c := console.New(keys, console.Deps{
		Broker: b, Cluster: cfg.BrokerClusterName, StoreDir: cfg.StorePathRootDir, Clock: clockwork.NewRealClock(), Log: p.log, TLS: cfg.TLSClient(zerolog.Nop()),
		Exclusive:   strings.EqualFold(cfg.TLSServerMode, certs.Enforcing) && strings.EqualFold(cfg.TLSServerNeedClientAuth, "require"),
		RestartKeys: restartKeys,
		Metrics:     prometheus.WrapRegistererWith(cfg.Labels(cfg.BrokerClusterName, "broker", cfg.BrokerName), w.Metrics()),
	})
	if hasConsole(cfg) {
		if w.Mount(web.ConsolePath, c); cfg.ConsoleRemoteAccess {
			w.ExposeMounted()
		}
	}
	p.console = c
	return c.Run
}

// extendReport adds the console's part to the Broker's report for mqadmin doctor.
func (p *process) extendReport(report *diagnostics.BrokerReport) {
	if p.console != nil {
		p.console.ExtendReport(report)
	}
}

// alertLink returns the console's address for readers on other hosts, as far as it is known, or "" without a console.
func alertLink(cfg *broker.Config) string {
	if cfg.ConsoleURL != "" || !hasConsole(cfg) {
		return cfg.ConsoleURL
	}
	port := cfg.ExporterConfig
	if host, _ := netip.ParseAddr(port.MetricsPromExporterHost); port.MetricsExporterType == web.Prom && host.IsUnspecified() ||
		port.MetricsExporterType != web.Prom && cfg.ConsoleRemoteAccess {
		port.MetricsExporterType, port.MetricsPromExporterHost = web.Prom, ""
	}
	return port.URL(cfg.BrokerIP1) + web.ConsolePath
}

func consoleCommand() *cobra.Command {
	var file, role string
	cmd := &cobra.Command{Use: "console", Short: "Manage logins to a Broker's web console, and test its alerts"}
	cmd.PersistentFlags().StringVarP(&file, "configFile", "c", "", "the Broker's configuration file, if it uses one")
	user := &cobra.Command{
		Use: "user NAME", Short: "Add or update a user in consoleUsersFile; the password is read from standard input", Args: requireArgs(1, 1, "the name of the user"),
		RunE: func(_ *cobra.Command, args []string) error { return setConsoleUser(file, args[0], role) },
	}
	user.Flags().StringVar(&role, "role", console.RoleRead, "the user's role: read or change")
	cmd.AddCommand(user, &cobra.Command{
		Use: "link", Short: "Print a one-time login link that is valid for 10 minutes", Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error { return printConsoleLink(file) },
	}, &cobra.Command{
		Use: "test-alert", Short: "Send a test alert to consoleWebhookUrl", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return sendTestAlert(cmd.Context(), file) },
	})
	requireSubcommand(cmd)
	return cmd
}

func readBrokerKeys(file string) (cfg broker.Config, err error) {
	readJavaOptions() // called for its side effect: -Duser.home sets HOME
	home, _ := os.UserHomeDir()
	cfg = broker.DefaultConfig()
	if cfg.StorePathRootDir = filepath.Join(home, "store"); file != "" {
		_, err = conf.Load(file, &cfg)
	}
	if err == nil {
		err = applyEnvironment(&cfg)
	}
	cfg.BrokerIP1 = cmp.Or(cfg.BrokerIP1, thisHost().IP)
	return cfg, err
}

func sendTestAlert(ctx context.Context, file string) error {
	cfg, err := readBrokerKeys(file)
	if err = cmp.Or(err, cfg.ConsoleConfig.Validate()); err != nil {
		return err
	}
	if cfg.ConsoleWebhookURL == "" {
		return errors.New("consoleWebhookUrl is not set: set it in the Broker's configuration file and pass that file with -c")
	}
	sender := webhook.New(webhook.Config{
		URL: cfg.ConsoleWebhookURL, Format: cfg.ConsoleWebhookFormat, Secret: cfg.ConsoleWebhookSecret,
		Cluster: cfg.BrokerClusterName, Source: cfg.AdvertisedAddr(), ConsoleURL: alertLink(&cfg),
	}, clockwork.NewRealClock(), zerolog.Nop())
	if err = sender.Test(ctx, "This is a test alert. No action is needed."); err != nil {
		return errors.New(i18n.English.Text(err.Error())) // the receiver's text may contain terminal controls
	}
	fmt.Printf("The webhook accepted a test alert in the format %s.\n", sender.Status().Format)
	return nil
}

// consoleConfig returns the configuration of a Broker whose console has its own logins.
func consoleConfig(file string) (broker.Config, error) {
	cfg, err := readBrokerKeys(file)
	switch {
	case err != nil:
	case !hasConsole(&cfg):
		err = errors.New("the console is disabled by consoleType=OFF or metricsExporterType=DISABLE")
	case cfg.AuthenticationEnabled || cfg.ACLEnable:
		err = errors.New("ACL is enabled on this Broker: log in to the console with an ACL account")
	}
	return cfg, err
}

func printConsoleLink(file string) error {
	cfg, err := consoleConfig(file)
	if err != nil {
		return err
	}
	link, err := console.NewLink(cfg.StorePathRootDir, time.Now())
	if err != nil {
		return fmt.Errorf("storePathRootDir: %w; pass the Broker's configuration file with -c", err)
	}
	fmt.Println(strings.TrimSuffix(cmp.Or(cfg.ConsoleURL, cfg.URL(cfg.BrokerIP1)+web.ConsolePath), "/") + "/" + link)
	return nil
}

func setConsoleUser(file, name, role string) error {
	cfg, err := consoleConfig(file)
	if err != nil {
		return err
	}
	if cfg.ConsoleUsersFile == "" {
		return errors.New("consoleUsersFile is not set: set it in the Broker's configuration file and pass that file with -c")
	}
	var password []byte
	if in := int(os.Stdin.Fd()); term.IsTerminal(in) {
		fmt.Fprintf(os.Stderr, "Password of %s: ", name)
		password, err = term.ReadPassword(in)
		fmt.Fprintln(os.Stderr)
	} else {
		password, _, err = bufio.NewReader(os.Stdin).ReadLine()
	}
	if err != nil {
		return fmt.Errorf("no password on standard input: %w", err)
	}
	if err = console.SetUser(cfg.ConsoleUsersFile, name, role, string(password)); err == nil {
		fmt.Printf("%s has the role %s in %s\n", name, role, cfg.ConsoleUsersFile)
	}
	return err
}
