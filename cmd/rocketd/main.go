// SPDX-License-Identifier: Apache-2.0

// Some private CAs issue certificates with negative serial numbers. Java accepts them, and they are no less secure.
//go:debug x509negativeserial=1
// On macOS and Windows, SSL_CERT_FILE does not replace the system's CAs, which webhooks and other TLS clients need.
//go:debug x509sslcertoverrideplatform=0

// Command rocketd contains all servers and admin tools: `rocketd namesrv`, `broker`, `controller`, `proxy`, `standalone`,
// `route`, `admin`, `store`, `console` and `migrate`. The launchers in bin/ have Apache RocketMQ's names and run it.
package main

import (
	"fmt"
	"os"
	_ "time/tzdata" // makes TZ work in containers that have no time zone database

	"github.com/spf13/cobra"

	"rocketd/internal/base/version"
)

func main() {
	limitMemory()
	root := rootCommand()
	root.SetOut(os.Stdout)
	root.SetArgs(proxyArgs(os.Args[1:]))
	if err := root.Execute(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func rootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:           "rocketd",
		Short:         "A drop-in replacement for the Apache RocketMQ NameServer, Broker and Proxy",
		Version:       version.Text(),
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	root.SetVersionTemplate("rocketd {{.Version}}\n")
	root.CompletionOptions.DisableDefaultCmd = true
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if before := cmd.Flags().Args(); cmd.HasSubCommands() && len(before) > 0 {
			return unknownCommand(cmd, before[0])
		}
		return fmt.Errorf("%w; %s --help lists the options", optionError(err), cmd.CommandPath())
	})
	root.AddCommand(namesrvCommand(), brokerCommand(), controllerCommand(), proxyCommand(), standaloneCommand(), routeCommand(), adminCommand(), storeCommand(), consoleCommand(),
		migrateCommand(), archiveCommand(), certificateCommand())
	requireSubcommand(root)
	return root
}

// requireSubcommand makes a parent command print its help without arguments and reject an unknown subcommand.
func requireSubcommand(cmd *cobra.Command) {
	cmd.Args = cobra.ArbitraryArgs
	cmd.SuggestionsMinimumDistance = 2 // suggest commands within this edit distance of a typo
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return cmd.Help()
		}
		return unknownCommand(cmd, args[0])
	}
}

// requireArgs accepts from minimum to maximum positional arguments. what describes them for the error.
func requireArgs(minimum, maximum int, what string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) < minimum || len(args) > maximum {
			return fmt.Errorf("%s needs %s\nusage: %s", cmd.CommandPath(), what, cmd.UseLine())
		}
		return nil
	}
}

func unknownCommand(cmd *cobra.Command, name string) error {
	suggestion := ""
	if near := cmd.SuggestionsFor(name); len(near) > 0 {
		suggestion = " Did you mean " + near[0] + "?"
	}
	return fmt.Errorf("%s has no command %s.%s %[1]s --help lists the commands.", cmd.CommandPath(), name, suggestion) //nolint:staticcheck // sentences for the operator
}
