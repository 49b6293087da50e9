// SPDX-License-Identifier: Apache-2.0

package rights

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

var record = flag.Bool("record", false, "run the Java servers and record their verdicts in testdata")

// sender is a way to sign a request, or not to. Each is a column of the tables in testdata.
type sender int

const (
	unsigned sender = iota
	wrongSignature
	othersKey
	changedField
	noPermission
	permitted // has exactly the permissions that the request requires
	senders
)

const columns = "request\t| no signature\twrong signature\tother's key\tchanged field\tno permission\tpermission\n"

// The verdicts of access control, as spelled in testdata. A request that has passed may still fail for other reasons.
const (
	unauthenticated = "stranger"
	denied          = "denied"
	passed          = "passed"
	unserved        = "unserved"
)

type verdicts [senders]string

var (
	authenticationError = regexp.MustCompile(`(?i)username cannot be null|check signature failed|No accessKey is configured|authentication header|authentication failed`)
	authorizationError  = regexp.MustCompile(`has no permission to access|No default permission|Need admin permission|authorization context|does not match consumer group|is null\.$|Authorization failed`)
)

func verdictOf(text string, served bool) string {
	switch {
	case authenticationError.MatchString(text):
		return unauthenticated
	case authorizationError.MatchString(text):
		return denied
	case served:
		return passed
	}
	return unserved
}

// expectedFor returns the expected verdicts for a request that requires these permissions.
func expectedFor(needs string) verdicts {
	switch needs {
	case unserved:
		return verdicts{unauthenticated, unauthenticated, unauthenticated, unauthenticated, unserved, unserved}
	case "":
		return verdicts{unauthenticated, unauthenticated, unauthenticated, unauthenticated, passed, passed}
	}
	return verdicts{unauthenticated, unauthenticated, unauthenticated, unauthenticated, denied, passed}
}

// expected returns the expected verdicts for a request to the Broker. With ACL 1.0, every account gets filtered lists.
func (c *securedCluster) expected(r request) verdicts {
	lists := []int32{protocol.GetAllTopicConfig, protocol.GetAllSubscriptionGroupConfig, protocol.GetSystemTopicListFromBroker}
	if c.plainACL && slices.Contains(lists, r.code) {
		return expectedFor("")
	}
	return expectedFor(r.needs)
}

// keys returns the credentials that the sender signs with. user is the user who has the required permissions.
func (s sender) keys(user string) remoting.Credentials {
	return cmp.Or(map[sender]remoting.Credentials{
		wrongSignature: {AccessKey: user, SecretKey: "guessed"},
		othersKey:      {AccessKey: user, SecretKey: secretOf(unprivileged)},
		noPermission:   {AccessKey: unprivileged, SecretKey: secretOf(unprivileged)},
	}[s], remoting.Credentials{AccessKey: user, SecretKey: secretOf(user)})
}

// acl1Requests are supported only with aclEnable=true.
var acl1Requests = []request{
	{protocol.UpdateAndCreateAclConfig, "accessKey=newcomer secretKey=12345678", "", "Cluster: Update", ""},
	{protocol.DeleteAclConfig, "accessKey=newcomer", "", "Cluster: Update", ""},
	{protocol.GetBrokerClusterAclInfo, "", "", "Cluster: Get", ""},
	{protocol.UpdateGlobalWhiteAddrsConfig, "globalWhiteAddrs=127.0.0.9", "", "Cluster: Update", ""},
	{protocol.GetBrokerClusterAclConfig, "", "", "Cluster: Get", ""},
}

// withAllCodes adds a row for each request code that has none, and returns a unique name for every row.
func withAllCodes(served []request) (rows []request, names []string) {
	rows = slices.Clone(served)
	protocol.RequestCodes(func(code int32, _ string) {
		if !slices.ContainsFunc(served, func(r request) bool { return r.code == code }) {
			rows = append(rows, request{code: code, needs: unserved})
		}
	})
	slices.SortFunc(rows[len(served):], func(a, b request) int { return cmp.Compare(a.code, b.code) })
	times := map[int32]int{}
	for _, r := range rows {
		times[r.code]++
		names = append(names, strings.TrimSuffix(fmt.Sprintf("%s#%d", protocol.RequestName(r.code), times[r.code]), "#1"))
	}
	return rows, names
}

// securedCluster is a cluster with access control, a user for every row, and the messages that rows refer to.
type securedCluster struct {
	*target.Cluster
	t            *testing.T
	client       *remoting.Client
	placeholders *strings.Replacer
	plainACL     bool
}

