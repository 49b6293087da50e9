// SPDX-License-Identifier: Apache-2.0

package console_test

import (
	"crypto/tls"
	"errors"
	"html"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/tools/console"
)

func (s *site) remote() *site { return s.newBrowser("X-Forwarded-For", "192.0.2.7") }

func (s *site) logIn(name, password string) response {
	return s.post("login", "name="+name+"&password="+password)
}

func TestInvalidRequestsAreRejectedAndChangeNothing(t *testing.T) {
	t.Parallel()
	s := inProcess(t).serve("consoleHosts", "mq.example.com")
	s.backlog(5)
	plan := s.post("plan", skipAll)
	_, fields := plan.form("Cancel")
	for header, status := range map[[2]string]int{
		{"Host", "other.example.com"}: 403, {"Host", "localhost.example.com"}: 403, {"Host", "MQ.example.com:443"}: 401, {"Host", "192.0.2.1"}: 401,
		{"Forwarded", "for=x"}: 401, {"X-Forwarded-Host", "x"}: 401, {"Via", "x"}: 401, {"X-Real-IP", "x"}: 401,
	} {
		require.NotContains(t, s.newBrowser(header[:]...).get("").says(status).raw, "billing")
		s.newBrowser(header[:]...).post("apply", fields).says(status)
	}
	for _, header := range [][]string{{"Origin", "http://example.com"}, {"Origin", "null"}, {"Sec-Fetch-Site", "cross-site"}, {"Sec-Fetch-Site", "same-site"}} {
		s.newBrowser(header...).post("apply", fields).says(403, "another site")
	}
	s.get("apply?" + fields).says(405)
	s.get("plan?" + skipAll).says(405)
	s.get("page.html").says(404)
	s.post("apply", skipAll+"&plan=guessed").says(410)
	for form, status := range map[string]int{
		"change=delete": 400, "%zz": 400, "to=x&" + skipAll: 400, "to=time&" + skipAll: 400, "to=places&place=-1/0/broker-a&" + skipAll: 400,
		"to=places&place=1/9/x&" + skipAll: 409, "group=x&" + skipAll: 404, "change=redrive&group=billing&pick=1/0": 400, "change=discard&group=billing": 400,
		"change=send&topic=orders&body=x&keys=a%02DELAY%011": 400, "change=send&topic=TBW102&body=x": 400, "change=writing&broker=x": 404,
		"change=hand&id=00": 404, "change=recall&broker=broker-a&topic=orders": 409, "body=" + strings.Repeat("x", 257<<10): 400,
	} {
		s.post("plan", form).says(status)
	}
	reader := s.newBrowser().serve("consoleType", "READ")
	reader.post("plan", skipAll).says(403)
	require.NotContains(t, reader.get("group?name=billing").says(200).text, "Reset offset")
	require.Zero(t, s.offset("billing", "orders", 0))
	require.Contains(t, plan.header.Get("Content-Security-Policy"), "default-src 'none'")
	// only the stored plan is used, not the form's other fields
	s.post("apply", fields+"&to=first&group=x").says(200, "broker-a/0 0 5 reset")
}

func TestAnIDLeadsToNoOtherServer(t *testing.T) {
	t.Parallel()
	s := inProcess(t)
	s.backlog(1)
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	defer l.Close()
	s.get("message?id="+message.OffsetMsgID(netip.MustParseAddrPort(l.Addr().String()), 0)).says(200, "No message was found")
	s.get("message?topic=orders&broker=" + l.Addr().String()).says(404)
	l.SetDeadline(time.Now().Add(50 * time.Millisecond))
	_, err = l.Accept()
	require.ErrorIs(t, err, os.ErrDeadlineExceeded)
}

func TestWithoutBodies(t *testing.T) {
	t.Parallel()
	s := inProcess(t).serve("consoleBodies", "false")
	s.topic("orders", 1, "billing")
	id := s.send("orders", 0, "private", "card", "private", "KEYS", "=1+1")
	s.deadLetter("billing", id)
	s.await("", "1 new dead letter")
	for _, path := range []string{"message?id=" + id, "messages?topic=orders", "messages?topic=orders&text=guess", "dead?group=billing", "dead.csv?group=billing"} {
		raw := html.UnescapeString(s.get(path).raw)
		require.Contains(t, raw, "=1+1", path)
		require.NotContains(t, raw, "private", path)
	}
	require.Contains(t, s.get("dead.csv?group=billing").raw, ",'=1+1,")
	s.get("body?id=" + id).says(403)
}

