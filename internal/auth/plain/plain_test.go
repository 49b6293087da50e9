// SPDX-License-Identifier: Apache-2.0

package plain

import (
	"encoding/binary"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol"
)

const sample = `# who may do what
globalWhiteRemoteAddresses: # the slaves
  - 10.0.1.*
accounts: # by team
  # the shop
  - accessKey: shop-key
    secretKey: 12345678 # since May
    whiteRemoteAddress:
    admin: false
    defaultTopicPerm: PUB
    topicPerms: # not these
      - salaries=DENY
`

func parseText(text string) (*Rules, error) { return parse([]source{{path: "acl.yml", text: text}}) }

func with(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(sample) }

func TestEncodingsAndYAMLVariantsAreAccepted(t *testing.T) {
	wide, err := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+with("\n", "\r\n"))))
	require.NoError(t, err)
	for name, text := range map[string]string{
		"as it is": sample, "Windows": "\ufeff" + with("\n", "\r\n"), "UTF-16": string(wide), "no last newline": strings.TrimSpace(sample),
		"blanks at the ends": with("\n", " \t\n\n"), "comment in GBK": with("the shop", "\xc9\xcc\xb5\xea"), "markers": "---\n" + sample + "---\n",
		"Java's tag": with("- accessKey", "- !!org.apache.rocketmq.common.PlainAccessConfig\n    accessKey"),
		"spellings":  with("accessKey", "access-key", "secretKey", "secretkey", "false", "No", "12345678", "'12345678'"),
		"empty item": sample + "      -\n", "merge": with("defaultTopicPerm: PUB", "<<: {defaultTopicPerm: PUB, admin: true}"),
	} {
		rules, err := parseText(text)
		require.NoError(t, err, name)
		require.Empty(t, rules.warnings, name)
		require.Equal(t, protocol.PlainACL{GlobalWhiteAddrs: []string{"10.0.1.*"}, Accounts: []protocol.PlainAccount{
			{AccessKey: "shop-key", SecretKey: "12345678", DefaultTopicPerm: "PUB", TopicPerms: []string{"salaries=DENY"}},
		}}, rules.PlainACL, name)
	}
}

func TestErrorsNameTheLineAndHideSecrets(t *testing.T) {
	for text, want := range map[string]string{
		with("12345678", "12345"):        "line 6: accessKey and secretKey",
		with("12345678", "*12345678"):    "a value that begins with * needs quotes",
		with("12345678", "12345678\xe9"): "line 7: save the file as UTF-8",
		with("    admin", "\tadmin"):     "indent with spaces",
		with("false", "perhaps"):         "line 9: expected true or false",
		with("=DENY", ": DENY"):          "line 12: expected a single value",
		with("=DENY", "=DENY,b=PUB"):     "line 12: expected one permission",
		with("10.0.1.*", "localhost"):    `line 3: "localhost" is not an IP address`,
		sample + "---\n" + sample:        "one document",
		"accounts: &a [*a, *a]":          "levels",
		"accounts: [[a, b, c]]":          "line 1: accessKey and secretKey",
	} {
		_, err := parseText(text)
		require.ErrorContains(t, err, want)
		require.ErrorContains(t, err, "acl.yml")
		require.NotContains(t, err.Error(), "12345")
	}
	for text, want := range map[string]string{
		with("topicPerms", "topicPerm"): "line 11: ignored", with("PUB", "pub"): "line 10: unknown permission, treated as DENY",
		with("salaries", "sal*"): "cannot be patterns", sample + "    admin: true\n": "line 9: ignored",
	} {
		rules, err := parseText(text)
		require.NoError(t, err)
		require.Contains(t, strings.Join(rules.warnings, "\n"), want)
	}
}

func TestSecretsThatAreNumbers(t *testing.T) {
	for written, javaValue := range map[string]string{
		"012345670": "2739128", "1_234_567": "1234567", "0x12345678": "305419896", "12345678.0": "1.2345678E7", "012345678": "012345678",
	} {
		rules, err := parseText(with("12345678", written))
		require.NoError(t, err)
		require.Equal(t, javaValue, rules.Accounts[0].SecretKey)
		require.Contains(t, []string{javaValue, rules.Account("shop-key").WrittenSecret}, written)
	}
}