func startSecured(t *testing.T, kind target.Kind, o target.Options) *securedCluster {
	c := &securedCluster{Cluster: target.New(t, kind, o), t: t, placeholders: strings.NewReplacer(), plainACL: o.PlainACL != "",
		client: remoting.NewClient(remoting.DefaultClientConfig(), nil, zerolog.Nop(), new(net.Dialer).DialContext)}
	t.Cleanup(func() { c.client.Close() })
	if o.PlainACL == "" {
		c.createUsers()
	}
	c.byRoot(protocol.UpdateAndCreateTopic, "topic=T defaultTopic=TBW102 readQueueNums=4 writeQueueNums=4 perm=6 topicFilterType=SINGLE_TAG order=false", "")
	c.byRoot(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G"}`)
	require.NoError(t, c.WaitRoute("T"))
	store := func(fields string) (id, phyOffset string) {
		id, _ = c.byRoot(protocol.SendMessage, "topic=T"+send+fields, "m").Field("msgId")
		_, at, err := message.ParseOffsetMsgID(id)
		require.NoError(t, err)
		return id, strconv.FormatInt(at, 10)
	}
	id, stored := store(" properties=KEYS\x01k\x02")
	_, half := store(" sysFlag=4 properties=TRAN_MSG\x01true\x02PGROUP\x01P\x02")
	// Permitted requests are executed, so the Broker addresses in them must point to this cluster.
	c.placeholders = strings.NewReplacer("MESSAGE", stored, "=ID", "="+id, "HALF", half, "192.0.2.1:10911", c.Broker.Addr, "10.0.0.1:1", c.vipAddr(), "10.0.0.1:2", c.vipAddr())
	return c
}

func (c *securedCluster) vipAddr() string {
	at := netip.MustParseAddrPort(c.Broker.Addr)
	return netip.AddrPortFrom(at.Addr(), at.Port()-2).String()
}

func (c *securedCluster) byRoot(code int32, fields, body string) *protocol.Command {
	req := remotingtest.Request(code, fields, body)
	permitted.keys(root).Sign(req)
	resp, err := c.Request(req)
	require.NoError(c.t, err)
	require.Equal(c.t, protocol.Success, resp.Code, resp.Remark)
	return resp
}

// withTimeout uses a short timeout for Java, which never responds to some requests that pass access control.
func (c *securedCluster) withTimeout() (context.Context, context.CancelFunc) {
	if c.Kind == target.Binary {
		return context.WithTimeout(c.t.Context(), time.Minute)
	}
	return context.WithTimeout(c.t.Context(), 10*time.Second)
}

// try sends a request as every kind of sender and returns the verdicts.
func (c *securedCluster) try(addr string, r request, user string) (got verdicts) {
	for s := range senders {
		req := remotingtest.Request(r.code, c.placeholders.Replace(r.fields)+" note=a", r.body)
		if s != unsigned {
			s.keys(user).Sign(req)
		}
		if s == changedField {
			req.SetField("note", "b")
		}
		ctx, cancel := c.withTimeout()
		resp, err := c.client.Call(ctx, addr, req)
		if c.Kind != target.Binary && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			resp, err = new(protocol.Command), nil
		}
		cancel()
		require.NoError(c.t, err, protocol.RequestName(r.code))
		// the controller handlers return "not supported" when elections are off
		handled := c.Kind == target.Binary && r.needs != unserved
		got[s] = verdictOf(resp.Remark, handled || resp.Code != protocol.RequestCodeNotSupported)
	}
	return got
}

// javaVerdicts returns the verdicts of a Java server from file. With -record it first runs the server and rewrites the
// file.
func javaVerdicts(t *testing.T, file string, kind target.Kind, o target.Options, served []request) map[string]verdicts {
	responses := map[string]verdicts{}
	if *record {
		c := startSecured(t, kind, o)
		if o.Proxy != nil {
			responses = c.tryMethods()
		}
		rows, names := withAllCodes(served)
		for i, r := range rows {
			responses[names[i]] = c.try(c.Broker.Addr, r, holderOf(r.needs))
		}
		var text bytes.Buffer
		w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
		fmt.Fprint(w, "# Written by `make access-answers`.\n# "+columns)
		for _, name := range slices.Sorted(maps.Keys(responses)) {
			row := responses[name]
			fmt.Fprintf(w, "%s\t| %s\n", name, strings.Join(row[:], "\t"))
		}
		require.NoError(t, errors.Join(w.Flush(), os.WriteFile(file, text.Bytes(), 0o644)))
	}
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	for line := range strings.Lines(string(text)) {
		if words := strings.Fields(line); words[0] != "#" {
			responses[words[0]] = verdicts(words[2:])
		}
	}
	return responses
}

// compareWithJava requires Java's verdicts. If the permissions are known to differ, only the authentication verdicts
// must match.
func compareWithJava(t *testing.T, java map[string]verdicts, name string, ours verdicts, permissionsDiffer bool) {
	t.Helper()
	switch theirs, recorded := java[name]; {
	case !recorded:
		t.Errorf("%s: no Java verdict is recorded; run make access-answers", name)
	case !slices.Equal(ours[:noPermission], theirs[:noPermission]), ours != theirs && !permissionsDiffer:
		t.Errorf("%s: %v, Java: %v", name, ours, theirs)
	}
}