func TestUsersOfAFile(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "users")
	require.NoError(t, errors.Join(console.SetUser(file, "viewer", "read", "password-1"), console.SetUser(file, "operator", "change", "password-2")))
	require.ErrorContains(t, console.SetUser(file, "a:change", "read", "password-1"), "the name")
	s := inProcess(t).serve("consoleUsersFile", file)
	s.get("").says(401)
	s.logIn("viewer", "password-1")
	s.backlog(5)
	viewer, operator := s.remote(), s.remote()
	_, next := viewer.get("group?name=billing").says(401).form("Password")
	viewer.post("login", next+"&name=viewer&password=password-1").says(200, "^billing Consumer group")
	viewer.post("plan", skipAll).says(403)
	for range 5 {
		operator.logIn("operator", "password-1").says(401)
	}
	operator.logIn("operator", "password-2").says(429)
	operator.logIn("nobody", "").says(401)
	s.advance(time.Minute)
	operator.logIn("operator", "password-2").says(200, "Highest lag")
	_, plan := operator.post("plan", skipAll).form("Cancel")
	viewer.post("apply", plan).says(403)
	require.NoError(t, console.SetUser(file, "other", "change", "password-4"))
	s.logIn("other", "password-4").says(200)
	s.post("apply", plan).says(410)
	operator.post("apply", plan).says(200, "reset")
	require.Contains(t, s.log.String(), `"user":"operator","forwardedFor":"192.0.2.7"`)
	require.NotContains(t, s.log.String(), "password-")

	operator.post("logout", "").says(401)
	require.NoError(t, console.SetUser(file, "viewer", "read", "password-3"))
	viewer.get("").says(401)
	viewer.logIn("viewer", "password-3").says(200)
	link, err := console.NewLink(s.store, s.clock.Now())
	require.NoError(t, err)
	s.advance(12 * time.Hour)
	viewer.get("").says(401)
	viewer.get(link).press("Log in").says(401, "has expired")

	secure := s.newBrowser("X-Forwarded-Proto", "https")
	secure.browser.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	got := secure.logIn("viewer", "password-3&next=//example.com/").says(303).header
	require.Equal(t, "./", got.Get("Location"))
	require.Contains(t, got.Get("Set-Cookie"), "HttpOnly; Secure; SameSite=Strict")
}

// rocketd runs `rocketd console` for the cluster's Broker.
func rocketd(c *target.Cluster, input string, args ...string) string {
	cmd := exec.Command("../../build/rocketd", append([]string{"console", "-c", filepath.Join(c.Home, "broker.conf")}, args...)...)
	cmd.Stdin = strings.NewReader(input)
	out, _ := cmd.CombinedOutput()
	return strings.TrimSpace(string(out))
}

func TestTheLinkAndUserCommands(t *testing.T) {
	t.Parallel()
	s, c := built(t, map[string]string{"consoleUsersFile": filepath.Join(t.TempDir(), "users")})
	s.await("", "Brokers online 1 of 1")
	require.Contains(t, s.get("../").raw, "/console/")
	require.Regexp(t, `protocol_type="console",request_code="get_broker_runtime_info"`, s.get("../metrics").raw)
	link, ours := strings.CutPrefix(rocketd(c, "", "link"), s.url)
	require.True(t, ours, link)
	s.remote().get(link + "X").press("Log in").says(401)
	s.remote().get(link).press("Log in").says(200, "Highest lag")
	s.remote().get(link).press("Log in").says(401, "already used")
	require.Contains(t, rocketd(c, "short\n", "user", "viewer"), "at least 8")
	require.Contains(t, rocketd(c, "password-1\n", "user", "viewer"), "viewer has the role read")
	s.remote().logIn("viewer", "password-1").says(200)
	s.get("").says(401)
	s.logIn("viewer", "password-1").says(200)
	// the Broker's certificate is self-signed
	s.browser.Transport = &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	s.url = strings.Replace(s.url, "http", "https", 1)
	s.get("").says(200, "Highest lag")

	off, _ := built(t, map[string]string{"consoleType": "OFF"})
	off.get("").says(404)
}

