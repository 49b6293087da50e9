// SPDX-License-Identifier: Apache-2.0

// Package webhook posts alerts to an HTTP endpoint, as JSON or as a message for DingTalk, WeCom, Feishu or Slack. The URL
// contains the receiver's access token, so it never appears in errors or in the log.
//
// webhook.go: the queue, and delivery with retries.
package webhook

import (
	"bytes"
	"context"
	"encoding/json" //nolint:depguard // webhook receivers use standard JSON
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"rocketd/internal/base/metrics"
)

const (
	maxQueued        = 1000
	maxJSONAlerts    = 100 // maximum alerts per request in the JSON format
	maxResponseBytes = 4096
	requestTimeout   = 10 * time.Second

	// With exponential backoff, the delivery attempts for one batch span about 40 minutes.
	maxAttempts              = 11
	firstBackoff, maxBackoff = 5 * time.Second, 10 * time.Minute
)

// The values of Alert.Status.
const (
	Firing   = "firing"
	Resolved = "resolved"
)

// Alert reports that a problem found by the doctor's health checks began or ended. Its JSON is in docs/reference/console.md.
type Alert struct {
	Status   string    `json:"status"`
	ID       string    `json:"findingId"`
	Type     string    `json:"type"`
	Severity string    `json:"severity"` // critical or warning
	Subject  string    `json:"subject"`
	Summary  string    `json:"summary"`
	Evidence string    `json:"evidence"`
	Advice   string    `json:"advice"`
	StartsAt time.Time `json:"startsAt"`
	EndsAt   time.Time `json:"endsAt,omitzero"`
	URL      string    `json:"url,omitempty"` // the console page with the details; Offer makes it absolute

	// For the chat formats: the alert as plain text, a key that equal alerts share, and the name by which it is listed among those.
	Text, Group, Name string `json:"-"`
}

// Config describes the receiver.
type Config struct {
	URL, Format, Secret string
	Cluster, Source     string // the cluster and the server that send the alerts
	ConsoleURL          string // the address of the console for links; empty if it has none
	Also                string // introduces the names of equal alerts in a chat message
}

// Validate returns an error that names the invalid configuration key, but not a secret value.
func (c Config) Validate() error {
	f, known := formats[c.formatName()]
	u, err := url.Parse(c.URL)
	switch {
	case !known:
		return fmt.Errorf("consoleWebhookFormat=%s: must be JSON, DINGTALK, WECOM, FEISHU or SLACK", c.Format)
	case c.URL != "" && (err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == ""):
		return errors.New("consoleWebhookUrl: must be an http:// or https:// URL")
	case c.Secret != "" && (c.URL == "" || !f.signs):
		return errors.New("consoleWebhookSecret: needs consoleWebhookUrl, and consoleWebhookFormat=DINGTALK or FEISHU")
	}
	return nil
}

// Sender delivers alerts in order, one request at a time.
type Sender struct {
	cfg    Config
	format format
	clock  clockwork.Clock
	log    zerolog.Logger
	client http.Client
	queue  chan Alert

	failures, dropped atomic.Int64

	mu         sync.Mutex
	status     Status
	droppedIDs map[string]bool
	resendAt   time.Time // when TakeDropped returns droppedIDs
}

// New returns a Sender for a valid Config.
func New(cfg Config, clock clockwork.Clock, log zerolog.Logger) *Sender {
	cfg.Format = cfg.formatName()
	client := http.Client{
		Transport:     &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Timeout:       requestTimeout,
	}
	return &Sender{
		cfg: cfg, format: formats[cfg.Format], clock: clock, log: log, client: client, queue: make(chan Alert, maxQueued),
		status: Status{Format: cfg.Format}, droppedIDs: map[string]bool{},
	}
}

// SetDial replaces TCP, for tests on an in-memory network. It must be called before the first request.
func (s *Sender) SetDial(dial func(ctx context.Context, network, addr string) (net.Conn, error)) {
	s.client.Transport.(*http.Transport).DialContext = dial
}

// Collectors returns the Sender's metrics.
func (s *Sender) Collectors() []prometheus.Collector {
	return []prometheus.Collector{
		metrics.Value("rocketd_webhook_failures_total", "Requests to consoleWebhookUrl that failed.", s.failures.Load),
		metrics.Value("rocketd_webhook_dropped_alerts_total", "Alerts that were dropped because all their requests failed.", s.dropped.Load),
	}
}

// Offer queues an alert. It returns false if the queue is full.
func (s *Sender) Offer(a Alert) bool {
	a.URL = s.link(a.URL)
	select {
	case s.queue <- a:
		return true
	default:
		return false
	}
}

func (s *Sender) link(page string) string {
	if s.cfg.ConsoleURL == "" {
		return ""
	}
	return strings.TrimSuffix(s.cfg.ConsoleURL, "/") + "/" + page
}

// Test sends a test alert at once, without retries. The same request resolves it, so that no receiver keeps it open.
func (s *Sender) Test(ctx context.Context, text string) error {
	firing := Alert{
		Status: Firing, ID: "test", Type: "test", Severity: "warning", Subject: s.cfg.Source, Summary: text,
		StartsAt: s.clock.Now().Truncate(time.Second), URL: s.link(""), Text: text,
	}
	resolved := firing
	resolved.Status, resolved.EndsAt = Resolved, firing.StartsAt
	batch, _ := s.nextRequest([]Alert{firing, resolved})
	if _, err := s.post(ctx, batch); err != nil {
		s.recordFailure(err)
		return errors.New("the webhook did not accept the test alert: " + s.redact(err))
	}
	s.recordSuccess(nil)
	return nil
}

