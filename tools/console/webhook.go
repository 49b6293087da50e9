// SPDX-License-Identifier: Apache-2.0

// webhook.go: the webhook's configuration, its delivery status on the overview and for mqadmin doctor, and test alerts.

package console

import (
	"net/http"

	"rocketd/internal/model/diagnostics"
	"rocketd/internal/monitoring/webhook"
	"rocketd/protocol"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

func (c *Console) alertLanguage() i18n.Language {
	if c.cfg.ConsoleWebhookLanguage == "zh" {
		return i18n.Chinese
	}
	return i18n.English
}

func (c *Console) newWebhook() *webhook.Sender {
	log := c.deps.Log.With().Str("part", "console").Logger()
	sender := webhook.New(webhook.Config{
		URL: c.cfg.ConsoleWebhookURL, Format: c.cfg.ConsoleWebhookFormat, Secret: c.cfg.ConsoleWebhookSecret,
		Cluster: c.deps.Cluster, Source: c.deps.Broker.AdvertisedAddr(), ConsoleURL: c.cfg.ConsoleURL, Also: c.alertLanguage().Text(i18n.T("Also:")),
	}, c.deps.Clock, log)
	if c.deps.Metrics != nil {
		for _, collector := range sender.Collectors() {
			if err := c.deps.Metrics.Register(collector); err != nil {
				log.Warn().Err(err).Msg("failed to register a metric of the webhook")
			}
		}
	}
	return sender
}

// ExtendReport adds a failure of the webhook to a Broker's report for mqadmin doctor; see broker.Deps.ExtendReport.
func (c *Console) ExtendReport(report *diagnostics.BrokerReport) {
	if sender := c.webhook.Load(); sender != nil {
		if status := sender.Status(); !status.FailingSince.IsZero() {
			report.Webhook = &diagnostics.WebhookFailure{Error: status.Error, ForMs: c.deps.Clock.Since(status.FailingSince).Milliseconds(), GaveUp: status.GaveUp}
		}
	}
}

// addAlertStatus adds the delivery status of this Broker's webhook, if it has one.
func (rq *request) addAlertStatus(p *page) {
	sender := rq.webhook.Load()
	if sender == nil {
		return
	}
	status, delivered := sender.Status(), text(i18n.T("none since the start"))
	if !status.DeliveredAt.IsZero() {
		delivered = rq.age(status.DeliveredAt.UnixMilli())
	}
	s := section{Title: i18n.T("Alerts"), Facts: []tile{{i18n.T("Webhook format"), text(status.Format)}, {i18n.T("Last delivery"), delivered}}}
	if !status.FailingSince.IsZero() {
		s.Facts = append(s.Facts, tile{i18n.T("Failing since"), cell{Text: status.FailingSince, Note: status.Error, Level: doctor.Warning}})
	}
	if rq.mayChange() {
		s.Form = &form{Post: true, Action: "plan", Buttons: []button{{i18n.T("Send a test alert"), "testAlert"}}}
	}
	p.add(s)
}

func (rq *request) planTestAlert() (*plan, error) {
	if err := rq.authorize(rq.viewer, onCluster(protocol.Update)); err != nil {
		return nil, err
	}
	sender := rq.webhook.Load()
	if sender == nil {
		return nil, reject(http.StatusNotFound, i18n.T("This Broker has no consoleWebhookUrl."))
	}
	p := &plan{title: i18n.T("Send a test alert"), back: "./"}
	p.execute = func(rq *request, o *outcome) error {
		o.result = i18n.T("The webhook accepted the test alert.")
		return sender.Test(rq.Ctx, rq.alertLanguage().Text(i18n.T("This is a test alert. No action is needed.")))
	}
	return p, nil
}