// The second Broker has no access control, like a Java Broker that trusts the console's requests.
func TestNoWayAroundAccessControl(t *testing.T) {
	t.Parallel()
	users, home := filepath.Join(t.TempDir(), "users"), t.TempDir()
	require.NoError(t, console.SetUser(users, "filed", "change", "password-1"))
	s, c := built(t, map[string]string{
		"authenticationEnabled": "true", "authorizationEnabled": "true", "initAuthenticationUser": `{"username":"root","password":"password-0"}`, "consoleUsersFile": users,
	})
	second, err := c.AddMaster(target.Binary, "broker-b", nil)
	require.NoError(t, err)
	defer second.Stop()
	require.NoError(t, os.CopyFS(home, fstest.MapFS{"conf/tools.yml": {Data: []byte("accessKey: root\nsecretKey: password-0\n")}}))
	tool := func(line string) {
		out, code := s.mqadmin(home, line+" -b "+c.Broker.Addr)
		require.Zero(t, code, "%s: %s", line, out)
	}
	for _, name := range []string{"app", "viewer"} {
		tool("createUser -u " + name + " -p password-2")
	}
	tool("createAcl -s User:viewer -r Cluster:DefaultCluster,Topic:*,Group:* -a Get,List -d Allow")
	tool("updateAcl -s User:viewer -r Topic:wages -a All -d Deny")
	s.admin = s.connect(nil, remoting.Credentials{AccessKey: "root", SecretKey: "password-0"})
	var hidden []string
	for name, addr := range map[string]string{"broker-a": c.Broker.Addr, "broker-b": second.Addr} {
		s.broker = addr
		s.topic("orders", 1, "billing")
		s.topic("wages", 1)
		s.order("orders", 0, 1)
		id := s.send("wages", 0, "private", "KEYS", "wage-1")
		s.send("wages", 0, "private", "KEYS", "wage-2", "DELAY", "18")
		hidden = append(hidden, "message?id="+id, "body?topic=orders&id="+id, "message?topic=wages&broker="+name)
	}
	s.get("").says(401, "access control")
	s.logIn("filed", "password-1").says(401)
	s.logIn("root", "wrong").says(401)
	require.Contains(t, rocketd(c, "", "link"), "ACL is enabled")
	link, _ := console.NewLink(c.StoreDir(), time.Now())
	s.post("login", strings.TrimPrefix(link, "login?")).says(401)
	s.logIn("app", "password-2").says(403, "no permission")

	root := s.newBrowser().logIn("root", "password-0").await("", "2 of 2")
	s.logIn("viewer", "password-2").await("search?q=order-1", "broker-a/0", "broker-b/0")
	for _, path := range append(hidden, "search?q=wage-1", "messages?key=wage-2", "messages?topic=wages", "messages?topic=wages&key=wage-1") {
		s.until(func() string { return path }, func() bool { return strings.Contains(root.get(path).raw, "private") })
		require.NotContains(t, s.get(path).raw, "private", path)
	}
	for _, form := range []string{skipAll, "change=writing&broker=broker-b", "change=send&topic=orders&body=x"} {
		s.post("plan", form).says(403, "no permission")
	}
	tool("updateAcl -s User:viewer -r Topic:orders,Group:billing -a Get,Update -d Allow")
	plan := s.post("plan", skipAll).says(200)
	tool("deleteAcl -s User:viewer -r Group:billing")
	plan.confirm().says(403, "nothing was changed", "no permission")
	root.post("plan", skipAll).confirm().says(200, "reset: 2 of 2")
	tool("updateUser -u viewer -p password-3")
	s.get("").says(401)
	audit, _ := os.ReadFile(filepath.Join(c.Home, "logs/rocketmqlogs/auth_audit.log"))
	require.Regexp(t, `done .*user=root .*Reset billing in orders`, string(audit))
}

func TestOnlyNamedBrokersGetSignatures(t *testing.T) {
	t.Parallel()
	for named, want := range map[string]string{"": "broker-b rejects queries.*add 127.0.0.1 to consoleBrokers.*username cannot be null", "mq2, 127.0.0.0/8": "2 of 2"} {
		keys := map[string]string{"authenticationEnabled": "true", "innerClientAuthenticationCredentials": `{"accessKey":"inner","secretKey":"password-0"}`, "consoleBrokers": named}
		s, c := built(t, keys)
		second, err := c.AddMaster(target.Binary, "broker-b", keys)
		require.NoError(t, err)
		defer second.Stop()
		s.logIn("inner", "password-0").await("", want)
		s.post("plan", "change=user&name=inner&type=Normal&status=enable").says(409, "authenticate to each other")
	}
}

func TestOnlyAdminsOfPlainACLCanLogIn(t *testing.T) {
	t.Parallel()
	s, _ := builtWith(t, target.Options{PlainACL: `globalWhiteRemoteAddresses: [127.0.0.1]
accounts:
- {accessKey: operator, secretKey: password-0, admin: true}
- {accessKey: program, secretKey: password-1, defaultTopicPerm: SUB, defaultGroupPerm: SUB}
`})
	s.get("").says(401)
	s.logIn("program", "password-1").says(403)
	s.logIn("operator", "password-1").says(401)
	s.logIn("operator", "password-0").await("", "Brokers online 1 of 1")
}
