// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/settings"
)

// Configuration templates leave a value empty when their variable is not set.
func TestEmptyValuesAreRejectedUnlessHarmless(t *testing.T) {
	harmless := map[string]string{
		"bindAddress":                 "all addresses, as without the key",
		"brokerIP1":                   "detected, as without the key",
		"brokerName":                  "detected, as without the key",
		"configBlackList":             "deniedKeys has the usual ones",
		"consoleWebhookFormat":        "JSON, as without the key",
		"consoleWebhookLanguage":      "English, as without the key",
		"regionId":                    "clients only copy it",
		"rmqAddressServerDomain":      "a failed lookup is logged",
		"rmqAddressServerSubGroup":    "a failed lookup is logged",
		"tls.server.mode":             "permissive, as without the key",
		"tls.server.need.client.auth": "none, as without the key",
		"tls.config.file":             "no file is read, as if there was none",
		"storePathCommitLog":          "commitlog under the root, as without the key",
	}
	for _, key := range settings.Keys(new(Config)) {
		cfg := testConfig()
		cfg.TraceTopicEnable = true
		usual, _ := settings.Get(&cfg, key.Name)
		if settings.Type(&cfg, key.Name) != "string" || usual == "" || harmless[key.Name] != "" {
			continue
		}
		require.NoError(t, settings.Set(&cfg, key.Name, ""))
		require.ErrorContains(t, cfg.Validate(), key.Name, key.Name)
	}
}
