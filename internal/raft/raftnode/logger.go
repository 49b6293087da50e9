// SPDX-License-Identifier: Apache-2.0

// logger.go: writes Raft's log output to the server log, at debug level because it repeats what rocketd logs itself.

package raftnode

import (
	"bytes"

	"github.com/hashicorp/go-hclog"
	"github.com/rs/zerolog"
)

type logWriter struct{ log zerolog.Logger }

func newRaftLogger(log zerolog.Logger) hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{Level: hclog.Info, Output: logWriter{log}, DisableTime: true})
}

func (j logWriter) Write(line []byte) (int, error) {
	j.log.Debug().Msg(string(bytes.TrimSpace(line)))
	return len(line), nil
}
