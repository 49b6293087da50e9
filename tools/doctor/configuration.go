// SPDX-License-Identifier: Apache-2.0

// configuration.go: findings about Broker settings that do not have the effect that an operator expects.

package doctor

import (
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

// syncMasterDoesNotWait reports a SYNC_MASTER with inSyncReplicas=1. A 4.x Broker has no such key, and always waits.
func syncMasterDoesNotWait(s *Snapshot, b *Broker) *Finding {
	elected := votingBrokers(b) > 0 || b.hasKey("enableControllerMode") || b.hasKey("enableDLegerCommitLog")
	if b.ID != adminclient.MasterID || elected || b.Config["brokerRole"] != "SYNC_MASTER" || b.Config["inSyncReplicas"] != "1" || len(s.slavesOf(b)) == 0 {
		return nil
	}
	return &Finding{
		Level: Warning, What: i18n.T("is a SYNC_MASTER, but does not wait for its slave"),
		Evidence: i18n.T("inSyncReplicas is 1, which counts the master itself. Losing the master's disk loses acknowledged messages."),
		Remedy:   i18n.T("Set inSyncReplicas=2; sends then fail while no slave is in sync. Or set brokerRole=ASYNC_MASTER."),
		Command:  i18n.Command("updateBrokerConfig", "-b", b.Addr, "-k", "inSyncReplicas", "-v", "2"),
	}
}

// alertsFailing reports a Broker whose webhook does not accept alerts.
func alertsFailing(s *Snapshot, b *Broker) *Finding {
	if b.report == nil || b.report.Webhook == nil {
		return nil
	}
	failure := b.report.Webhook
	f := &Finding{
		detail: b.Addr, Since: s.ago(failure.ForMs), Level: Warning, What: i18n.T("cannot deliver alerts to its webhook"),
		Evidence: i18n.T("Last error: {1}", failure.Error),
		Remedy:   i18n.T("Check the receiver, and the consoleWebhook keys of {1}. Then send a test alert from its console, or with rocketd console test-alert.", b.Addr),
	}
	if !failure.GaveUp {
		f.grace = s.limits.Restart
	}
	return f
}
