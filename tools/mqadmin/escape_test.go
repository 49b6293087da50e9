// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

func TestUntrustedControlCharactersAreEscaped(t *testing.T) {
	const inJSON, shown = `a\u001b[2J\nb\u009b`, `a\x1b[2J\nb\u009b`
	c := newCluster(t)
	c.script(masterAddr, protocol.AuthListUser, response{body: `[{"username":"` + inJSON + `"}]`})
	c.script(masterAddr, protocol.GetConsumerConnectionList, response{body: `{"connectionSet":[{"clientId":"` + inJSON + `","clientAddr":"h:1"},{"clientId":"` + inJSON + `","clientAddr":"h:2"}]}`})
	c.script(masterAddr, protocol.GetAllProducerInfo, response{body: `{"data":{"g":[{"clientId":"` + inJSON + `"}]}}`})
	for _, line := range []string{"listUser", "consumerConnection -g g1", "producer"} {
		out, errs, _ := c.run(append(strings.Fields(line), "-b", masterAddr)...)
		require.Contains(t, out, shown, line)
		require.NotRegexp(t, "\x1b|\u009b|2J\n", out+errs, line)
	}
	c.script(masterAddr, protocol.AuthListUser, response{code: protocol.SystemError, remark: "a\x1b[2J"})
	_, errs, _ := c.run("listUser", "-b", masterAddr)
	require.Contains(t, errs, `a\x1b[2J`)
}

func TestBodiesKeepTheirLines(t *testing.T) {
	require.Equal(t, "k\\n   a\r\n\tb\\r\\a\n", escapedf("%-5s %s", "k\n", multiline("a\r\n\tb\r\a\n")))
}
