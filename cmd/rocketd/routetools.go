// SPDX-License-Identifier: Apache-2.0

// routetools.go: `rocketd route status`, `switch` and `follow`. They query the clusters, not the replicating process.

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/spf13/cobra"

	"rocketd/compat/fastjson"
	"rocketd/tools/replicator"
)

// routeTool adds the -o option and the run function to a `rocketd route` subcommand. The callback do writes a text
// table and returns the same data for JSON output. A result is printed even if do also returns an error.
func routeTool(cmd *cobra.Command, file *string, do func(ctx context.Context, r *replicator.Route, tables io.Writer) (any, error)) *cobra.Command {
	output := cmd.Flags().StringP("output", "o", "text", "text or json")
	cmd.Args = cobra.NoArgs
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *output != "text" && *output != "json" {
			return fmt.Errorf("-o %s: must be text or json", *output)
		}
		cfg, _, err := loadRoute(*file)
		if err != nil {
			return err
		}
		warnings := zerolog.New(io.Discard).Level(zerolog.WarnLevel).Hook(zerolog.HookFunc(func(_ *zerolog.Event, _ zerolog.Level, text string) {
			fmt.Fprintln(cmd.ErrOrStderr(), "warning:", text)
		}))
		r, err := replicator.New(cfg, replicator.Deps{Clock: clockwork.NewRealClock(), Log: warnings})
		if err != nil {
			return err
		}
		defer r.Close()
		if *output == "text" {
			tables := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
			_, err := do(cmd.Context(), r, tables)
			return errors.Join(err, tables.Flush())
		}
		result, failure := do(cmd.Context(), r, io.Discard)
		if result == nil {
			return failure
		}
		text, err := fastjson.Marshal(result)
		fmt.Fprintln(cmd.OutOrStdout(), string(text))
		return errors.Join(failure, err)
	}
	return cmd
}

func routeStatusCommand(file *string) *cobra.Command {
	cmd := &cobra.Command{Use: "status -c FILE", Short: "Show the replication lag of each queue, consumer group offsets, and errors"}
	return routeTool(cmd, file, func(ctx context.Context, r *replicator.Route, tables io.Writer) (any, error) {
		s, err := r.Status(ctx)
		if err != nil {
			return nil, err
		}
		fmt.Fprintf(tables, "#Topic\t#Queue in %s\t#Queue in %s\t#Copied Offset\t#Lag\t#Lag Seconds\t#Group Offsets\n", s.From, s.To)
		for _, q := range s.Queues {
			var groups []string
			for _, g := range q.Groups {
				groups = append(groups, g.Group+" "+orDash(g.FromOffset)+" > "+orDash(g.ToOffset))
			}
			fmt.Fprintf(tables, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", q.Topic, q.From, q.To, orDash(q.Copied), orDash(q.Messages), orDash(q.Seconds), strings.Join(groups, ", "))
		}
		for _, text := range s.Warnings {
			fmt.Fprintln(cmd.ErrOrStderr(), "warning:", text)
		}
		if len(s.Errors) > 0 {
			err = errors.New(strings.Join(s.Errors, "\n"))
		}
		return s, err
	})
}

func routeSwitchCommand(file *string) *cobra.Command {
	cmd := &cobra.Command{Use: "switch -c FILE -g GROUP", Short: "Switch a consumer group to the target cluster, continuing where it stopped in the source"}
	group := cmd.Flags().StringP("group", "g", "", "the consumer group")
	timeout := cmd.Flags().Duration("timeout", time.Minute, "how long to wait for the group's consumers to stop and replication to catch up")
	_ = cmd.MarkFlagRequired("group") // cannot fail: the flag is defined above
	return routeTool(cmd, file, func(ctx context.Context, r *replicator.Route, tables io.Writer) (any, error) {
		moved, err := r.Switch(ctx, *group, *timeout)
		if err != nil {
			return nil, err
		}
		fmt.Fprintln(tables, "#Topic\t#Queue\t#Old Offset\t#New Offset")
		for _, m := range moved {
			fmt.Fprintf(tables, "%s\t%s\t%s\t%d\n", m.Topic, m.Queue, orDash(m.Was), m.Offset)
		}
		return moved, nil
	})
}

func routeFollowCommand(file *string) *cobra.Command {
	cmd := &cobra.Command{Use: "follow -c FILE -g GROUP", Short: "Resume replicating a consumer group's offsets after the group has left the target cluster"}
	group := cmd.Flags().StringP("group", "g", "", "the consumer group")
	_ = cmd.MarkFlagRequired("group") // cannot fail: the flag is defined above
	return routeTool(cmd, file, func(ctx context.Context, r *replicator.Route, tables io.Writer) (any, error) {
		topics, err := r.Follow(ctx, *group)
		if err != nil {
			return nil, err
		}
		fmt.Fprintln(tables, "#Topic\n"+strings.Join(topics, "\n"))
		return topics, nil
	})
}

// orDash formats n, or "-" if n is negative, which means unknown.
func orDash(n int64) string {
	if n < 0 {
		return "-"
	}
	return strconv.FormatInt(n, 10)
}
