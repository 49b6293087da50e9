// SPDX-License-Identifier: Apache-2.0

package console

import (
	"bytes"
	"compress/zlib"
	"encoding/csv"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

const (
	gbkBody      = "\xb6\xa9\xb5\xa5 7" // 订单 7
	protobufBody = "\x08\x96\x01\x12\x05hello\x1a\x05\x0a\x03EUR\x21\x00\x00\x00\x00\x00\x00\xf8\x3f\x2a\x02\xff\x00"
)

func TestBodiesAreDecodedInListsAndOnTheirPage(t *testing.T) {
	s := newShop(t)
	for _, c := range []struct{ body, listed, as, shown string }{
		{"{\n  \"id\": 1,\r\n\t\"a\": []\n}", `{ "id": 1, "a": [] }`, "", `{ "id": 1 , "a": [] } JSON`},
		{gbkBody, "GBK: 订单 7", "", "The format GBK is a guess. 订单 7"},
		{protobufBody, `Protobuf: 1: 150 2: "hello"`, "", `1: 150 2: "hello" 3 { 1: "EUR" } 4: 0x3ff8000000000000 (double 1.5) 5: 0xff00`},
		{"\xff\x00\xfe", "0xff00fe", "", "00000000 ff 00 fe"},
		{"\xff\x00\xfd", "0xff00fd", "base64", "/wD9"},
		{"\xff\x00\xfc", "0xff00fc", "text", "<0xFF><U+0000><0xFC>"},
		{"plain", "plain", "protobuf", "cannot be decoded as Protobuf. plain"},
		{strings.Repeat("订", 30_000), "订订…", "", "Only the first 64.0 KiB are shown. 订订"},
		{"[" + strings.Repeat("1,", 100_000) + "1]", "[1,1,", "", "Only the first 256.0 KiB of the decoded text are shown. [ 1 , 1"},
	} {
		m := s.send(0, c.body, "region=eu;")
		list := s.page("messages?key=" + m.MsgID)
		require.Contains(t, plainText(list), c.listed)
		require.Contains(t, list, `data-expand="content?broker=a&amp;id=`+m.MsgID)
		page := plainText(s.page("content?id=" + m.MsgID + "&as=" + c.as))
		require.True(t, strings.Contains(page, c.shown) && strings.Contains(page, "region eu"), "%s in %.500s", c.shown, page)
	}
	require.Equal(t, 1, strings.Count(s.page("messages?topic=orders&text=订单"), "data-expand=\"content"))
}

func FuzzDecodersAcceptAnyBody(f *testing.F) {
	for _, body := range []string{gbkBody, protobufBody, `{"a":[1]}`, strings.Repeat("\x0b", 100), "\x0a\xff\xff\xff\xff\x0f"} {
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		for _, d := range decoders {
			decoded, _ := d.apply(content{bytes: body})
			require.LessOrEqual(t, len(decoded), 100*len(body)+100, i18n.English.Text(d.label))
		}
	})
}

func TestJSONLinesAreLosslessAndCSVMarksExcerpts(t *testing.T) {
	s := newShop(t)
	var packed bytes.Buffer
	w := zlib.NewWriter(&packed)
	w.Write([]byte(strings.Repeat("z", 100_000)))
	require.NoError(t, w.Close())
	bodies := []string{"订单,\n\"1\"", strings.Repeat("x", 100_000), gbkBody, protobufBody, "=1+1", strings.Repeat("z", 100_000)}
	for _, body := range bodies[:5] {
		s.deadLetter([]int64{s.send(0, body, "KEYS=k;region=eu;").PhyOffset})
	}
	last := s.send(message.FlagCompressed, packed.String(), "KEYS=k last;region=eu;")
	s.deadLetter([]int64{last.PhyOffset})
	s.finds("topic=orders&key=last", last)
	for _, path := range []string{"dead.FORMAT?group=billing", "messages.FORMAT?topic=orders&after=1.0.1"} {
		var got []string
		for text := range strings.Lines(s.page(strings.Replace(path, "FORMAT", "jsonl", 1))) {
			var line struct {
				BodyBase64 []byte
				Properties map[string]string
				SysFlag    int32
			}
			require.NoError(t, json.Unmarshal([]byte(text), &line))
			require.Equal(t, []any{"eu", int32(0)}, []any{line.Properties["region"], line.SysFlag})
			got = append(got, string(line.BodyBase64))
		}
		require.True(t, slices.Equal(bodies, got), path)

		rows, err := csv.NewReader(strings.NewReader(s.page(strings.Replace(path, "FORMAT", "csv", 1)))).ReadAll()
		require.NoError(t, err)
		require.Equal(t, []string{"\uFEFFtime", "bodyIsExcerpt", bodies[0], "订单 7"}, []string{rows[0][0], rows[0][10], rows[1][8], rows[3][8]})
		for i, row := range rows[1:] {
			require.Equal(t, i > 0, row[10] == "true", "%s, row %d", path, i)
		}
	}
	for query, count := range map[string]int{"key=k": 6, "topic=orders&text=zz": 1, "key=" + last.MsgID: 1, "topic=orders&to=2001-01-01T00:00": 0} {
		require.Equal(t, count, strings.Count(s.page("messages.jsonl?"+query), "\n"), query)
	}
	require.Contains(t, s.page("messages?topic=orders"), `href="messages.jsonl?topic=orders"`)

	e := &export{request: &request{Console: s.console}}
	e.add(&adminclient.Message{Properties: "a\x01\xff"})
	require.Contains(t, e.file.String(), `"propertiesBase64":"YQH/"`)

	s.responses = map[int32]any{protocol.PullMessage: protocol.SystemError}
	require.Equal(t, http.StatusConflict, s.request(http.MethodGet, "messages.jsonl?topic=orders", "").Code)
	s.console.cfg.ConsoleBodies = false
	require.Equal(t, http.StatusForbidden, s.request(http.MethodGet, "dead.jsonl?group=billing", "").Code)
	require.NotContains(t, s.page("content?id="+last.MsgID), "zzz")
}
