// SPDX-License-Identifier: Apache-2.0

// admin.go: the `rocketd admin` command, which bin/mqadmin runs. Java: MQAdminStartup.

package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"

	"rocketd/internal/base/certs"
	"rocketd/tools/mqadmin"
)

func adminCommand() *cobra.Command {
	return &cobra.Command{
		Use:                "admin",
		Short:              "Run an mqadmin command, such as doctor or clusterList",
		SuggestFor:         []string{"doctor", "mqadmin"},
		DisableFlagParsing: true,
		Run: func(_ *cobra.Command, args []string) {
			tlsConfig := certs.DefaultTLSConfig()
			warn := func(text string) { fmt.Fprintln(os.Stderr, "warning: "+text) }
			err := applyEnvironment(&tlsConfig)
			if err := errors.Join(err, readJavaOptions().applyTLS(&tlsConfig, warn)); err != nil {
				fmt.Fprintln(os.Stderr, err)
				os.Exit(1)
			}
			setup := mqadmin.Usual(os.Stdout, os.Stderr, os.Getenv)
			setup.TLS = tlsConfig.TLSClient(zerolog.Nop())
			os.Exit(mqadmin.Run(context.Background(), setup, args))
		},
	}
}
