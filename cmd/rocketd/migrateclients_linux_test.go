// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMigrateCheckNamesSlavesThatMustAuthenticate(t *testing.T) {
	const acl1 = "aclEnable=true\n"
	for _, c := range []struct {
		keys, whitelist string
		named           bool
	}{
		{"", "", false},
		{acl1, "10.0.0.1", true},
		{acl1, "127.0.0.1", false},
		{acl1 + "innerLinkPlainAddresses=127.0.0.1\n", "10.0.0.1", false},
		{acl1 + "innerLinkMode=plain\n", "10.0.0.1", false},
	} {
		in := &installation{t: t, home: t.TempDir(), port: freeBrokerPort(t)}
		in.write("broker.conf", fmt.Sprintf("brokerIP1=127.0.0.1\nbindAddress=127.0.0.1\nflushDiskType=ASYNC_FLUSH\nlistenPort=%d\n%s", in.port, c.keys))
		in.write("conf/plain_acl.yml", "globalWhiteRemoteAddresses: ["+c.whitelist+"]")
		master, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", in.port+1))
		require.NoError(t, err)
		slave, err := net.Dial("tcp", master.Addr().String())
		require.NoError(t, err)
		out, _ := in.command("migrate", "check", "--new-store").CombinedOutput() // the busy port may fail the check
		require.NoError(t, slave.Close())
		require.NoError(t, master.Close())
		text := strings.Join(strings.Fields(string(out)), " ")
		require.Equal(t, c.named, strings.Contains(text, "slaves are connected (127.0.0.1)"), "%+v: %s", c, out)
	}
}