// Run delivers alerts until ctx ends.
func (s *Sender) Run(ctx context.Context) {
	const collectFor = time.Second // time to batch the alerts of one health check into one request
	for {
		var batch []Alert
		select {
		case <-ctx.Done():
			return
		case a := <-s.queue:
			batch = append(batch, a)
		}
		if !s.sleep(ctx, collectFor) {
			return
		}
		for len(s.queue) > 0 && len(batch) < maxQueued {
			batch = append(batch, <-s.queue)
		}
		s.deliver(ctx, batch)
	}
}

func (s *Sender) sleep(ctx context.Context, d time.Duration) (completed bool) {
	select {
	case <-ctx.Done():
		return false
	case <-s.clock.After(d):
		return true
	}
}

// permanent marks a failure that a prompt retry cannot fix, such as a wrong signature.
type permanent struct{ error }

// nextRequest splits off the alerts that fit into one request.
func (s *Sender) nextRequest(alerts []Alert) (batch, rest []Alert) {
	count := min(len(alerts), maxJSONAlerts)
	if s.cfg.Format != JSON {
		alerts = grouped(alerts)
		_, count = s.format.chatText(s.cfg, alerts)
	}
	return alerts[:count], alerts[count:]
}

// deliver posts alerts until each is delivered or dropped. It returns when the next request is allowed.
func (s *Sender) deliver(ctx context.Context, alerts []Alert) {
	for attempt := 1; len(alerts) > 0; attempt++ {
		batch, rest := s.nextRequest(alerts)
		wait, err := s.post(ctx, batch)
		if ctx.Err() != nil {
			return
		}
		wait = min(max(wait, s.format.interval), maxBackoff)
		if err == nil {
			s.recordSuccess(batch)
			alerts, attempt = rest, 0
		} else {
			s.recordFailure(err)
			log := s.log.With().Str("error", s.redact(err)).Int("attempt", attempt).Logger()
			if attempt == maxAttempts { // the receiver is down, so the rest would fail too
				batch, rest = alerts, nil
			}
			if _, isPermanent := errors.AsType[permanent](err); isPermanent || attempt == maxAttempts {
				s.recordDropped(batch)
				log.Error().Int("alerts", len(batch)).Msg("failed to send alerts to the webhook; giving up and dropping these alerts, which are sent again later if they still apply")
				alerts, attempt = rest, 0
			} else {
				wait = max(wait, min(firstBackoff<<(attempt-1), maxBackoff))
				log.Warn().Int("alerts", len(batch)).Stringer("retryIn", wait).Msg("failed to send alerts to the webhook; retrying")
			}
		}
		if !s.sleep(ctx, wait) {
			return
		}
	}
}

// post sends one request. wait is the pause that the receiver demands.
func (s *Sender) post(ctx context.Context, batch []Alert) (wait time.Duration, err error) {
	req, err := s.newRequest(ctx, batch)
	if err != nil {
		return 0, err
	}
	resp, err := s.client.Do(req)
	if err != nil {
		return 0, err
	}
	defer func() { _ = resp.Body.Close() }() // the response is already evaluated
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	switch status := resp.StatusCode; {
	case status/100 == 2 && err != nil:
		return 0, err
	case status/100 == 2:
		return s.format.checkResponse(body)
	case status/100 == 3:
		return 0, permanent{fmt.Errorf("HTTP status %d: redirects are not followed", status)}
	case status/100 == 4 && status != http.StatusTooManyRequests && status != http.StatusRequestTimeout:
		if wait, err := s.format.checkResponse(body); wait > 0 { // Feishu can report its rate limit with status 400
			return wait, err
		}
		return 0, permanent{fmt.Errorf("HTTP status %d: %s", status, body)}
	}
	seconds, _ := strconv.ParseInt(resp.Header.Get("Retry-After"), 10, 32) // 0 if it is missing or a date
	return time.Duration(seconds) * time.Second, fmt.Errorf("HTTP status %d: %s", resp.StatusCode, body)
}

func (s *Sender) newRequest(ctx context.Context, batch []Alert) (*http.Request, error) {
	var body any = object{"cluster": s.cfg.Cluster, "source": s.cfg.Source, "alerts": batch}
	signature := url.Values{}
	if s.cfg.Format != JSON {
		text, _ := s.format.chatText(s.cfg, batch)
		body = s.format.body(text, signature, s.cfg.Secret, s.clock.Now())
	}
	var encoded bytes.Buffer
	encoder := json.NewEncoder(&encoded)
	encoder.SetEscapeHTML(false) // keep & as one byte instead of \u0026: requests have a size limit
	if err := encoder.Encode(body); err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, s.cfg.URL, &encoded)
	if err != nil {
		return nil, err
	}
	if len(signature) > 0 {
		req.URL.RawQuery = strings.TrimPrefix(req.URL.RawQuery+"&"+signature.Encode(), "&")
	}
	req.Header.Set("Content-Type", "application/json; charset=utf-8")
	return req, nil
}

// redact returns an error's text without the URL and its longer parts, which the receiver may have echoed.
func (s *Sender) redact(err error) string {
	const minSecretBytes = 8
	if withURL, ok := errors.AsType[*url.Error](err); ok {
		err = withURL.Err
	}
	text := err.Error()
	for _, part := range append(strings.FieldsFunc(s.cfg.URL, func(r rune) bool { return strings.ContainsRune("/?&=:@", r) }), s.cfg.Secret) {
		if len(part) >= minSecretBytes {
			text = strings.ReplaceAll(text, part, "******")
		}
	}
	return fmt.Sprintf("%.200s", text)
}
