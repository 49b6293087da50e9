// SPDX-License-Identifier: Apache-2.0

// archive.go: `rocketd archive restore|takeover`, and what they share with export. These commands only read the archive.

package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/spf13/cobra"

	"rocketd/broker"
	"rocketd/internal/base/vfs"
	"rocketd/store"
	"rocketd/store/archive"
	"rocketd/store/layout"
	"rocketd/store/restore"
)

const (
	takeOverUsage = "replace the archive's owner, which must be lost or stopped for good; otherwise the Broker only reads the archive"
	readOnlyNote  = "The Broker will only read the archive. If it replaces the owner, run rocketd archive takeover."
)

func archiveCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "archive", Short: "Restore a Broker from its archive, export archived messages, or take over an archive"}
	var file string
	cmd.PersistentFlags().StringVarP(&file, "configFile", "c", "", "the Broker's configuration file")
	cmd.AddCommand(archiveRestoreCommand(&file), archiveExportCommand(&file), archiveTakeoverCommand(&file))
	requireSubcommand(cmd)
	return cmd
}

// brokerArchive is the archive of a configured Broker.
type brokerArchive struct {
	*archive.Contents
	cfg      broker.Config
	location string
}

// loadOfflineConfig returns the configuration with which the Broker opens its store.
func loadOfflineConfig(file string) (broker.Config, error) {
	cfg, err := loadStoreKeys(file)
	cfg.BrokerName, cfg.DLedger = cmp.Or(cfg.BrokerName, thisHost().Name), cfg.EnableDLegerCommitLog
	if err == nil && cfg.ArchiveURL != "" {
		_, _, err = archive.ParseURL(cfg.ArchiveURL)
	}
	return cfg, cmp.Or(err, cfg.Config.Validate())
}

func readArchive(cmd *cobra.Command, file string) (a brokerArchive, err error) {
	if a.cfg, err = loadOfflineConfig(file); err != nil {
		return a, err
	}
	place := archiveOf(a.cfg)
	a.location = place.location
	objects, err := place.open()
	if err == nil {
		a.Contents, err = archive.ReadContents(cmd.Context(), objects)
	}
	if err != nil {
		return a, fmt.Errorf("archive %s: %w", a.location, err)
	}
	return a, nil
}

func (a brokerArchive) checkNotEmpty() error {
	if a.IsEmpty() {
		return fmt.Errorf("%s has no archive: check archiveUrl, brokerClusterName and brokerName in the file given with -c", a.location)
	}
	return nil
}

func (a brokerArchive) requestTakeover(out io.Writer, options archive.TakeoverOptions) error {
	if err := a.RequestTakeover(vfs.OS, a.cfg.StorePathRootDir, options); err != nil {
		return fmt.Errorf("cannot take over %s: %w", a.location, err)
	}
	fmt.Fprintf(out, "The Broker will take over %s when it starts as master, or within two minutes if it is the master now.\n", a.location)
	if a.TimeMs != 0 {
		age := max(time.Since(time.UnixMilli(a.TimeMs)), 0).Round(time.Second)
		fmt.Fprintf(out, "Warning: the owner %s last wrote to the archive %s ago. If that is another Broker and still in use, "+
			"it will lose the archive; to cancel, remove archive.takeover from %s before this Broker runs as master.\n", a.Broker, age, a.cfg.StorePathRootDir)
	}
	return nil
}

// progressLine prints a line every two seconds at most.
type progressLine struct {
	to io.Writer
	at time.Time
}

func (p *progressLine) isDue() bool { return time.Since(p.at) >= 2*time.Second }

func (p *progressLine) printf(format string, args ...any) {
	if p.isDue() {
		p.at = time.Now()
		fmt.Fprintf(p.to, format+"\n", args...)
	}
}

