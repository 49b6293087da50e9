// SPDX-License-Identifier: Apache-2.0

// proxies.go: the Proxies in cluster mode, on the overview and the Brokers page.

package console

import (
	"slices"

	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

func (rq *request) proxyTiles() []tile {
	all := rq.cluster.Proxies
	if len(all) == 0 {
		return nil
	}
	online := len(slices.DeleteFunc(slices.Clone(all), func(p doctor.Proxy) bool { return !p.Online }))
	count := cell{Text: i18n.T("{1} of {2}", online, len(all)), Link: "brokers"}
	if online < len(all) {
		count.Level = doctor.Critical
	}
	return []tile{{i18n.T("Proxies online"), count}}
}

func (rq *request) proxySections() []section {
	if len(rq.cluster.Proxies) == 0 {
		return nil
	}
	s := section{Title: i18n.T("Proxies"), Columns: []column{textColumn(i18n.T("Address")), textColumn(i18n.T("State")), numberColumn(i18n.T("Last heartbeat"))}}
	for _, p := range rq.cluster.Proxies {
		state := text(i18n.T("online"))
		if p.Stopped {
			state = cell{Text: i18n.T("has shut down"), Level: doctor.Warning}
		} else if !p.Online {
			state = cell{Text: i18n.T("sends no heartbeats"), Level: doctor.Critical}
		}
		s.add(text(p.Addr), state, rq.age(p.LastSeen.UnixMilli()))
	}
	return []section{s}
}
