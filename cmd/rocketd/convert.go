// SPDX-License-Identifier: Apache-2.0

// convert.go: converts a store's RocksDB data before its Broker starts, and `rocketd migrate back`.

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"runtime/debug"
	"strconv"
	"strings"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/spf13/cobra"

	"rocketd/broker"
	"rocketd/internal/base/vfs"
	"rocketd/store"
	"rocketd/store/rocksdb/convert"
)

func convertOptions(cfg broker.Config, file string, log zerolog.Logger) convert.Options {
	cfg, _ = cfg.WithDLedger(zerolog.Nop()) // the callers report an invalid configuration
	return convert.Options{
		FS: vfs.OS, Clock: clockwork.NewRealClock(), Log: log.With().Str("part", "convert").Logger(), Store: cfg.Config, Keys: propertiesOf(file),
		FixedMaster: cfg.BrokerRole != store.Slave && cfg.ElectionVoters == "" && !cfg.EnableControllerMode,
	}
}

// convertingBroker converts the store before the Broker opens it or takes part in an election.
type convertingBroker struct {
	brokerServer
	options convert.Options
}

func (b convertingBroker) Run(ctx context.Context) error {
	switch report, err := convert.Run(ctx, b.options); {
	case errors.Is(err, context.Canceled):
		b.options.Log.Info().Msg("the Broker was stopped while it converted the RocksDB data; the store is unchanged")
		return nil
	case err != nil:
		return err
	case report.Archive != "":
		debug.FreeOSMemory()
	}
	return b.brokerServer.Run(ctx)
}

const migrateBackHelp = `Prepares the store of a stopped or killed rocketd Broker for Apache RocketMQ.

It recovers the store if necessary, applies the metadata journals, gives every light queue its files, and writes the users
and ACLs to Java's databases, with clear-text passwords. It fails if Apache RocketMQ would miss messages or offsets, and
lists the keys that you must remove from the configuration. You can repeat it, or start rocketd again afterwards.

Run it as the Broker's user, with the configuration file that Apache RocketMQ will use.`

func migrateBackCommand() *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use: "back [-c broker.conf]", Short: "Prepare the store of a stopped Broker for Apache RocketMQ", Long: migrateBackHelp,
		Args: requireArgs(0, 0, "the configuration file as an option: -c broker.conf"),
		RunE: func(cmd *cobra.Command, _ []string) error { return migrateBack(&o, cmd.OutOrStdout()) },
	}
	cmd.Flags().StringVarP(&o.file, "configFile", "c", "", "the Broker's configuration file")
	return cmd
}

func migrateBack(o *options, w io.Writer) error {
	p := newProcess()
	p.log, p.terminalLog = zerolog.Nop(), zerolog.Nop()
	cfg, _, err := o.brokerConfig(p, nil, false)
	if err == nil {
		_, err = cfg.WithDLedger(p.log)
		err = errors.Join(err, requireOwner(cfg.StorePathRootDir+"/rocketd.mark"))
	}
	if err != nil {
		return err
	}
	protectNewStore(cfg.StorePathRootDir)
	report, err := convert.Back(context.Background(), convertOptions(cfg, o.file, p.log), maxMappings())
	if keys, ok := errors.AsType[convert.KeysError](err); ok {
		return fmt.Errorf("with RocksDB enabled, Apache RocketMQ would miss data that rocketd keeps in files; remove these keys from %s and run the command again: %w", o.file, keys)
	} else if err != nil {
		return err
	}
	fmt.Fprintf(w, "Store: %s\n", cfg.StorePathRootDir)
	printSection(w, "Prepared", report.Counts)
	printSection(w, "Warnings", append(report.Warnings, archiveOf(cfg).rollbackWarnings(context.Background())...))
	_, err = fmt.Fprintln(w, "\nOK: start Apache RocketMQ with this configuration and store.")
	return err
}

// maxMappings returns how many files a process can map.
func maxMappings() int {
	text, _ := os.ReadFile("/proc/sys/vm/max_map_count") // only Linux has this limit
	n, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	return cmp.Or(n, math.MaxInt)
}
