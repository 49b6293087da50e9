// SPDX-License-Identifier: Apache-2.0

// remedy.go: hints for Java error texts that do not reveal that credentials or TLS are missing.

package mqadmin

import (
	"strings"

	"rocketd/remoting"
)

// suggestRemedy prints the hint for an error, at most once for each command.
func (s *session) suggestRemedy(err error) {
	if err == nil || s.remedySuggested {
		return
	}
	var remedy string
	switch text := err.Error(); {
	case strings.Contains(text, "username cannot be null"), strings.Contains(text, "No accessKey is configured"):
		remedy = "The server requires credentials: set ROCKETMQ_ACCESS_KEY and ROCKETMQ_SECRET_KEY, or both accessKey and secretKey in $ROCKETMQ_HOME/conf/tools.yml."
	case s.setup.TLS == nil && strings.Contains(text, remoting.ErrClosed.Error()):
		remedy = "If the server requires TLS (tls.server.mode=enforcing), set JAVA_OPT=-Dtls.enable=true."
	default:
		return
	}
	s.remedySuggested = true
	s.printError(remedy)
}
