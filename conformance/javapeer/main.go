// SPDX-License-Identifier: Apache-2.0

// Command javapeer runs one Java NameServer and Broker for all test processes of a run. It writes their addresses to
// FILE and stops them when its standard input is closed. If FILE.keep exists at that time, their logs and store are
// kept. RELEASE selects an earlier release of Apache RocketMQ.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"rocketd/conformance/target"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "javapeer:", err)
		os.Exit(1)
	}
}

func run() error {
	o := target.SharedOptions
	if len(os.Args) == 3 && slices.Contains(target.Releases, os.Args[2]) {
		o.Release = os.Args[2]
	} else if len(os.Args) != 2 {
		return fmt.Errorf("usage: javapeer FILE [RELEASE], where RELEASE is one of %v", target.Releases)
	}
	c, err := target.Start(target.Java, o)
	if err != nil {
		return err
	}
	c.Broker.Prioritize()
	if err := c.Publish(os.Args[1]); err != nil {
		return errors.Join(err, c.Close(false))
	}
	_, err = io.Copy(io.Discard, os.Stdin)
	_, absent := os.Stat(os.Args[1] + ".keep")
	keep := err != nil || absent == nil
	if keep {
		fmt.Println("the logs and the store of the Java servers are kept in " + c.Home)
	}
	return errors.Join(err, c.Close(keep))
}
