// SPDX-License-Identifier: Apache-2.0

// archiveexport.go: `rocketd archive export`, which prints a topic's archived messages as JSON Lines.

package main

import (
	"bufio"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/spf13/cobra"

	"rocketd/store/archive"
	"rocketd/tools/adminclient"
)

func archiveExportCommand(file *string) *cobra.Command {
	var s archive.Selection
	var from, to string
	cmd := &cobra.Command{
		Use: "export TOPIC", Short: "Print a topic's archived messages with their bodies, as JSON Lines; needs no store", Args: requireArgs(1, 1, "the topic"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			s.Topic = args[0]
			if s.FromMs, err = parseExportTime("--from", from, 0); err != nil {
				return err
			}
			if s.ToMs, err = parseExportTime("--to", to, math.MaxInt64); err != nil {
				return err
			}
			if s.FromMs >= s.ToMs {
				return errors.New("--from must be before --to")
			}
			a, err := readArchive(cmd, *file)
			if err != nil {
				return err
			}
			return a.export(cmd, s)
		},
	}
	cmd.Flags().StringVar(&from, "from", "", "the first store time: a date in the local time zone, or a time such as 2026-03-01T12:00:00+08:00")
	cmd.Flags().StringVar(&to, "to", "", "the store time before which the export ends")
	cmd.Flags().BoolVar(&s.Unserved, "abandoned", false, "read the abandoned and foreign objects instead of those that the Broker serves")
	return cmd
}

func parseExportTime(option, text string, otherwise int64) (int64, error) {
	if text == "" {
		return otherwise, nil
	}
	for _, layout := range []string{time.RFC3339, time.DateOnly} {
		if t, err := time.ParseInLocation(layout, text, time.Local); err == nil {
			return t.UnixMilli(), nil
		}
	}
	return 0, fmt.Errorf("%s %q: use the form 2026-03-01 or 2026-03-01T12:00:00+08:00", option, text)
}

func (a brokerArchive) export(cmd *cobra.Command, s archive.Selection) error {
	if err := a.checkNotEmpty(); err != nil {
		return err
	}
	out, progress := bufio.NewWriterSize(cmd.OutOrStdout(), 64<<10), &progressLine{to: cmd.ErrOrStderr()}
	var messages, read, objects int
	show := func(done, total int) {
		read, objects = done, total
		progress.printf("searched %d of %d objects, exported %d messages", read, objects, messages)
	}
	unreadable, err := a.Export(cmd.Context(), s, show, func(record []byte) error {
		messages++
		show(read, objects)
		return adminclient.WriteRecordJSONL(out, record, a.cfg.BrokerName)
	})
	for _, failure := range unreadable {
		fmt.Fprintln(progress.to, "Not recovered:", failure)
	}
	if n := len(a.Unserved()); n > 0 && !s.Unserved {
		fmt.Fprintf(progress.to, "Not searched: %d objects that are abandoned or not in the manifest; --abandoned exports their messages\n", n)
	}
	switch err = errors.Join(err, out.Flush()); {
	case err != nil:
		return fmt.Errorf("the export is incomplete: %w", err)
	case len(unreadable) > 0:
		return fmt.Errorf("exported %d messages, but %d objects or blocks are missing or unreadable", messages, len(unreadable))
	case messages == 0:
		return fmt.Errorf("%s has no message of the topic %s in this time range", a.location, s.Topic)
	}
	fmt.Fprintf(progress.to, "Exported %d messages. Those that are only in the commit log are not included.\n", messages)
	return nil
}