func archiveRestoreCommand(file *string) *cobra.Command {
	var takeOver, dropMissing bool
	cmd := &cobra.Command{
		Use: "restore", Short: "Create the store in an empty storePathRootDir, with the archive's messages, topics, groups and offsets", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			a, err := readArchive(cmd, *file)
			if err != nil {
				return err
			}
			if err := cmp.Or(a.checkNotEmpty(), requireOwnerIfRoot(a.cfg.StorePathRootDir)); err != nil {
				return err
			}
			out, progress := cmd.OutOrStdout(), &progressLine{to: cmd.ErrOrStderr()}
			protectNewStore(a.cfg.StorePathRootDir)
			report, err := restore.FromArchive(cmd.Context(), a.Contents, restore.Options{
				Config: a.cfg.Config, DropMissing: dropMissing,
				Deps:     store.Deps{FS: vfs.OS, Clock: clockwork.NewRealClock(), Log: zerolog.Nop(), Host: store.Host{PID: os.Getpid()}},
				Progress: func(done, total int) { progress.printf("read the index of %d of %d objects", done, total) },
			})
			for _, failure := range report.Unreadable {
				fmt.Fprintln(out, "Not recovered:", failure)
			}
			if errors.Is(err, restore.ErrUnreadable) {
				return fmt.Errorf("nothing was restored, because %w: restore them, or move the unreadable ones away and add --drop-missing", err)
			} else if err != nil {
				return err
			}
			a.printRestored(out, report)
			if takeOver {
				return a.requestTakeover(out, archive.TakeoverOptions{DropMissing: dropMissing})
			} else if a.cfg.ArchiveURL != "" {
				fmt.Fprintln(out, readOnlyNote)
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&takeOver, "take-over", false, takeOverUsage)
	cmd.Flags().BoolVar(&dropMissing, "drop-missing", false, "continue without the objects that are missing; consumers skip their messages")
	return cmd
}

// requireOwnerIfRoot keeps root from creating files in another user's store. Other users may share a volume by its group.
func requireOwnerIfRoot(dir string) error {
	if os.Geteuid() != 0 {
		return nil
	}
	return requireOwner(dir)
}

func (a brokerArchive) printRestored(out io.Writer, r restore.Report) {
	at := func(ms int64) string { return time.UnixMilli(ms).Format(time.RFC3339) }
	var messages int64
	for _, t := range r.Topics {
		if messages += t.Messages; t.Messages > 0 {
			fmt.Fprintf(out, "%s: %d messages, stored until %s\n", t.Name, t.Messages, at(t.LastMs))
		}
	}
	for _, t := range r.Topics {
		if t.Unarchived > 0 {
			fmt.Fprintf(out, "Not recovered: %d messages of %s that are not in the archive\n", t.Unarchived, t.Name)
		}
		if t.Guessed {
			fmt.Fprintf(out, "Not recovered: the configuration of %s; check its queues and attributes\n", t.Name)
		}
	}
	if n := len(a.Unserved()); n > 0 {
		fmt.Fprintf(out, "Not recovered: %d objects of another history; rocketd archive export --abandoned saves their messages\n", n)
	}
	if a.TimeMs == 0 {
		fmt.Fprintln(out, "Not recovered: later messages, groups, offsets and deletions of topics, because rocketd 0.2.0 has not archived them")
	} else {
		fmt.Fprintf(out, "Not recovered: messages and changes after %s, when %s last wrote to the archive\n", at(a.TimeMs), a.Broker)
	}
	fmt.Fprintln(out, "Not recovered: the offsets of groups that began later; they start as new groups, so start consumers before producers")
	fmt.Fprintln(out, "Not recovered: users and ACLs, lite topics, pending delayed and scheduled messages, open transactions")
	fmt.Fprintln(out, "Not recovered: pending retries; reset a group to repeat them")
	fmt.Fprintln(out, "Not verified: the messages, because only the objects' indexes were read; rocketd store check --s3 reads them all")
	fmt.Fprintf(out, "Restored %s with %d messages and the offsets of %d groups.\n", a.cfg.StorePathRootDir, messages, r.Groups)
}

func archiveTakeoverCommand(file *string) *cobra.Command {
	var force, dropMissing bool
	cmd := &cobra.Command{
		Use: "takeover", Short: "Make this master, stopped or running, the owner of its archive; objects that its history lacks are abandoned", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			a, err := readArchive(cmd, *file)
			if err != nil {
				return err
			}
			root := a.cfg.StorePathRootDir
			if !hasStoreFiles(root) {
				return fmt.Errorf("%s has no store: check storePathRootDir, or run rocketd archive restore", root)
			}
			related, err := a.BelongsTo(vfs.OS, root)
			if err = cmp.Or(layout.CheckRestore(vfs.OS, root), err, requireOwnerIfRoot(root)); err != nil {
				return err
			}
			if !related && !force {
				return fmt.Errorf("nothing shows that the store in %s has written %s; if it or its master has, add --force, and otherwise change archiveUrl",
					root, a.location)
			}
			return a.requestTakeover(cmd.OutOrStdout(), archive.TakeoverOptions{DropMissing: dropMissing, Force: force})
		},
	}
	cmd.Flags().BoolVar(&force, "force", false, "the store has written all objects before its commit log, although its archive.* files do not show it")
	cmd.Flags().BoolVar(&dropMissing, "drop-missing", false, "also give up the objects that are missing; consumers skip their messages")
	return cmd
}
