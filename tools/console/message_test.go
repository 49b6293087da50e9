// SPDX-License-Identifier: Apache-2.0

package console

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"crypto/rand"
	"html"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit"
	"rocketd/internal/testing/testkit/bubble"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
)

// send stores a message and returns it as stored. properties has the form "NAME=VALUE;".
func (s *shop) send(sysFlag int32, body, properties string) *adminclient.Message {
	properties = strings.NewReplacer("=", "\x01", ";", "\x02").Replace(properties + "UNIQ_KEY=" + rand.Text() + ";")
	stored, err := s.tool.Store(s.BrokerAddr(), protocol.SendHeader{
		ProducerGroup: "shop", Topic: "orders", DefaultTopic: message.DefaultTopic, SysFlag: sysFlag, Properties: properties, BornTimestampMs: time.Now().UnixMilli(),
	}, []byte(body))
	require.NoError(s.t, err)
	_, at, _ := message.ParseOffsetMsgID(stored.MsgID)
	m, err := s.tool.MessageAt(adminclient.Holder{Addr: s.BrokerAddr()}, "orders", at)
	require.NoError(s.t, err)
	return m
}

// finds waits until a search returns exactly the message m.
func (s *shop) finds(query string, m *adminclient.Message) (page string) {
	s.t.Helper()
	testkit.Eventually(s.t, func() bool { page = s.page("messages?" + query); return strings.Contains(page, ">"+m.ID()+"<") }, "the message is found")
	require.Equal(s.t, 1, strings.Count(page, `href="message?`), query)
	return page
}

func TestCompressedBodiesAreShownSearchedAndSaved(t *testing.T) {
	s := newShop(t)
	var packed bytes.Buffer
	zstdWriter, err := zstd.NewWriter(&packed)
	require.NoError(t, err)
	for name, kind := range map[string]struct {
		flag int32
		io.WriteCloser
	}{
		"lz4": {message.CompressLZ4, lz4.NewWriter(&packed)}, "zstd": {message.CompressZSTD, zstdWriter}, "gzip": {0, gzip.NewWriter(&packed)},
		"zlib": {message.CompressZLIB, zlib.NewWriter(&packed)}, "unnamed": {0, zlib.NewWriter(&packed)},
	} {
		packed.Reset()
		body := strings.Repeat("订单 "+name+" ", 1000) + "last-" + name
		_, err := io.WriteString(kind, body)
		require.NoError(t, err)
		require.NoError(t, kind.Close())
		m := s.send(message.FlagCompressed|kind.flag, packed.String(), "")
		require.Contains(t, s.page("message?id="+m.MsgID), body, name)
		require.Equal(t, body, s.page("body?id="+m.MsgID), name)
		s.finds("topic=orders&text=last-"+name, m)

		half := packed.String()[:packed.Len()/2]
		m = s.send(message.FlagCompressed|kind.flag, half, "")
		require.Contains(t, s.page("message?id="+m.MsgID), "cannot decompress it", name)
		file := s.request(http.MethodGet, "body?id="+m.MsgID, "")
		require.Equal(t, []string{"attachment; filename=body.packed", half}, []string{file.Header().Get("Content-Disposition"), file.Body.String()}, name)
	}
}

func TestPendingMessagesAreFound(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newShop(t)
		s.CreateTopic("others", 1)
		delayed := s.send(0, "x", "KEYS=delayed;DELAY=14;")
		for _, m := range []*adminclient.Message{delayed, s.send(0, "x", "KEYS=timed;TIMER_DELAY_SEC=3600;"), s.send(message.TranPrepared, "x", "KEYS=open;TRAN_MSG=true;PGROUP=shop;")} {
			s.finds("key="+m.Keys(), m)
			s.finds("topic=orders&key="+m.ID(), m)
			require.Contains(t, s.page("messages?topic=others&key="+m.Keys()), "No message was found")
		}
		s.advance(11 * time.Minute)
		testkit.Eventually(t, func() bool { return !strings.Contains(s.finds("key=delayed", delayed), message.ScheduleTopic) }, "the delivered message replaces the delayed one")
	})
}

func TestKeysAndTimesFindAMessageAsPagesShowThem(t *testing.T) {
	s := newShop(t)
	s.send(0, "x", "KEYS=red small;")
	m := s.send(0, "x", "KEYS=red large;TAGS=hat;")
	s.finds("key=red+large", m)
	second := time.UnixMilli(m.StoreTimestampMs).Format("2006-01-02T15:04:05")
	s.finds("topic=orders&tag=hat&from="+second+"&to="+second, m)
}

func TestFieldsAndFindingsNameTheirTimeZone(t *testing.T) {
	s := newShop(t)
	s.deadLetter(s.order(1))
	s.refresh()
	for path, count := range map[string]int{"messages": 2, "offsets?group=billing": 1, "": 1} {
		require.Equal(t, count, strings.Count(html.UnescapeString(s.page(path)), time.Now().Format("(UTC-07:00)")), path)
	}
}

// The send response for a delayed message has the ID of its record in the system topic.
func TestTheTraceOfADelayedMessageContinuesAfterDelivery(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newShop(t)
		s.commit("orders", 0)
		waiting := []*adminclient.Message{s.send(0, "x", "DELAY=14;"), s.send(0, "x", "TIMER_DELAY_SEC=600;")}
		s.advance(11 * time.Minute)
		for _, m := range waiting {
			testkit.Eventually(t, func() bool {
				return len(s.Messages("orders")) == 2 && !strings.Contains(s.page("messages?key="+m.ID()), m.Topic)
			}, "it is delivered")
			require.Regexp(t, "(?s)stored in orders.*billing.*Not consumed", s.page("message?id="+m.MsgID))
		}
	})
}

func TestFormattedJSONKeepsNumbersAndKeyOrder(t *testing.T) {
	s := newShop(t)
	m := s.send(0, `{"z":12345678901234567890,"a":[1.10,-1E+3,null],"z":"\u00e9\"<b>:"}`, "")
	markup := regexp.MustCompile(`(?s)<pre[^>]*>\n(.*?)</pre>`).FindStringSubmatch(s.page("message?id=" + m.MsgID))[1]
	require.Contains(t, markup, `<span class="literal">1.10</span>`)
	require.Equal(t, `{
  "z": 12345678901234567890,
  "a": [
    1.10,
    -1E+3,
    null
  ],
  "z": "\u00e9\"<b>:"
}`, html.UnescapeString(regexp.MustCompile(`<[^>]*>`).ReplaceAllString(markup, "")))
}
