// SPDX-License-Identifier: Apache-2.0

// format.go: the request bodies, signatures, limits and error responses of each kind of receiver.

package webhook

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json" //nolint:depguard // webhook receivers use standard JSON
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The values of consoleWebhookFormat.
const (
	JSON     = "JSON"
	DingTalk = "DINGTALK"
	WeCom    = "WECOM"
	Feishu   = "FEISHU"
	Slack    = "SLACK"
)

// format describes one kind of webhook receiver: its request body, size limit and rate limit.
type format struct {
	interval     time.Duration // the minimum time between two requests
	maxTextBytes int
	escape       *strings.Replacer
	signs        bool
	// body returns the request body for a chat message. It may add a signature to the body or the query.
	body func(text string, query url.Values, secret string, now time.Time) any
	// codeField names the JSON field that holds the error code in an HTTP 200 response. throttled maps each code that
	// means "rate limit exceeded" to the time to wait.
	codeField string
	throttled map[int64]time.Duration
}

type object = map[string]any

// botURLs maps the start of a chat bot's URL to its format. The services' other URLs, such as those of workflows, accept any JSON.
var botURLs = map[string]string{
	"oapi.dingtalk.com/robot/": DingTalk, "qyapi.weixin.qq.com/cgi-bin/webhook/": WeCom, "hooks.slack.com/services/": Slack,
	"open.feishu.cn/open-apis/bot/": Feishu, "open.larksuite.com/open-apis/bot/": Feishu,
}

// formatName returns the configured format. If that is the default, JSON, which no chat bot accepts, a bot's URL selects its own.
func (c Config) formatName() string {
	name := cmp.Or(c.Format, JSON)
	if u, err := url.Parse(c.URL); err == nil && name == JSON {
		for prefix, bot := range botURLs {
			if strings.HasPrefix(strings.ToLower(u.Hostname())+u.Path, prefix) {
				return bot
			}
		}
	}
	return name
}

// Plain text messages still have markup for mentions and links, such as <@all>, <at user_id="all"> and [text](URL). Only
// Slack has an escape syntax; for the others the characters are replaced by their full-width forms.
var (
	chatEscape  = strings.NewReplacer("@", "＠", "<", "＜", ">", "＞", "](", "]（")
	slackEscape = strings.NewReplacer("@", "＠", "<", "&lt;", ">", "&gt;", "&", "&amp;")
)

// The intervals use at most half of each rate limit, so that two Brokers can share a bot.
var formats = map[string]format{
	JSON: {interval: time.Second},
	DingTalk: { // DingTalk allows 20,000 bytes a request and 20 messages a minute, then blocks for 10 minutes
		interval: 7 * time.Second, maxTextBytes: 4000, escape: chatEscape, signs: true,
		codeField: "errcode", throttled: map[int64]time.Duration{130101: 10 * time.Minute, 410100: 10 * time.Minute},
		body: func(text string, query url.Values, secret string, now time.Time) any {
			if timestamp := strconv.FormatInt(now.UnixMilli(), 10); secret != "" {
				query.Set("timestamp", timestamp)
				query.Set("sign", sign(secret, timestamp+"\n"+secret))
			}
			return object{"msgtype": "text", "text": object{"content": text}, "at": object{"isAtAll": false}}
		},
	},
	WeCom: { // WeCom allows 20 messages a minute, with 2,048 bytes of text each
		interval: 7 * time.Second, maxTextBytes: 2048, escape: chatEscape,
		codeField: "errcode", throttled: map[int64]time.Duration{45009: time.Minute, 45033: time.Minute},
		body: func(text string, _ url.Values, _ string, _ time.Time) any {
			return object{"msgtype": "text", "text": object{"content": text}}
		},
	},
	Feishu: { // Feishu allows 100 messages a minute and 5 a second, with 20 KB a request
		interval: 2 * time.Second, maxTextBytes: 4000, escape: chatEscape, signs: true,
		codeField: "code", throttled: map[int64]time.Duration{11232: time.Minute, 230020: time.Minute},
		body: func(text string, _ url.Values, secret string, now time.Time) any {
			body := object{"msg_type": "text", "content": object{"text": text}}
			if timestamp := strconv.FormatInt(now.Unix(), 10); secret != "" {
				// Feishu uses the string as the HMAC key
				body["timestamp"], body["sign"] = timestamp, sign(timestamp+"\n"+secret, "")
			}
			return body
		},
	},
	Slack: { // Slack allows 1 message a second and recommends at most 4,000 characters
		interval: 2 * time.Second, maxTextBytes: 4000, escape: slackEscape,
		body: func(text string, _ url.Values, _ string, _ time.Time) any {
			return object{"text": text, "mrkdwn": false, "unfurl_links": false, "unfurl_media": false}
		},
	},
}

