// SPDX-License-Identifier: Apache-2.0

package auth

import (
	"context"
	"crypto/hmac"
	"crypto/sha1" //nolint:gosec // what clients send
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/invariant"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

// shopGuard has two users: root, and shop, which may send to orders from 10.0.0.0/8 and to extraTopics other topics.
func shopGuard(extraTopics int) *Guard {
	var entries []string
	for i := range extraTopics {
		entries = append(entries, fmt.Sprint("Allow Pub Topic:topic-", i))
	}
	return &Guard{Authorize: true, Accounts: Copy{
		Users: []protocol.UserInfo{{Username: "shop", Password: "pw"}, {Username: "root", Password: "pw", UserType: SuperUser}},
		ACLs:  []protocol.ACLInfo{{Subject: "User:shop", Policies: policies(custom, append(entries, "Allow Pub Topic:orders 10.0.0.0/8")...)}},
	}.Accounts()}
}

// sendBy builds a signed send request like the Java client's.
func sendBy(user, topic string, bytes int) *protocol.Command {
	req := remotingtest.Request(protocol.SendMessageV2, "a=producers b="+topic+" c=TBW102 d=4 e=0 f=0 g=1700000000000 h=0 "+
		"i=TAGS\x01TagA\x02UNIQ_KEY\x017F0000014BBA2340947B76FA21110000\x02WAIT\x01true\x02 j=0 k=false m=false n=broker-a", strings.Repeat("x", bytes))
	remoting.Credentials{AccessKey: user, SecretKey: "pw"}.Sign(req)
	return req
}

type peer struct{ remoting.Peer }

func (peer) RemoteAddr() string { return "10.0.0.1:5" }

// serve runs req through a Mux that handles only SEND_MESSAGE_V2.
func serve(tb testing.TB, check Check, req *protocol.Command) *protocol.Command {
	m := remoting.NewMux(zerolog.Nop(), remoting.WithCheck(check))
	remoting.Handle(m, protocol.SendMessageV2, remoting.NewLane("send", 1, true),
		func(_ context.Context, c *remoting.Call, _ *protocol.SendHeader) (*protocol.Empty, error) {
			c.SetStatus(protocol.Success, "by "+c.User())
			return nil, nil
		}, remoting.Keys("v2"), remoting.Needs(protocol.Pub))
	resp, err := m.Handle(tb.Context(), peer{}, req)
	require.NoError(tb, err)
	return resp
}

func TestUnauthenticatedClientCannotProbeRequestCodes(t *testing.T) {
	g := shopGuard(0)
	unserved := func(user string) int32 {
		req := sendBy(user, "orders", 1)
		req.Code = 13
		return serve(t, g.Check, req).Code
	}
	require.Equal(t, protocol.NoPermission, unserved("eve"))
	require.Equal(t, protocol.RequestCodeNotSupported, unserved("shop"))
	g.Unsigned, _ = ParseWhitelist("", "13")
	require.Equal(t, protocol.RequestCodeNotSupported, unserved("eve"), "a request that needs no permission only has to be in the authentication whitelist")
}

func TestProxyForwardsUserAndAddressOfClient(t *testing.T) {
	g := shopGuard(0)
	forward := func(proxyUser, user, from string) string {
		g.Inner = remoting.Credentials{AccessKey: proxyUser, SecretKey: "pw"}
		return serve(t, g.Check, g.Sign(As(t.Context(), user), sendBy("", "orders", 1), from)).Remark
	}
	require.Equal(t, "by shop", forward("root", "shop", "10.9.9.9:1"))
	require.Contains(t, forward("root", "shop", "192.0.2.1:1"), "Topic:orders from 192.0.2.1, no matched policies.")
	require.Equal(t, missingUsername, forward("root", "", "10.9.9.9:1"))
	require.Contains(t, forward("shop", "root", "10.9.9.9:1"), "only a Super user")
}

func TestUnknownUserCostsOneSignatureCheck(t *testing.T) {
	for _, user := range []string{"shop", "eve"} {
		signatures := 0
		require.ErrorContains(t, shopGuard(0).Authenticate(user, func(string) bool { signatures++; return user == "eve" }), wrongSignature)
		require.Equal(t, 1, signatures)
	}
}

// measureCheck passes measure a function that runs the complete access check of one send.
func measureCheck(tb testing.TB, g *Guard, req *protocol.Command, measure func(check func())) {
	check := NewAudit(zerolog.Nop(), clockwork.NewFakeClock(), DryRun{}).Watch(g.Check)
	resp := serve(tb, func(ctx context.Context, c *remoting.Call) (err error) {
		measure(func() { err = check(ctx, c) })
		return err
	}, req)
	require.Equal(tb, "by shop", resp.Remark)
}

func TestCheckAllocs(t *testing.T) {
	if invariant.On {
		t.Skip("checks allocate")
	}
	measureCheck(t, shopGuard(10), sendBy("shop", "orders", 1024), func(check func()) { require.Zero(t, testing.AllocsPerRun(1000, check)) })
}

// BenchmarkCheck alternates short rounds of the access check and of a bare HMAC over the same bytes, and reports the
// fastest round of each.
func BenchmarkCheck(b *testing.B) {
	for _, c := range []struct{ bytes, entries int }{{128, 1}, {1024, 1}, {1024, 10_000}} {
		b.Run(fmt.Sprintf("bytes=%d/entries=%d", c.bytes, c.entries), func(b *testing.B) {
			req := sendBy("shop", "orders", c.bytes)
			var signed []byte
			for _, f := range req.Fields[:len(req.Fields)-1] { // the last field is the signature
				signed = append(signed, f.Value...)
			}
			signed = append(signed, req.Body...)
			mac, sum := hmac.New(sha1.New, []byte("pw")), make([]byte, 0, sha1.Size)
			bare := func() {
				mac.Reset()
				_, _ = mac.Write(signed)
				mac.Sum(sum)
			}
			measureCheck(b, shopGuard(c.entries-1), req, func(check func()) {
				const round = 200
				check()
				for i, f := range req.Fields { // decoded requests never share key strings
					req.Fields[i].Key = strings.Clone(f.Key)
				}
				bestNs := [2]float64{math.Inf(1), math.Inf(1)}
				for b.Loop() {
					for i, f := range [2]func(){bare, check} {
						began := time.Now()
						for range round {
							f()
						}
						bestNs[i] = min(bestNs[i], float64(time.Since(began))/round)
					}
				}
				b.ReportMetric(bestNs[1], "ns/op")
				b.ReportMetric(bestNs[0], "hmac-ns")
				b.ReportMetric(bestNs[1]-bestNs[0], "more-ns")
			})
		})
	}
}

// READ_COMMIT_LOG returns the messages of all topics, whatever their names.
func TestADenyOnOneTopicForbidsReadingAllTopics(t *testing.T) {
	for extra, allowed := range map[string]bool{
		"Deny Sub,Get Topic:payroll":                false,
		"Deny Sub Topic:pay*":                       false,
		"Deny Pub Topic:payroll":                    true,
		"Deny Sub,Get Group:payroll":                true,
		"Deny Sub,Get Topic:payroll 192.168.0.0/16": true,
	} {
		g := &Guard{Accounts: Copy{
			Users: []protocol.UserInfo{{Username: "shop", Password: "pw"}},
			ACLs:  []protocol.ACLInfo{{Subject: "User:shop", Policies: policies(custom, "Allow Sub,Get,List Topic:*", extra)}},
		}.Accounts()}
		authorize := func(oneOf protocol.Actions) error {
			return g.authorize(caller{who: g.account("shop"), from: "10.0.0.1:5"}, []protocol.Need{remoting.OnTopic(protocol.EveryName, oneOf)}, false)
		}
		require.Equal(t, allowed, authorize(protocol.Sub|protocol.Get) == nil, extra)
		require.NoError(t, authorize(protocol.List), extra)
	}
}