func TestAddressPatterns(t *testing.T) {
	for _, c := range []struct{ pattern, inside, outside string }{
		{"", "", "0.0.0.0 ::"}, {"*", "1.2.3.4 ::1", ""}, {"*.*.*.*", "1.2.3.4 ::1", ""},
		{"10.0.0.1", "10.0.0.1", "10.0.0.10 ::a00:1"}, {"0:0:0:0:0:0:0:1", "::1", "0.0.0.1"},
		{"10.0.0.*", "10.0.0.0 10.0.0.255", "10.0.1.0"}, {"10.0.*.5", "10.0.7.7", "10.1.0.5"},
		{"10.0.0.10-20", "10.0.0.10 10.0.0.20", "10.0.0.9 10.0.0.21"}, {"10.0.1-3.*", "10.0.3.255", "10.0.4.0"},
		{"10.0.0.{1,3}", "10.0.0.1 10.0.0.3", "10.0.0.2"}, {"10.0.0.1, 10.0.1.{2, 3}", "10.0.0.1 10.0.1.3", "10.0.0.3"},
		{"10.0.0.9/29", "10.0.0.8 10.0.0.15", "10.0.0.7 10.0.0.16"}, {"2001:db8::*", "2001:db8::ffff", "2001:db8::1:0"},
		{"2001:db8:*", "2001:db8:7::1", "2001:db9::"}, {"2001:db8:0:0:0:0:0:1-20", "2001:db8::1f", "2001:db8::21"},
		{"2001:db8::{1,2}", "2001:db8::2", "2001:db8::3"},
	} {
		whitelist, err := parseAddresses(c.pattern)
		require.NoError(t, err)
		require.False(t, whitelist.has(netip.Addr{}))
		for want, addrs := range map[bool]string{true: c.inside, false: c.outside} {
			for addr := range strings.FieldsSeq(addrs) {
				require.Equal(t, want, whitelist.has(netip.MustParseAddr(addr)), "%s in %s", addr, c.pattern)
			}
		}
	}
	for pattern := range strings.FieldsSeq("10.0.* *.168.0.1 10.0.0.300 10.0.0.9-1 10.0.0.1-300 10.0.0.{1,2 10.0.0.1* my-host 10.0.0.1-10.0.0.9") {
		_, err := parseAddresses(pattern)
		require.Error(t, err, pattern)
	}
}

func newFiles(t *testing.T) (f *Files, save func(name, text string)) {
	conf := t.TempDir()
	f = &Files{FS: vfs.OS, Clock: clockwork.NewFakeClock(), Main: filepath.Join(conf, "plain_acl.yml"), Folder: filepath.Join(conf, "acl")}
	return f, func(name, text string) {
		path := filepath.Join(conf, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	}
}

func TestReloadIsAtomic(t *testing.T) {
	f, save := newFiles(t)
	save("plain_acl.yml", sample)
	save("acl/.#lock.yml", "{")
	require.NoError(t, f.Load())
	before := f.Rules()
	half, _, _ := strings.Cut(sample, "    topicPerms")
	save("plain_acl.yml", half)
	require.NoError(t, f.poll())
	require.Same(t, before, f.Rules(), "a file that is being written")

	save("acl/team/a.yaml", "{")
	require.NoError(t, f.poll())
	require.ErrorContains(t, f.poll(), "a.yaml")
	require.Same(t, before, f.Rules())

	pollTwice := func() {
		require.NoError(t, f.poll())
		require.NoError(t, f.poll())
	}
	save("acl/team/a.yaml", with("12345678", "read-first"))
	pollTwice()
	require.Equal(t, "read-first", f.Rules().Account("shop-key").SecretKey)
	require.NoError(t, os.RemoveAll(f.Folder))
	save("plain_acl.yml", "")
	pollTwice()
	require.Nil(t, f.Rules().Account("shop-key"))
	require.False(t, f.Rules().IsWhite(netip.MustParseAddr("10.0.1.1"), ""))
}

func TestEditsChangeOnlyTheNamedAccount(t *testing.T) {
	f, save := newFiles(t)
	save("acl/a.yml", with("- accessKey", "- &shop\n    accessKey")+"  - {<<: *shop, accessKey: like-shop}\n")
	save("acl/b.yml", sample)
	require.NoError(t, f.Put(&protocol.PlainAccountHeader{AccessKey: "shop-key", SecretKey: "012345670", Admin: true, TopicPerms: new("")}))
	require.Equal(t, protocol.PlainAccount{AccessKey: "shop-key", SecretKey: "012345670", Admin: true, DefaultTopicPerm: "PUB"}, f.Rules().Accounts[0])
	require.False(t, f.Rules().Account("like-shop").Admin)
	text, err := os.ReadFile(filepath.Join(f.Folder, "a.yml"))
	require.NoError(t, err)
	require.Contains(t, string(text), "# who may do what")
	require.Contains(t, string(text), `"012345670" # since May`)

	const odd = "x\"\n    admin: true # 密"
	require.NoError(t, f.Put(&protocol.PlainAccountHeader{AccessKey: odd, SecretKey: odd}))
	info, err := os.Stat(f.Main)
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o600), info.Mode())
	require.Error(t, f.SetWhite(&protocol.WhiteAddrsHeader{GlobalWhiteAddrs: "nowhere"}))
	save("tools.yml", "")
	require.Error(t, f.SetWhite(&protocol.WhiteAddrsHeader{GlobalWhiteAddrs: "*", File: f.Folder + "/../tools.yml"}))
	require.NoError(t, f.Delete("shop-key"))

	require.NoError(t, f.Load())
	require.Nil(t, f.Rules().Account("shop-key"), "the duplicate definition is deleted too")
	require.Equal(t, protocol.PlainAccount{AccessKey: odd, SecretKey: odd}, f.Rules().Account(odd).PlainAccount)
	require.EqualValues(t, 1, f.Rules().Versions[f.Main].Counter)
}
