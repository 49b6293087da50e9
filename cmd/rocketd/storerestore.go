// SPDX-License-Identifier: Apache-2.0

// storerestore.go: `rocketd store restore BACKUP`, which copies a backup to storePathRootDir without the state that is unsafe
// once it is outdated.

package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"rocketd/internal/base/vfs"
	"rocketd/store"
	"rocketd/store/archive"
	"rocketd/store/layout"
	"rocketd/store/metadata"
	"rocketd/store/restore"
)

// outdatedFiles would let a restored replica vote twice, or pass for in sync.
var outdatedFiles = []string{"election", "brokerIdentity", "brokerIdentity-temp"}

func storeRestoreCommand(file *string) *cobra.Command {
	var takeOver bool
	cmd := &cobra.Command{
		Use: "restore BACKUP", Short: "Check a backup and copy it to an empty storePathRootDir, without its outdated election state",
		Args: requireArgs(1, 1, "the copy of a store directory"),
		RunE: func(cmd *cobra.Command, args []string) error { return restoreBackup(cmd, args[0], *file, takeOver) },
	}
	cmd.Flags().BoolVar(&takeOver, "take-over", false, takeOverUsage)
	return cmd
}

func restoreBackup(cmd *cobra.Command, backup, file string, takeOver bool) error {
	cfg, err := loadOfflineConfig(file)
	if err != nil {
		return err
	}
	root, out := cfg.StorePathRootDir, cmd.OutOrStdout()
	if err := cmp.Or(restore.CheckEmpty(vfs.OS, cfg.Config), requireOwnerIfRoot(root)); err != nil {
		return err
	}
	if isInside(root, backup) {
		return fmt.Errorf("storePathRootDir=%s is inside the backup", root)
	}
	saved, err := existingStoreConfig(backup, file)
	if err != nil {
		return err
	}
	var a brokerArchive
	if takeOver {
		if a, err = readArchive(cmd, file); err != nil {
			return err
		}
		if related, err := a.BelongsTo(vfs.OS, backup); err != nil || !related {
			return cmp.Or(err, fmt.Errorf("nothing shows that %s belongs to %s: omit --take-over, and see rocketd archive takeover --help", backup, a.location))
		}
	}
	if damaged, err := store.Check(vfs.OS, saved, printFinding, metadata.CheckTables); err != nil || damaged > 0 {
		return cmp.Or(err, fmt.Errorf("%s is damaged, so nothing was restored: run rocketd store repair on a copy of it", backup))
	}
	if err := restore.CheckEmpty(vfs.OS, cfg.Config); err != nil { // a Broker may have started during the check
		return err
	}
	protectNewStore(backup)
	if err := copyStore(backup, root, cfg.ArchiveURL != "", &progressLine{to: cmd.ErrOrStderr()}); err != nil {
		return err
	}
	fmt.Fprintf(out, "Restored %s from %s.\n", root, backup)
	if cfg.EnableControllerMode && pathExists(cfg.StorePathBrokerIdentity) {
		fmt.Fprintf(out, "Remove %s before you start the Broker.\n", cfg.StorePathBrokerIdentity)
	}
	if takeOver {
		return a.requestTakeover(out, archive.TakeoverOptions{})
	} else if cfg.ArchiveURL != "" {
		fmt.Fprintln(out, readOnlyNote)
	}
	return nil
}

// copyStore copies a backup to root, which no Broker opens until the copy is complete.
func copyStore(backup, root string, sharesArchive bool, progress *progressLine) error {
	info, err := os.Stat(backup)
	if err != nil {
		return err
	}
	if !pathExists(root) {
		parent := filepath.Dir(filepath.Clean(root))
		if err := cmp.Or(vfs.MkdirAllSync(vfs.OS, parent), os.Mkdir(root, info.Mode().Perm()|0o700), vfs.OS.SyncDir(parent)); err != nil {
			return err
		}
	}
	if err := layout.BeginRestore(vfs.OS, root); err != nil {
		return err
	}
	err = copyTree(backup, root, outdatedFiles, progress)
	if err == nil && sharesArchive {
		err = archive.MarkAsCopy(vfs.OS, root)
	}
	if err != nil {
		return fmt.Errorf("%w; %s: %w", err, root, layout.ErrIncompleteRestore)
	}
	return layout.FinishRestore(vfs.OS, root)
}

// copyTree durably copies a file or a directory, except for some of its entries. It follows symbolic links.
func copyTree(from, to string, except []string, progress *progressLine) error {
	info, err := os.Stat(from)
	switch {
	case err != nil:
		return err
	case info.Mode().IsRegular():
		progress.printf("copying %s", from)
		partial := to + ".copying" // the directory archive outlasts an interrupted restore, so its objects must be whole
		if err := copySparseFile(from, partial, info); err != nil {
			return err
		}
		return os.Rename(partial, to)
	}
	entries, err := os.ReadDir(from)
	err = cmp.Or(err, os.MkdirAll(to, info.Mode().Perm()|0o700))
	for _, entry := range entries {
		if name := entry.Name(); err == nil && name != "lost+found" && !slices.Contains(except, name) {
			err = copyTree(filepath.Join(from, name), filepath.Join(to, name), nil, progress)
		}
	}
	return cmp.Or(err, vfs.OS.SyncDir(to))
}

// copySparseFile omits blocks of zeros, and keeps the modification time, from which retention counts.
func copySparseFile(from, to string, info fs.FileInfo) error {
	const blockBytes = 32 << 10
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = source.Close() }() // the file was only read
	target, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, info.Mode().Perm()|0o600)
	if err != nil {
		return err
	}
	buf, zeros := make([]byte, blockBytes), make([]byte, blockBytes)
	for at := int64(0); at < info.Size() && err == nil; at += blockBytes {
		block := buf[:min(blockBytes, info.Size()-at)]
		if _, err = io.ReadFull(source, block); err == nil && !bytes.Equal(block, zeros[:len(block)]) {
			_, err = target.WriteAt(block, at)
		}
	}
	return errors.Join(err, target.Truncate(info.Size()), os.Chtimes(to, info.ModTime(), info.ModTime()), target.Sync(), target.Close())
}