func requireVerdicts(t *testing.T, what string, got, want verdicts) {
	t.Helper()
	if got != want {
		t.Errorf("%s: %v, wanted %v", what, got, want)
	}
}

// tryBroker sends every request code to the Broker's main port and its VIP port.
func (c *securedCluster) tryBroker(served []request, java map[string]verdicts, permissionsDiffer func(r request, name string) bool) {
	rows, names := withAllCodes(served)
	for i, r := range rows {
		for _, addr := range []string{c.Broker.Addr, c.vipAddr()} {
			got := c.try(addr, r, holderOf(r.needs))
			requireVerdicts(c.t, names[i]+" at "+addr, got, c.expected(r))
			compareWithJava(c.t, java, names[i], got, r.needs == unserved || permissionsDiffer(r, names[i]))
		}
	}
}

// The ledger entry access-rights covers the rows for which Java requires other permissions.
func TestS9EveryRequestWithUsers(t *testing.T) {
	t.Parallel()
	java := javaVerdicts(t, "testdata/java-5.5.1.txt", target.Java, withUsers(target.Java), toBroker)
	c := startSecured(t, target.Binary, withUsers(target.Binary))
	for name, got := range c.tryMethods() {
		requireVerdicts(t, name, got, expectedForMethod(name))
		if name != "GetOffset" && name != "QueryOffset" { // the ledger entry grpc-offsets
			compareWithJava(t, java, name, got, false)
		}
	}
	c.tryBroker(toBroker, java, func(r request, _ string) bool { return r.java != "" })
}

// Java 4.9.7 checks permissions for only a few requests; the ledger entry acl1-rights covers the rest. It has no gRPC.
func TestS9EveryRequestWithAccountsOf4x(t *testing.T) {
	t.Parallel()
	served := slices.Concat(toBroker, acl1Requests)
	java := javaVerdicts(t, "testdata/java-4.9.7.txt", target.Java4, target.Options{PlainACL: plainACL()}, served)
	c := startSecured(t, target.Binary, target.Options{PlainACL: plainACL(), Proxy: map[string]any{}})
	for name, got := range c.tryMethods() {
		requireVerdicts(t, name, got, expectedForMethod(name))
	}
	c.tryBroker(served, java, func(r request, name string) bool {
		ofSendersGroup := r.code == protocol.SendMessageV2 && strings.Contains(r.fields, message.RetryPrefix)
		return java[name][noPermission] != denied || ofSendersGroup
	})
}

// The Java NameServer has no authentication. rocketd's can require it for everything except GET_ requests (ledger:
// access-nameserver).
func TestS9EveryRequestAtTheNameServer(t *testing.T) {
	t.Parallel()
	const inner = "innerClientAuthenticationCredentials"
	o := withUsers(target.Binary)
	o.Names = map[string]string{"namesrvAuthenticationEnabled": "true", inner: o.Broker[inner]}
	c := startSecured(t, target.Binary, o)
	rows, names := withAllCodes(toNames)
	for i, r := range rows {
		switch got := c.try(c.Names.Addr, r, root); {
		case r.needs == unserved:
			require.NotContains(t, got, passed, names[i])
		case strings.HasPrefix(names[i], "GET_"):
			requireVerdicts(t, names[i], got, verdicts{passed, passed, passed, passed, passed, passed})
		default:
			requireVerdicts(t, names[i], got, verdicts{unauthenticated, unauthenticated, unauthenticated, unauthenticated, unauthenticated, passed})
		}
	}
}

// The IP whitelist admits client requests and read-only requests. It grants no admin permission, even with an admin's
// access key.
func TestS13WhitelistGrantsNoAdminPermission(t *testing.T) {
	t.Parallel()
	forClients := regexp.MustCompile(`^(\S+ \S*(Pub|Sub|Get|List)[^ ,]*(, |$))*$`)
	ofAdmins := regexp.MustCompile(`^AUTH_|_ACL_|^CONSUME_MESSAGE_DIRECTLY$`)
	for name, text := range map[string]string{
		"global":     "globalWhiteRemoteAddresses: [127.0.0.*]\n" + plainACL(),
		"an admin's": strings.ReplaceAll(plainACL(), "admin: true", "admin: true, whiteRemoteAddress: 127.0.0.1"),
	} {
		c := startSecured(t, target.Binary, target.Options{PlainACL: text, Proxy: map[string]any{}})
		for method, got := range c.tryMethods() {
			requireVerdicts(t, name+": "+method, got, expectedForMethod(method))
		}
		for _, r := range slices.Concat(toBroker, acl1Requests) {
			want := c.expected(r)
			if forClients.MatchString(r.needs) && !ofAdmins.MatchString(protocol.RequestName(r.code)) {
				want[wrongSignature], want[othersKey], want[changedField] = passed, passed, passed
				if name == "global" {
					want[unsigned], want[noPermission] = passed, passed
				}
			}
			requireVerdicts(t, name+": "+protocol.RequestName(r.code), c.try(c.Broker.Addr, r, root), want)
		}
	}
}