func sign(key, message string) string {
	mac := hmac.New(sha256.New, []byte(key))
	mac.Write([]byte(message))
	return base64.StdEncoding.EncodeToString(mac.Sum(nil))
}

// grouped returns the last alert of each ID, with equal alerts next to each other.
func grouped(alerts []Alert) (latest []Alert) {
	last, first := map[string]int{}, map[string]int{}
	for i, a := range slices.Backward(alerts) {
		if _, superseded := last[a.ID]; !superseded {
			last[a.ID], first[a.groupKey()], latest = i, i, append(latest, a)
		}
	}
	slices.SortFunc(latest, func(a, b Alert) int {
		return cmp.Or(first[a.groupKey()]-first[b.groupKey()], last[a.ID]-last[b.ID])
	})
	return latest
}

func (a Alert) groupKey() string { return a.Status + " " + cmp.Or(a.Group, a.ID) }

// chatText returns a chat message with as many alerts as fit, at least one, and their number. Of consecutive equal alerts
// it shows the first in full, and the names of the others.
func (f format) chatText(c Config, alerts []Alert) (text string, count int) {
	const maxTitleBytes, maxAlertBytes, maxNameBytes, maxLinkBytes = 300, 1200, 300, 500 // a title, an alert and a link always fit
	text = f.escaped(fmt.Sprintf("rocketd %s (%s)", c.Cluster, c.Source), maxTitleBytes)
	equal := 0 // how many names follow the last alert that is shown in full
	for i, a := range alerts {
		var part string
		if i == 0 || a.groupKey() != alerts[i-1].groupKey() {
			part, equal = "\n\n"+f.escaped(a.Text, maxAlertBytes), 0
			if a.URL != "" {
				part += "\n" + f.escaped(a.URL, maxLinkBytes)
			}
		} else if equal++; equal == 1 {
			part = "\n" + c.Also + " " + f.escaped(a.Name, maxNameBytes)
		} else {
			part = ", " + f.escaped(a.Name, maxNameBytes)
		}
		if i > 0 && len(text)+len(part) > f.maxTextBytes {
			return text, i
		}
		text += part
	}
	return text, len(alerts)
}

// escaped escapes text and truncates it to maxBytes, without splitting a character or an escape sequence.
func (f format) escaped(text string, maxBytes int) string {
	const ellipsis = "…"
	runes := []rune(text)
	if all := f.escape.Replace(string(runes)); len(all) <= maxBytes {
		return all
	}
	for runes = runes[:min(len(runes), maxBytes)]; ; runes = runes[:len(runes)*9/10] {
		if part := f.escape.Replace(string(runes)); len(part)+len(ellipsis) <= maxBytes {
			return part + ellipsis
		}
	}
}

// systemBusy is the code with which DingTalk and WeCom report a temporary failure.
const systemBusy = -1

// throttledText matches a rate limit whose code has other meanings too, such as Feishu's 9499.
var throttledText = regexp.MustCompile(`(?i)too many|too fast|frequency limit|rate limit`)

// checkResponse returns the error that a chat service reports in the body, and how long it demands to wait. Without a
// rate limit or a temporary failure, the error is permanent.
func (f format) checkResponse(body []byte) (wait time.Duration, err error) {
	var members map[string]json.RawMessage
	_ = json.Unmarshal(body, &members) // any other body has no members
	number := func(name string) (n int64, ok bool) { ok = json.Unmarshal(members[name], &n) == nil; return n, ok }
	text := slices.Concat(members["errmsg"], members["msg"])
	if f.codeField == "" { // a chat bot may be behind this URL. Other receivers also use "code" for a success, so only Feishu's errors count
		errcode, _ := number("errcode")
		if code, _ := number("code"); errcode != 0 && errcode != 200 || code == 9499 || code/1000 == 19 {
			return 0, permanent{fmt.Errorf("the receiver responds like a chat bot; check consoleWebhookFormat: error code %d: %s", cmp.Or(errcode, code), text)}
		}
		return 0, nil
	}
	code, ok := number(f.codeField)
	if !ok {
		return 0, permanent{fmt.Errorf("the response has no member %s; check consoleWebhookFormat", f.codeField)}
	}
	switch err = fmt.Errorf("error code %d: %s", code, text); {
	case code == 0:
		return 0, nil
	case f.throttled[code] > 0 || throttledText.Match(text):
		return cmp.Or(f.throttled[code], time.Minute), err
	case code == systemBusy:
		return 0, err
	}
	return 0, permanent{err}
}
